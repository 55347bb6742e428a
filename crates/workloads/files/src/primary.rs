//! The primary's verbs.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::error::{On, Result, fail};
use crate::index::{self, LISTING, Listing, Update};
use crate::rsync::Peer;
use crate::site::{IDENTIFIER, Site, put, read, remove, set_flag, store, sync};
use crate::stamp::Stamp;
use crate::tree::make_durable;
use crate::walk::walk;
use crate::{owners, pass, theirs, volumes};

/// The variable with the time in ms after which the primary gives a walk up.
pub const WALK_WITHIN: &str = "SITEGATE_WALK_WITHIN_MS";

/// A stamp, and the count of the last one whose walk has found a change.
struct Tick {
    stamp: Stamp,
    changed_at: u64,
}

/// The verb `position`. It always grows, so that whoever waits for it gets a whole pass.
pub(crate) fn position(site: &Site) -> Result<u64> {
    tick(site, walk_limit(site)).map(|it| it.stamp.count)
}

/// The verb `observe`. Its position stands still while nothing changes, so that neither site has to ask the other.
pub(crate) fn observe(site: &Site) -> Result<u64> {
    if site.role() != "primary" {
        return fail("this site is not primary");
    }
    tick(site, walk_limit(site)).map(|it| it.changed_at)
}

fn walk_limit(site: &Site) -> Option<Instant> {
    Instant::now().checked_add(Duration::from_millis(site.variable(WALK_WITHIN)?.parse().ok()?))
}

pub(crate) fn peer(site: &Site) -> Result<u64> {
    let copied = Peer::of(site).copied()?;
    Ok(if site.stamp("stamp").is_some_and(|it| it.promotion == copied.promotion) { copied.count } else { 0 })
}

/// The number in a file `serial`.
fn serial_in(folder: &Path) -> Option<u64> {
    read(&folder.join("serial"))?.split(' ').next()?.parse().ok()
}

pub(crate) fn compare(site: &Site) -> Result<&'static str> {
    let theirs = theirs::fetch(site, false)?;
    if site.data_set().is_none_or(|own| Some(own) != read(&theirs.join(IDENTIFIER))) {
        return fail("the other site has another data set");
    }
    let serials = serial_in(&theirs).zip(serial_in(&site.own));
    serials.map_or_else(
        || fail("a site has no serial"),
        |(copied, own)| Ok(if copied > own { "ahead" } else { "follows" }),
    )
}

fn random_word() -> Result<String> {
    let source = Path::new("/proc/sys/kernel/random/uuid");
    Ok(fs::read_to_string(source).on("read", source)?.trim().to_owned())
}

pub(crate) fn promote(site: &Site) -> Result<()> {
    let (own, has_been_promoted) = (&site.own, site.run.join("synced"));
    // The next primary asks for this file before this site's first pass has ended.
    if !site.has("copied") {
        put(&own.join("copied"), &Stamp::none())?;
    }
    if !site.has("stamp") {
        read(&own.join("serial"))
            .map_or_else(|| site.forget(&["inherited"]), |serial| store(&own.join("inherited"), &serial))?;
    } else if site.stamp("final").is_none() && !has_been_promoted.exists() && !site.run.join("saved").exists()
    {
        // It was primary in an earlier boot, and no demotion has synced its files.
        store(&own.join("crashed"), &random_word()?)?;
    }
    set_flag(&has_been_promoted, true)?;
    // `quiet` is from 0.6.0.
    site.forget(&["halt", "empty", "quiet", LISTING, index::FOLDER])?;
    [owners::UNREADY, "saved"].iter().try_for_each(|it| remove(&site.run.join(it)))?;
    let stamp = format!("{}\n", Stamp { promotion: random_word()?, count: 0 });
    // `final` goes only with the old stamp, and once nothing else can fail.
    let finish =
        |file: &File| file.sync_data().and_then(|()| site.forget(&["final"]).map_err(std::io::Error::other));
    crate::site::replace(&own.join("stamp"), stamp.as_bytes(), crate::site::PUBLIC, finish)?;
    sync(own)?;
    // A site without this record only makes one full pass more.
    drop(pass::note_audit(site));
    site.set_primary(true)?;
    site.make_own()
}

pub(crate) fn demote(site: &Site) -> Result<()> {
    site.set_primary(false)?;
    // A directory that has failed must not keep the ticket here.
    drop(tick(site, None).and_then(|last| store(&site.own.join("final"), &last.stamp)));
    Ok(())
}

/// What identifies the directory while it stays mounted.
fn inode(site: &Site) -> Result<String> {
    site.data.metadata().map(|it| format!("{}:{}", it.dev(), it.ino())).on("read", &site.data)
}

/// The current stamp. A deploy with `rsync --delete` or `git clean` removes the recipe's files. Unlike a lost volume, it leaves
/// the directory itself.
fn current_stamp(site: &Site) -> Result<Stamp> {
    if let Some(stamp) = site.stamp("stamp").filter(|_| site.data.join(IDENTIFIER).exists()) {
        return Ok(stamp);
    }
    let (saved, inode) = (read(&site.run.join("saved")).unwrap_or_default(), inode(site)?);
    let rest = saved.strip_prefix(&format!("{inode} ")).and_then(|it| it.split_once(' '));
    let Some((data_set, stamp)) = rest.and_then(|(data_set, stamp)| Some((data_set, Stamp::parse(stamp)?)))
    else {
        return fail(format!(
            "{} is not the directory that was promoted; mount it again",
            site.data.display()
        ));
    };
    site.make_own()?;
    if !site.data.join(IDENTIFIER).exists() {
        store(&site.own.join("id"), data_set)?;
        fs::rename(site.own.join("id"), site.data.join(IDENTIFIER))
            .on("restore", &site.data.join(IDENTIFIER))?;
    }
    Ok(site.stamp("stamp").unwrap_or(stamp))
}

/// Publishes the state of the directory, and then advances the stamp. A walk that is not done by `until` is given up.
fn tick(site: &Site, until: Option<Instant>) -> Result<Tick> {
    let (own, lock_file) = (&site.own, site.run.join("stamp.lock"));
    let lock = File::create(&lock_file).on("open", &lock_file)?;
    lock.lock().on("lock", &lock_file)?;
    let current = current_stamp(site)?;
    site.make_own()?;
    if let Err(why) = volumes::remember(site) {
        return put(&own.join("halt"), &why).and(Err(why));
    }
    site.forget(&["halt"])?;
    set_flag(&own.join("empty"), !site.has_files()?)?;
    let (stamp, mut last) = (current.next(), Listing::read(own).filter(|it| it.stamp == current));
    // The standby compares its accounts with these after a pass.
    let accounts = owners::accounts();
    if read(&own.join("accounts")).unwrap_or_default() != accounts {
        put(&own.join("accounts"), &accounts)?;
        last = None;
    }
    // The demotion has synced the last changes.
    let listing = match last {
        Some(last) if site.stamp("final").is_some() && !site.is_primary() => {
            Some(Listing { stamp: stamp.clone(), ..last })
        }
        last => publish(site, &stamp, last, until)?,
    };
    let listing = listing.filter(|it| it.write(own).is_ok());
    if listing.is_none() {
        site.forget(&[LISTING, index::FOLDER])?;
    }
    // A full disk can still overwrite it, and a stamp never gets shorter.
    let file = own.join("stamp");
    let overwrite = |_| {
        File::options().write(true).open(&file).and_then(|mut it| writeln!(it, "{stamp}")).on("write", &file)
    };
    put(&file, &stamp).or_else(overwrite)?;
    let data_set = site.data_set().unwrap_or_default().replace(|it: char| !it.is_ascii_digit(), "");
    put(&site.run.join("saved"), &format!("{} {data_set} {stamp}", inode(site)?))?;
    Ok(Tick { changed_at: listing.map_or(stamp.count, |it| it.changed_at), stamp })
}

/// Makes what has changed durable, and then writes the index. Without an index, the standby lets rsync compare all files.
fn publish(
    site: &Site,
    stamp: &Stamp,
    last: Option<Listing>,
    until: Option<Instant>,
) -> Result<Option<Listing>> {
    // The clock of ctime lags by a tick of the kernel.
    let began = jiff::Timestamp::now().as_duration() - jiff::SignedDuration::from_millis(10);
    let advance_serial = || {
        let serial = format!(
            "{} {}.{:06}",
            serial_in(&site.own).unwrap_or(0) + 1,
            began.as_secs(),
            began.subsec_micros()
        );
        // On a full disk, the serial stays unchanged.
        drop(store(&site.own.join("serial"), &serial));
    };
    let found = walk(&site.data, Some(&site.excludes), until)?;
    if !found.is_complete {
        volumes::sync(site)?;
        advance_serial();
        return Ok(None);
    }
    let update = Update::of(site, &found.entries)?;
    if !update.is_empty() || serial_in(&site.own).is_none() {
        make_durable(site, &update.changed())?;
        advance_serial();
        if update.apply(site, found.entries[0].local.owner.0).is_err() {
            return Ok(None);
        }
    }
    let (digest, excludes) = (index::digest(&found.entries), site.excludes.0.clone());
    let changed_at = last
        .filter(|it| it.digest == digest && it.excludes == excludes)
        .map_or(stamp.count, |it| it.changed_at);
    Ok(Some(Listing {
        stamp: stamp.clone(),
        changed_at,
        digest,
        excludes,
        serial: read(&site.own.join("serial")),
    }))
}
