//! The modes of all files that a site's programs create, under any umask and after an earlier release.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use crate::fixture::{Fixture, Process};

const DIRECTORIES: [&str; 4] = ["state", "run", "fstate", "frun"];

fn walk(path: &Path, found: &mut BTreeMap<PathBuf, u32>) {
    // Temporary files come and go.
    let Ok(metadata) = fs::metadata(path) else { return };
    if path.extension().is_none_or(|extension| extension != "new") {
        found.insert(path.to_path_buf(), metadata.mode() & 0o777);
    }
    fs::read_dir(path).into_iter().flatten().for_each(|entry| walk(&entry.unwrap().path(), found));
}

fn modes(fixture: &Fixture) -> BTreeMap<PathBuf, u32> {
    let mut found = BTreeMap::new();
    DIRECTORIES.iter().for_each(|name| walk(&fixture.of("paris", name), &mut found));
    found
}

fn assert_modes(fixture: &Fixture) {
    for (path, mode) in modes(fixture) {
        let name = path.strip_prefix(fixture.of("paris", "")).unwrap().to_str().unwrap();
        let expected = match name {
            "state" | "fstate" | "state/journal" | "state/events" => 0o700,
            "run" | "frun" | "frun/leases.d" => 0o755,
            "run/sitegate.sock" => 0o660,
            "run/proof" | "fstate/journal" | "fstate/in-force" | "frun/accepted.toml"
            | "frun/fenced.sock" => 0o600,
            _ if name.starts_with("state/") || name.ends_with("/lock") => 0o600,
            _ => 0o644,
        };
        assert_eq!(format!("{mode:o}"), format!("{expected:o}"), "{name}");
    }
}

fn start_paris(fixture: &Fixture, umask: &str) -> [Process; 2] {
    ["sitegate-fenced", "sitegated"].map(|name| fixture.start_under(umask, "paris", name, &[]))
}

#[test]
fn modes_do_not_depend_on_the_umask_and_old_ones_are_corrected() {
    for umask in ["000", "077"] {
        let fixture = Fixture::new();
        fs::remove_dir_all(fixture.of("paris", "state")).unwrap();
        assert!(fixture.start_under(umask, "paris", "sitegated", &["init"]).wait().success());
        let _others = ["lyon", "nice"].map(|site| fixture.start(site));
        let paris = start_paris(&fixture, umask);
        fixture.wait_until_voting("paris");
        fixture.grant("paris");
        fixture.wait_until_held("paris");
        assert_modes(&fixture);

        paris.into_iter().for_each(Process::kill);
        // Every release has created the events' files with the right mode, so a start does not correct them.
        let events = fixture.of("paris", "state/events");
        let may_be_open =
            |path: &&PathBuf| (path.is_file() || path.ends_with("frun")) && !path.starts_with(&events);
        for path in modes(&fixture).keys().filter(may_be_open) {
            fs::set_permissions(path, Permissions::from_mode(if path.is_dir() { 0o777 } else { 0o666 }))
                .unwrap();
        }
        // Locks that a reader of the old files can take.
        let _locks = ["state/lock", "state/store.redb", "fstate/lock", "frun/lock"].map(|name| {
            let file = File::open(fixture.of("paris", name)).unwrap();
            file.lock().unwrap();
            file
        });
        let _paris = start_paris(&fixture, umask);
        fixture.wait_until_voting("paris");
        fixture.wait_until_held("paris");
        assert_modes(&fixture);
    }
}
