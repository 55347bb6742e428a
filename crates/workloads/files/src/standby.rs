//! The standby's verbs.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::thread;
use std::time::{Duration, Instant};

use crate::error::{Error, On, Result};
use crate::index::{self, LISTING};
use crate::ledger::{self, Ledger};
use crate::pass::{self, Pass, Purpose};
use crate::rsync::{Peer, SILENCE_MAX_S, contents};
use crate::site::{Site, children, put, remove, store, sync};
use crate::stamp::Stamp;
use crate::theirs::{self, Theirs};
use crate::walk::Entry;
use crate::work::{Passed, Work};
use crate::{kept, owners, removed};

/// How long `follow` waits for a sign of the primary's life, and how often it looks.
const ALIVE_WITHIN: Duration = Duration::from_secs(4);
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// The files of a site that has been primary, and has not followed since.
const OF_PRIMARY: [&str; 7] = ["stamp", "final", "crashed", "inherited", "quiet", LISTING, index::FOLDER];

/// The verb `follow`. Returns whether nothing is owed. If it `is_quiet`, the primary has had no change since it last did.
pub(crate) fn follow(site: &Site, is_quiet: bool) -> Result<bool> {
    let known = if is_quiet && !pass::is_audit_due(site, false) { Theirs::read(site, true)? } else { None };
    let Some(entries) = known.and_then(|it| it.entries) else {
        // At a move, clients wait for both.
        let (theirs, own) = thread::scope(|scope| {
            let own = scope.spawn(|| pass::begin(site));
            (look_at_living(site), own.join().expect("a walk does not panic"))
        });
        return catch_up(site, theirs?.as_ref(), own?);
    };
    let own = pass::begin(site)?;
    let work = Work::of(&entries, &own, &Ledger::read(&site.own));
    if work.is_empty() {
        return owners::compare(site, &BTreeSet::from_iter(own.iter().map(|it| it.local.owner)));
    }
    let has_lost_data = work.has_lost_data;
    let repaired = look_at_living(site).and_then(|theirs| catch_up(site, theirs.as_ref(), own));
    // The primary then lets the mark run out, for as long as it lives.
    if has_lost_data && repaired.is_err() {
        put(&site.own.join("copied"), &Stamp::none())?;
    }
    repaired
}

/// A host that has crashed answers over ssh before it is promoted again, and only then reports the crash. A new stamp over
/// the same connection rules that out.
fn look_at_living(site: &Site) -> Result<Option<Theirs>> {
    let began = Instant::now();
    loop {
        let theirs = theirs::look(site)?;
        if theirs.get("final").is_some()
            || Peer::of(site).first_stamp(&theirs.stamp)?.is_none_or(|first| !first.reaches(&theirs.stamp))
        {
            return Ok(Some(theirs));
        }
        if began.elapsed() >= ALIVE_WITHIN {
            return Ok(None);
        }
        thread::sleep(LOOK_EVERY);
    }
}

fn catch_up(site: &Site, theirs: Option<&Theirs>, own: Vec<Entry>) -> Result<bool> {
    let Some(theirs) = theirs else { return Ok(false) };
    theirs.refuse_if_empty(site)?;
    let pass = |folder| Pass { site, theirs, folder: Some(folder), purpose: Purpose::Follow };
    let passed = if theirs.has_crashed(site) {
        kept::begin_after_crash(site)?;
        let crashed = theirs.get("crashed");
        let passed = pass(kept::ATTEMPT).run(own)?;
        finish_keeping(site, crashed).map(|()| passed)?
    } else {
        pass(removed::LAST).run(own)?
    };
    removed::confirm(site, &passed)?;
    note_copied(site, &passed)?;
    Ok(passed.is_exact && !passed.is_racy && !removed::has_unconfirmed(site))
}

/// `crashed` is the primary's last crash from before the pass.
fn finish_keeping(site: &Site, crashed: Option<String>) -> Result<()> {
    kept::finish(site)?;
    crashed.map_or(Ok(()), |it| store(&site.own.join("heeded"), &it))
}

fn note_copied(site: &Site, passed: &Passed) -> Result<()> {
    put(&site.own.join("copied"), &passed.before)
}

/// Makes a former primary a standby. The other site's ledger knows which of its files that site has.
fn step_down(site: &Site) -> Result<()> {
    if site.has("stamp") {
        site.make_own()?;
        site.forget(&[ledger::FOLDER, index::FOLDER])?;
        let (peer, only) = (Peer::of(site), format!("--include=/{}/***", ledger::FOLDER));
        let mut command = peer.rsync(SILENCE_MAX_S);
        // Without room for it, more files are compared.
        peer.attempt(
            command
                .args(["--recursive", &only, "--exclude=*", &peer.path(".sitegate/")])
                .arg(contents(&site.own)),
        )?;
    }
    site.forget(&OF_PRIMARY)?;
    sync(&site.own)
}

pub(crate) fn rejoin(site: &Site) -> Result<()> {
    // A former primary has nothing of its own if the other site has copied it after its demotion.
    if site.has("stamp") {
        let last = site.stamp("final").ok_or(Error::Cannot)?;
        if !Peer::of(site).copied()?.reaches(&last) {
            return Err(Error::Cannot);
        }
        step_down(site)?;
    }
    let theirs = &theirs::look(site)?;
    if theirs.has_crashed(site) {
        return Err(Error::Cannot);
    }
    if site.is_full() {
        theirs.refuse_if_empty(site)?;
        pass::require_room(site)?;
        note_copied(
            site,
            &Pass { site, theirs, folder: None, purpose: Purpose::Repair }.run(pass::begin(site)?)?,
        )?;
    }
    Ok(())
}

pub(crate) fn copy(site: &Site) -> Result<()> {
    let is_reinit = site.variable("SITEGATE_REINIT").is_some();
    site.make_own()?;
    step_down(site)?;
    site.forget(if is_reinit { &["removed", ledger::FOLDER] } else { &["removed"] })?;
    kept::gather(site)?;
    let theirs = &theirs::look(site)?;
    let is_cramped = site.is_full() && (kept::recent_file(site).exists() || !site.has("keep"));
    if is_cramped {
        if !is_reinit {
            pass::require_room(site)?;
        }
        if site.has("keep") { kept::only_recent(site) } else { site.forget(&["kept.part"]) }?;
    }
    let (folder, crashed) = ((!is_cramped).then_some(kept::ATTEMPT), theirs.get("crashed"));
    let passed = Pass { site, theirs, folder, purpose: Purpose::Repair }.run(pass::begin(site)?)?;
    finish_keeping(site, crashed)?;
    note_copied(site, &passed)
}

pub(crate) fn drain(site: &Site) -> Result<()> {
    site.make_own()?;
    removed::undelete(site)?;
    site.forget(&["tmp"])?;
    if site.has("keep") { kept::put_back(site) } else { Ok(()) }
}

/// Removes all of the recipe's files but the diverged ones.
pub(crate) fn hand_back(site: &Site, is_holder: bool) -> Result<()> {
    if !site.data.is_dir() {
        return Ok(());
    }
    site.make_own()?;
    removed::undelete(site)?;
    site.forget(&OF_PRIMARY)?;
    site.forget(&["halt", "empty", "accounts", "serial", "copied", "heeded", "tmp", "id", ledger::FOLDER])?;
    children(&site.own)
        .iter()
        .filter(|it| it.extension().is_some_and(|it| it == "new"))
        .try_for_each(|it| remove(it))?;
    if fs::remove_dir(&site.own).is_err() && is_holder {
        fs::set_permissions(&site.own, Permissions::from_mode(0o755)).on("open", &site.own)?;
    }
    Ok(())
}
