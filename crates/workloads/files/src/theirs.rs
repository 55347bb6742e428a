//! What the primary publishes, as the standby has fetched it last.

use std::path::PathBuf;

use crate::error::{Result, fail};
use crate::index::{self, LISTING, Listing};
use crate::removed;
use crate::rsync::{Peer, SILENCE_MAX_S, contents};
use crate::site::{IDENTIFIER, Site, children, read, remove};
use crate::stamp::Stamp;
use crate::walk::Entry;

const PUBLISHED: [&str; 10] =
    [IDENTIFIER, LISTING, "stamp", "final", "crashed", "halt", "empty", "accounts", "serial", "inherited"];
/// How often a look is repeated that has met the primary while it was writing its index.
const LOOKS_MAX: usize = 3;

pub(crate) fn folder(site: &Site) -> PathBuf {
    site.state.join("theirs")
}

pub(crate) struct Theirs {
    folder: PathBuf,
    /// A copy that begins now has all that was written before this stamp.
    pub(crate) stamp: Stamp,
    /// The primary's `serial` at that stamp.
    pub(crate) serial: Option<String>,
    /// The primary's entries at that stamp. There are none from 0.6.0, from a primary that cannot write or finish them, and
    /// while the sites exclude different paths.
    pub(crate) entries: Option<Vec<Entry>>,
    /// Whether the index does not match its listing.
    is_torn: bool,
}

impl Theirs {
    /// The result of the last look; `None` if that has found no primary.
    pub(crate) fn read(site: &Site, with_index: bool) -> Result<Option<Self>> {
        let folder = folder(site);
        let Some(stamp) = read(&folder.join("stamp")).as_deref().and_then(Stamp::parse) else {
            return Ok(None);
        };
        // The listing is written just before the stamp, and read just before it.
        let listing = Listing::read(&folder)
            .filter(|it| with_index && it.stamp.next().reaches(&stamp) && it.excludes == site.excludes.0);
        let entries =
            listing.as_ref().map(|it| index::read(&folder.join(index::FOLDER), it)).transpose()?.flatten();
        Ok(Some(match listing {
            Some(Listing { stamp, serial, .. }) if entries.is_some() => {
                Self { folder, stamp, serial, entries, is_torn: false }
            }
            _ => Self {
                serial: read(&folder.join("serial")),
                folder,
                stamp,
                entries,
                is_torn: listing.is_some(),
            },
        }))
    }

    /// The text of a published file.
    pub(crate) fn get(&self, name: &str) -> Option<String> {
        read(&self.folder.join(name))
    }

    /// Whether the primary has been demoted, so that nothing changes after [`stamp`](Self::stamp).
    pub(crate) fn is_final(&self) -> bool {
        self.get("final").as_deref().and_then(Stamp::parse).is_some_and(|last| self.stamp.reaches(&last))
    }

    /// Whether the primary may have lost files. The next pass must then keep those that it replaces.
    pub(crate) fn has_crashed(&self, site: &Site) -> bool {
        self.get("crashed").is_some_and(|it| Some(it) != read(&site.own.join("heeded")))
    }

    pub(crate) fn refuse_if_empty(&self, site: &Site) -> Result<()> {
        if self.folder.join("empty").exists() {
            removed::undelete(site)?;
            if site.has_files()? {
                return fail(
                    "the primary's directory is empty, so this copy is kept; if that is right, run `sitegate replica reinit`",
                );
            }
        }
        Ok(())
    }
}

/// Fetches what the other site publishes. Of the index, only the changed parts travel.
pub(crate) fn fetch(site: &Site, with_index: bool) -> Result<PathBuf> {
    let (peer, folder) = (Peer::of(site), folder(site));
    children(&folder).iter().filter(|it| !it.ends_with(index::FOLDER)).try_for_each(|it| remove(it))?;
    let mut command = peer.rsync(SILENCE_MAX_S);
    command
        .args(["--recursive", "--ignore-existing", "--delete", "--chmod=D700,F600"])
        .args(PUBLISHED.map(|it| format!("--include=/{it}")));
    command.args(
        with_index
            .then(|| ["--exclude=*.new".to_owned(), format!("--include=/{}/***", index::FOLDER)])
            .into_iter()
            .flatten(),
    );
    // rrsync refuses to be asked for a file that does not exist.
    peer.pull(
        command
            .arg("--exclude=*")
            .args([peer.path(IDENTIFIER), peer.path(".sitegate/")])
            .arg(contents(&folder)),
    )?;
    Ok(folder)
}

/// Fetches what the primary publishes, and fails unless it is a sound source for this directory.
pub(crate) fn look(site: &Site) -> Result<Theirs> {
    for _ in 1..LOOKS_MAX {
        let theirs = look_once(site, true)?;
        if !theirs.is_torn {
            return Ok(theirs);
        }
    }
    look_once(site, true)
}

/// Like [`look`], and without the index unless it is asked for.
pub(crate) fn look_once(site: &Site, with_index: bool) -> Result<Theirs> {
    let peer = Peer::of(site);
    fetch(site, with_index)?;
    let theirs = Theirs::read(site, with_index)?.ok_or_else(|| peer.not_a_source())?;
    if theirs.get(IDENTIFIER)
        != site.variable("SITEGATE_DATA_SET").map(str::to_owned).or_else(|| site.data_set())
    {
        let (key, own_key) = (site.key_file(), site.own_key());
        return Err(peer.hang_up(format!(
            "the key {} leads to another ticket's directory; give this one its own key, {}",
            key.display(),
            own_key.display()
        )));
    }
    if let Some(why) = theirs.get("halt") {
        removed::undelete(site)?;
        return fail(format!("the copy is kept as it is, because at the primary {why}"));
    }
    peer.first_stamp(&theirs.stamp)?;
    Ok(theirs)
}
