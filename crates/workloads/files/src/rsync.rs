//! Runs rsync against the other site's directory, over one ssh connection that stays open.

use std::collections::HashSet;
use std::ffi::OsString;
use std::fs::File;
use std::io::{Read, Seek};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::fs::{MemfdFlags, memfd_create};
use sitegate_host::spawn::input;
use sitegate_host::sweep::MARK_VARIABLE;

use crate::error::{Error, On, Result, fail};
use crate::exclude::RESERVED;
use crate::site::{Site, put, read};
use crate::stamp::Stamp;
use crate::walk::hash;

/// For how long the other side may send nothing, in seconds.
pub(crate) const SILENCE_MAX_S: u64 = 20;
/// Prints a line for each path: what was done, the bytes that arrived, and the name.
pub(crate) const ITEMS: [&str; 2] = ["--8-bit-output", "--out-format=%i %b %n"];
const ITEM_BYTES: usize = 12;
/// The exit codes for files that were not transferred, and that have vanished.
const PARTIAL: i32 = 23;
const VANISHED: i32 = 24;

/// The options for an exact copy.
pub(crate) fn exact(site: &Site) -> Vec<String> {
    // Without --modify-window, a change within the same second that keeps the size would be missed.
    // Incremental recursion would save memory, but wait for a round trip every thousand files.
    let always = ["--archive", "--hard-links", "--sparse", "--modify-window=-1", "--no-inc-recursive"]
        .into_iter()
        .chain(RESERVED);
    let acls = ["--acls", "--xattrs"].into_iter().filter(|_| site.variable("RECIPE_ACLS") != Some("no"));
    let owners = (site.variable("RECIPE_OWNERS") != Some("names")).then_some("--numeric-ids");
    let filters = site.excludes.0.iter().map(|it| format!("--filter=- {it}"));
    always.chain(acls).chain(owners).map(str::to_owned).chain(filters).collect()
}

pub(crate) fn bandwidth(site: &Site) -> String {
    format!("--bwlimit={}", site.variable("RECIPE_BANDWIDTH").unwrap_or("0"))
}

/// A folder as an argument that stands for its contents.
pub(crate) fn contents(folder: &Path) -> OsString {
    folder.join("").into()
}

/// How a run has ended, unless it has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pulled {
    All,
    /// Some files have vanished meanwhile.
    Racily,
    OutOfRoom,
}

pub(crate) struct Peer<'s> {
    site: &'s Site,
    /// The other site's directory.
    source: String,
    /// The socket of the connection.
    control: PathBuf,
}

impl<'s> Peer<'s> {
    pub(crate) fn of(site: &'s Site) -> Self {
        let host = site.variable("SITEGATE_PEER").unwrap_or_default();
        let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
        let source = if site.is_test() {
            format!("rsync://{host}/data/")
        } else {
            format!("{}@{host}:/", site.user())
        };
        // The path of a socket has at most 107 bytes.
        let identity =
            format!("{:?} {:?} {source} {:?}", site.data, site.key_file(), site.variable("RECIPE_PORT"));
        Self {
            site,
            source,
            control: format!("/run/sitegate-replica/ssh-{:x}", hash(identity.as_bytes(), &[])).into(),
        }
    }

    /// A path in the other site's directory.
    pub(crate) fn path(&self, relative: &str) -> String {
        format!("{}{relative}", self.source)
    }

    /// rsync, which may wait for the other side for `silence_s`.
    pub(crate) fn rsync(&self, silence_s: u64) -> Command {
        let mut command = Command::new("rsync");
        command
            .arg(format!("--timeout={silence_s}"))
            .env("LC_ALL", "C")
            .stdin(Stdio::null())
            .stdout(Stdio::null());
        // A hook must leave no process behind, so it only shares the agent's connection.
        let master = if self.site.variable(MARK_VARIABLE).is_some() { "no" } else { "auto" };
        let shell = format!(
            "--rsh=ssh -i '{}' -p {} -o IdentitiesOnly=yes -o BatchMode=yes -o ConnectTimeout=3 -o ServerAliveInterval=3 \
             -o ControlMaster={master} -o ControlPersist=12h -o ControlPath={}",
            self.site.key_file().display(),
            self.site.variable("RECIPE_PORT").unwrap_or("22"),
            self.control.display()
        );
        command.arg(if self.site.is_test() { "--contimeout=3" } else { &shell });
        command
    }

    /// Runs a command of [`rsync`](Self::rsync).
    pub(crate) fn attempt(&self, command: &mut Command) -> Result<Pulled> {
        // Unlike a pipe, a file holds nothing up when the connection's process inherits it.
        let mut run = || {
            let (mut errors, mut bytes) =
                (File::from(memfd_create("errors", MemfdFlags::CLOEXEC)?), Vec::new());
            let code = command.stderr(errors.try_clone()?).status()?.code();
            errors.rewind()?;
            errors.read_to_end(&mut bytes).map(|_| (code, String::from_utf8_lossy(&bytes).into_owned()))
        };
        let (code, errors) = run().on("run", Path::new("rsync"))?;
        judge(code, &errors).or_else(|why| match why {
            Complaint::NoAcls => fail(
                "this file system lacks ACLs or extended attributes; the setting acls = \"no\" omits both",
            ),
            Complaint::NoSource => Err(self.not_a_source()),
            Complaint::Other(line) => Err(self.hang_up(line)),
        })
    }

    /// Like [`attempt`](Self::attempt), for files that have to fit.
    pub(crate) fn pull(&self, command: &mut Command) -> Result<()> {
        if self.attempt(command)? == Pulled::OutOfRoom {
            fail("no space is left for the other site's files")
        } else {
            Ok(())
        }
    }

    pub(crate) fn not_a_source(&self) -> Error {
        self.hang_up(format!(
            "the other site's directory is not mounted or has no copy yet, or the key {} leads to another directory",
            self.site.key_file().display()
        ))
    }

    /// Ends the connection: only a new one sees a corrected `authorized_keys`.
    pub(crate) fn hang_up(&self, why: String) -> Error {
        drop(put(&self.site.run.join("link"), "lost"));
        if self.control.exists() {
            drop(Command::new("ssh").args(["-O", "stop", "-S"]).arg(&self.control).arg("peer").output());
        }
        Error::Failed(why)
    }

    /// The first stamp that has come over this connection, given that `stamp` just has.
    pub(crate) fn first_stamp(&self, stamp: &Stamp) -> Result<Option<Stamp>> {
        let link = self
            .control
            .metadata()
            .map_or_else(|_| "none".to_owned(), |it| format!("{}.{}", it.ino(), it.ctime()));
        let file = self.site.run.join("link");
        let known = read(&file).unwrap_or_else(|| "none".to_owned());
        let (known, first) = known.split_once(' ').unwrap_or((&known, ""));
        if known == link {
            Ok(Stamp::parse(first))
        } else {
            put(&file, &format!("{link} {stamp}")).map(|()| Some(stamp.clone()))
        }
    }

    /// The stamp that the other site has copied last.
    pub(crate) fn copied(&self) -> Result<Stamp> {
        let file = self.site.run.join(format!("fetched.{}", std::process::id()));
        self.pull(
            self.rsync(SILENCE_MAX_S).arg("--ignore-times").arg(self.path(".sitegate/copied")).arg(&file),
        )?;
        let copied = read(&file).as_deref().and_then(Stamp::parse).unwrap_or_else(Stamp::none);
        crate::site::remove(&file).map(|()| copied)
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Complaint {
    NoAcls,
    NoSource,
    Other(String),
}

/// The meaning of rsync's exit `code` and of its standard error.
fn judge(code: Option<i32>, errors: &str) -> std::result::Result<Pulled, Complaint> {
    let lines = || errors.lines().filter(|it| !it.is_empty());
    // A listed path can run into something that has replaced its folder.
    let is_race = |line: &&str| {
        let has_changed = ["Not a directory", "Is a directory", "Too many levels", "No such file"]
            .iter()
            .any(|it| line.contains(it));
        line.starts_with("file has vanished")
            || line.contains("[sender]") && has_changed && !line.contains(".sitegate")
    };
    let first = lines().find(|it| !is_race(it));
    match (code, first) {
        (Some(0), _) => Ok(Pulled::All),
        (Some(VANISHED), _) => Ok(Pulled::Racily),
        _ if errors.contains("No space left") || errors.contains("quota exceeded") => Ok(Pulled::OutOfRoom),
        (Some(PARTIAL), Some(line)) if line.starts_with("rsync error:") && lines().any(|it| is_race(&it)) => {
            Ok(Pulled::Racily)
        }
        (_, Some(line))
            if (line.contains("_acl") || line.contains("xattr")) && line.contains("not supported") =>
        {
            Err(Complaint::NoAcls)
        }
        (_, Some(line))
            if line.contains(".sitegate")
                && line.contains("No such file")
                && !line.contains("[receiver]") =>
        {
            Err(Complaint::NoSource)
        }
        (_, Some(line)) => Err(Complaint::Other(line.to_owned())),
        (_, None) => Err(Complaint::Other(
            code.map_or("rsync was killed".to_owned(), |code| format!("rsync exited with {code}")),
        )),
    }
}

/// The standard input for `--files-from`. With `./` in front, rsync also copies the attributes of the directory itself.
pub(crate) fn list<'p>(paths: impl Iterator<Item = &'p [u8]>) -> Result<Stdio> {
    // As a name of its own, the directory would stand for all that is in it. So an excluded name takes its place.
    let line = |path: &'p [u8]| {
        [&b"./"[..], if path.is_empty() { crate::site::OWN.as_bytes() } else { path }, b"\0"]
    };
    input(&Vec::from_iter(paths.flat_map(line)).concat()).on("list the files for", Path::new("rsync"))
}

/// A line of [`ITEMS`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Item {
    /// Whether the path's content has arrived, and not only its attributes.
    pub(crate) is_new: bool,
    pub(crate) bytes: u64,
    pub(crate) path: Vec<u8>,
}

pub(crate) fn items(output: &[u8]) -> impl Iterator<Item = Item> {
    output.split(|it| *it == b'\n').filter_map(|line| {
        let (done, rest) =
            line.split_at_checked(ITEM_BYTES).filter(|(done, _)| b">ch.".contains(&done[0]))?;
        let (bytes, name) = rest.split_at(rest.iter().position(|it| *it == b' ')?);
        let name = name[1..].strip_suffix(b"/").unwrap_or(&name[1..]);
        let bytes = str::from_utf8(bytes).ok()?.parse().ok()?;
        Some(Item {
            is_new: done[0] == b'>',
            bytes,
            path: if name == b"." { Vec::new() } else { unescaped(name) },
        })
    })
}

/// The paths of those `items` that count.
pub(crate) fn paths(output: &[u8], counts: fn(&Item) -> bool) -> HashSet<Vec<u8>> {
    items(output).filter(counts).map(|it| it.path).collect()
}

/// rsync prints a control character as `\#` and three octal digits.
fn unescaped(mut name: &[u8]) -> Vec<u8> {
    let mut plain = Vec::new();
    while let Some((first, rest)) = name.split_first() {
        let octal = |digits: &[u8]| {
            u8::from_str_radix(str::from_utf8(digits).ok().filter(|it| !it.starts_with('+'))?, 8).ok()
        };
        let escaped = name
            .strip_prefix(b"\\#")
            .and_then(|it| it.split_at_checked(3))
            .and_then(|(it, rest)| Some((octal(it)?, rest)));
        let (byte, rest) = escaped.unwrap_or((*first, rest));
        plain.push(byte);
        name = rest;
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_path_that_has_changed_at_the_primary_is_no_failure() {
        let summary = "rsync error: some files/attrs were not transferred (see previous errors) (code 23)";
        let judge = |code, lines: &[&str]| judge(Some(code), &[lines, &[summary]].concat().join("\n"));
        let race = r#"rsync: [sender] link_stat "/srv/a/x" failed: Not a directory (20)"#;
        let denied = r#"rsync: [sender] send_files failed to open "/srv/b": Permission denied (13)"#;
        assert_eq!(judge(PARTIAL, &[race]), Ok(Pulled::Racily));
        assert_eq!(judge(PARTIAL, &[race, denied]), Err(Complaint::Other(denied.into())));
        assert_eq!(judge(PARTIAL, &[]), Err(Complaint::Other(summary.into())));
        assert_eq!(judge(11, &["write failed: No space left on device (28)"]), Ok(Pulled::OutOfRoom));
        let unmounted =
            r#"rsync: [sender] link_stat "/srv/.sitegate-id" failed: No such file or directory (2)"#;
        assert_eq!(judge(PARTIAL, &[unmounted]), Err(Complaint::NoSource));
    }

    #[test]
    fn names_are_read_as_rsync_prints_them() {
        let output = b".d          0 ./\n*deleting   0 old\ncd+++++++++ 0 d/\n>f+++++++++ 41 n\\#012l\xff\\#134#012 *\n";
        let expected: [(bool, u64, &[u8]); 3] =
            [(false, 0, b""), (false, 0, b"d"), (true, 41, b"n\nl\xff\\#012 *")];
        assert_eq!(
            Vec::from_iter(items(output)),
            expected.map(|(is_new, bytes, path)| Item { is_new, bytes, path: path.into() })
        );
    }
}
