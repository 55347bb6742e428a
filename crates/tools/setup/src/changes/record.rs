//! A host's record of the changes that set-up commands have made (docs/dev/internals.md, "Files on disk").

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

use serde::{Deserialize, Serialize};
use sitegate_host::lock::Locked;
use sitegate_host::modes::{PRIVATE_DIRECTORY, PRIVATE_FILE, PUBLIC_DIRECTORY, ensure_directory};
use sitegate_host::{durable, format};

use super::block::{self, Place};
use super::change::{Change, digest};
use super::host_file::{HostFile, plain};

const FILE: &str = "prepared";
const PREFIX: &str = "sitegate-prepared-";
const FORMAT: u32 = 1;

/// The record. Whoever has it open holds the lock that keeps other set-up commands waiting.
pub(crate) struct Record {
    file: HostFile,
    pub(crate) entries: Vec<Entry>,
    /// Whether the file is known to end with a whole line.
    can_append: bool,
    _lock: Option<Locked>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) ticket: String,
    /// The run whose failure undoes the change. Empty once the service has served under its ticket.
    pub(crate) attempt: String,
    pub(crate) phase: Phase,
    pub(crate) change: Change,
}

/// The parts of a site's work, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Phase {
    /// The configuration that a standby needs to serve the application. A hand-back keeps it at the holder.
    Inherit,
    /// Changes with which the service keeps working, also after a reboot.
    Configure,
    /// Settings under which the service would work only with its ticket.
    Restrict,
    /// Changes of what starts at boot. A hand-back keeps them at the other sites.
    Disable,
    Stop,
}

impl Phase {
    pub(crate) const ALL: [Self; 5] =
        [Self::Inherit, Self::Configure, Self::Restrict, Self::Disable, Self::Stop];
}

impl Record {
    /// Waits for other set-up commands, and reads the record in the configuration's `directory`.
    pub(crate) fn open(directory: &Path) -> io::Result<Self> {
        let lock = directory.exists().then(|| File::open(directory)).transpose()?;
        lock.iter().try_for_each(File::lock)?;
        let file = HostFile::of_root(directory.join(FILE));
        let text = file.text()?;
        format::check(text.as_bytes(), PREFIX, FORMAT)?;
        // A line that a crash has cut short is about a change that was never made.
        let lines = text.split_inclusive('\n').skip(1).filter(|line| line.ends_with('\n'));
        let entries = lines.map(serde_json::from_str).collect::<Result<_, _>>();
        let entries = entries
            .map_err(|error| io::Error::other(format!("{} is damaged: {error}", file.path.display())))?;
        Ok(Self { file, entries, can_append: text.ends_with('\n'), _lock: lock.map(Locked) })
    }

    /// Stores the entries after an edit.
    pub(crate) fn save(&mut self) -> io::Result<()> {
        self.can_append = false;
        if self.entries.is_empty() {
            return self.file.remove();
        }
        let lines = self.entries.iter().map(line).collect::<io::Result<String>>()?;
        self.file.write(format!("{PREFIX}{FORMAT}\n{lines}").as_bytes(), PRIVATE_FILE)?;
        self.can_append = true;
        Ok(())
    }

    /// Assigns the `selected` entries to `attempt`.
    pub(crate) fn reassign(&mut self, attempt: &str, selected: impl Fn(&Entry) -> bool) -> io::Result<()> {
        let before = self.entries.clone();
        self.entries.iter_mut().filter(|it| selected(it)).for_each(|it| attempt.clone_into(&mut it.attempt));
        self.save().inspect_err(|_| self.entries = before)
    }

    /// Undoes the `selected` changes of files, the last first, and drops their entries. It goes on after a failure, since
    /// the service may start all the same.
    pub(crate) fn undo_files(&mut self, selected: impl Fn(&Entry) -> bool) -> io::Result<()> {
        let mut result = Ok(());
        let mut is_undone =
            |entry: &Entry| entry.change.undo_file().map_err(|error| result = Err(error)).is_ok();
        self.entries.reverse();
        self.entries.retain(|entry| !(entry.change.path().is_some() && selected(entry) && is_undone(entry)));
        self.entries.reverse();
        result
    }

    fn add(&mut self, entry: Entry) -> io::Result<()> {
        let text = line(&entry)?;
        self.entries.push(entry);
        if !std::mem::take(&mut self.can_append) {
            return self.save();
        }
        let mut file = File::options().append(true).open(&self.file.path)?;
        file.write_all(text.as_bytes()).and_then(|()| file.sync_data()).map(|()| self.can_append = true)
    }
}

fn line(entry: &Entry) -> io::Result<String> {
    Ok(serde_json::to_string(entry)? + "\n")
}

/// Makes the changes of one step, each after its entry is on disk.
pub(crate) struct Recorder<'a> {
    pub(crate) record: &'a mut Record,
    pub(crate) ticket: &'a str,
    pub(crate) attempt: &'a str,
    pub(crate) phase: Phase,
}

impl Recorder<'_> {
    /// Records a change that the caller makes next.
    pub(crate) fn announce(&mut self, change: Change) -> io::Result<()> {
        let entry = Entry {
            ticket: self.ticket.to_owned(),
            attempt: self.attempt.to_owned(),
            phase: self.phase,
            change,
        };
        self.record.add(entry).inspect_err(|_| drop(self.record.entries.pop()))
    }

    pub(crate) fn create_directory(&mut self, path: &Path, mode: u32) -> io::Result<()> {
        let Some(parent) = path.parent().filter(|_| !path.exists()) else { return Ok(()) };
        self.create_directory(parent, PUBLIC_DIRECTORY)?;
        self.announce(Change::Directory(path.to_owned()))?;
        ensure_directory(path, mode)?;
        durable::sync_parent(path).map_err(plain)
    }

    pub(crate) fn write(&mut self, file: &HostFile, bytes: &[u8], mode: u32) -> io::Result<()> {
        let change = Change::File { file: file.clone(), before: file.read()?, digest: digest(bytes) };
        self.replace(file, bytes, mode, change)
    }

    /// Replaces the lines of sitegate's block in `file` by the result of `edit`.
    pub(crate) fn edit_block(
        &mut self,
        file: &HostFile,
        place: Place,
        mode: u32,
        edit: impl Fn(Vec<String>) -> Vec<String>,
    ) -> io::Result<()> {
        let before = file.read()?;
        let text = before.as_deref().unwrap_or_default();
        let old = block::lines(text);
        let new = edit(old.clone());
        let only_in = |these: &[String], others: &[String]| {
            these.iter().filter(|it| !others.contains(it)).cloned().collect()
        };
        let change = Change::Lines {
            file: file.clone(),
            added: only_in(&new, &old),
            removed: only_in(&old, &new),
            existed: before.is_some(),
            last_byte: text.last().copied(),
        };
        self.replace(file, &block::with(text, &new, place), mode, change)
    }

    /// Removes a file that any user may read.
    pub(crate) fn remove_file(&mut self, file: &HostFile) -> io::Result<()> {
        self.announce(Change::Removed { file: file.clone(), text: file.text()? })?;
        file.remove()
    }

    pub(crate) fn remove_link(&mut self, path: &Path) -> io::Result<()> {
        // Two units may share a link through `Also=`.
        let Ok(target) = path.read_link() else { return Ok(()) };
        self.announce(Change::Link { path: path.to_owned(), target })?;
        HostFile::of_root(path).remove()
    }

    fn replace(&mut self, file: &HostFile, bytes: &[u8], mode: u32, change: Change) -> io::Result<()> {
        if file.read()?.as_deref() == Some(bytes) {
            return Ok(());
        }
        let parent = file.path.parent().unwrap_or(&file.path);
        self.create_directory(
            parent,
            if mode == PRIVATE_FILE { PRIVATE_DIRECTORY } else { PUBLIC_DIRECTORY },
        )?;
        self.announce(change)?;
        file.write(bytes, mode)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::fs;
    use std::os::unix::fs::{MetadataExt, symlink};
    use std::path::PathBuf;

    use tempfile::TempDir;

    use super::*;

    const WRITTEN: [&str; 5] = ["start.conf", "key", "hba", "main.conf", "own.cnf"];

    fn host() -> TempDir {
        let host = tempfile::tempdir().unwrap();
        for (name, text) in
            [("start.conf", &b"auto # caf\xe9\n"[..]), ("hba", b"local\r\n"), ("real.conf", b"port = 1")]
        {
            fs::write(host.path().join(name), text).unwrap();
        }
        symlink("real.conf", host.path().join("main.conf")).unwrap();
        symlink("/lib/app.service", host.path().join("wanted")).unwrap();
        host
    }

    fn prepare(root: &Path) -> io::Result<()> {
        let record = &mut Record::open(root)?;
        let mut host = Recorder { record, ticket: "db", attempt: "1", phase: Phase::Configure };
        let [start, key, hba, main, own] = WRITTEN.map(|name| HostFile::of_root(root.join(name)));
        let set = |text: &'static str| {
            move |old| block::replacing(old, &Vec::from_iter(text.lines().map(str::to_owned)))
        };
        host.remove_link(&root.join("wanted"))?;
        host.write(&HostFile::of_root(root.join("new/deep/flag")), b"", PRIVATE_FILE)?;
        host.write(&start, b"disabled\n", PRIVATE_FILE)?;
        host.write(&key, b"s3cr3t", PRIVATE_FILE)?;
        host.edit_block(&hba, Place::Top, PRIVATE_FILE, set("hostssl old"))?;
        host.edit_block(&hba, Place::Top, PRIVATE_FILE, set("hostssl new"))?;
        host.edit_block(&main, Place::Bottom, PRIVATE_FILE, set("ssl = on"))?;
        host.edit_block(&own, Place::Bottom, PRIVATE_FILE, set("[mariadbd]\nread_only"))
    }

    fn undo(root: &Path) {
        // The first undo is interrupted before it has stored the record.
        Record::open(root).unwrap().undo_files(|_| true).unwrap();
        let mut record = Record::open(root).unwrap();
        record.undo_files(|_| true).and_then(|()| record.save()).unwrap();
    }

    fn contents(root: &Path) -> BTreeMap<PathBuf, (u32, Option<Vec<u8>>)> {
        let entries = fs::read_dir(root).unwrap().flatten();
        entries.map(|it| (it.path(), (it.metadata().unwrap().mode(), fs::read(it.path()).ok()))).collect()
    }

    #[test]
    fn failure_of_any_step_is_undone_without_a_trace() {
        for failing in [FILE, "start.conf", "key", "hba", "real.conf", "own.cnf", "none"] {
            let host = host();
            fs::create_dir(host.path().join(format!("{failing}.new"))).unwrap();
            let before = contents(host.path());
            assert_eq!(prepare(host.path()).is_ok(), failing == "none", "{failing}");
            undo(host.path());
            assert_eq!(contents(host.path()), before, "{failing}");
        }
    }

    #[test]
    fn golden_record_of_0_5_0() {
        let file = r#"{"path":"/a","user":null}"#;
        let changes = [
            r#"{"directory":"/a"}"#.to_owned(),
            format!(r#"{{"file":{{"file":{file},"before":[10],"digest":"ab"}}}}"#),
            format!(
                r#"{{"lines":{{"file":{file},"added":["a"],"removed":[],"existed":true,"last_byte":10}}}}"#
            ),
            format!(r#"{{"removed":{{"file":{file},"text":"a"}}}}"#),
            r#"{"link":{"path":"/a","target":"/b"}}"#.to_owned(),
            r#"{"stopped":["a.service"]}"#.to_owned(),
            r#"{"containers":{"is_running":true,"always":["ab"]}}"#.to_owned(),
            r#"{"relocated":{"path":"/a","target":"/b","original":"/c","is_copied":true}}"#.to_owned(),
            r#"{"postgres":{"unit":"a.service","was_running":true,"was_primary":true,"settings":""}}"#
                .to_owned(),
            r#"{"mariadb":{"unit":"a.service","was_running":true}}"#.to_owned(),
            r#""plan""#.to_owned(),
        ];
        let phases = ["inherit", "configure", "restrict", "disable", "stop"];
        let entry = |(change, phase)| {
            format!("{{\"ticket\":\"db\",\"attempt\":\"1\",\"phase\":\"{phase}\",\"change\":{change}}}\n")
        };
        let text = "sitegate-prepared-1\n".to_owned()
            + &String::from_iter(changes.iter().zip(phases.iter().cycle()).map(entry));
        let host = tempfile::tempdir().unwrap();
        fs::write(host.path().join(FILE), &text).unwrap();
        Record::open(host.path()).unwrap().save().unwrap();
        assert_eq!(fs::read_to_string(host.path().join(FILE)).unwrap(), text);
    }

    #[test]
    fn undo_keeps_later_edits_and_data() {
        let host = host();
        prepare(host.path()).unwrap();
        let read = |name| fs::read_to_string(host.path().join(name)).unwrap();
        let write = |name, text: &str| fs::write(host.path().join(name), text).unwrap();
        assert!(!read(FILE).contains("s3cr3t"));
        write(FILE, &(read(FILE) + "{\"ticket\":"));
        write("start.conf", "manual\n");
        write("new/upload", "data");
        write("main.conf", &(read("main.conf") + "work_mem = 1\n"));
        write("own.cnf", &read("own.cnf").replace("read_only", "read_only\nmine"));
        undo(host.path());
        assert_eq!(
            ["start.conf", "new/upload", "main.conf", "own.cnf"].map(read),
            ["manual\n", "data", "port = 1\nwork_mem = 1\n", "[mariadbd]\nmine\n"]
        );
    }
}
