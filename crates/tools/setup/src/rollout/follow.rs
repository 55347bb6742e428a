//! Copies a host's edits, revocations and certificate into the directory from `create`.

use std::path::Path;

use sitegate_config::{FORMATION_FILE, MemberName};
use sitegate_host::diagnostic::Source;
use sitegate_host::errln;
use sitegate_host::text::printable;

use super::installed::Installed;
use super::merge::merge;
use crate::join::Write;
use crate::pki::{Authority, SetupDirectory};
use crate::redact::Secrets;
use crate::ssh::Host;
use sitegate_terminal::diff;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// Whose version of a file wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Edits {
    /// The edits of both sides are kept, and a conflict is an error.
    Merge,
    /// The directory's file stays as it is.
    Overwrite,
}

/// Fetches the files of `host`, and merges them into the directory.
pub fn follow_host(directory: &SetupDirectory, host: &Host) -> Result<(), Failure> {
    let Some(installed) = Installed::on(host)? else { return Ok(()) };
    follow(directory, &host.member, host.destination(), &installed, Edits::Merge)
}

/// Records the files of `hosts` after a command has changed them, so that the next command does not mistake
/// that for an edit.
pub fn record(directory: &SetupDirectory, hosts: &[Host]) {
    // The next command fetches the files again, and reports any failure.
    hosts.iter().for_each(|host| drop(follow_host(directory, host)));
}

/// # Errors
/// A file was edited both here and on the host, and the edits conflict.
pub(super) fn follow(
    directory: &SetupDirectory,
    member: &MemberName,
    destination: &str,
    installed: &Installed,
    edits: Edits,
) -> Result<(), Failure> {
    if installed.is_foreign(member, directory) {
        return Ok(());
    }
    if !installed.cert.is_empty() {
        directory.adopt_certificate(member, &installed.ca, &installed.cert)?;
    } else if installed.files.is_empty() {
        directory.ensure_key(member)?;
    }
    // Without the CA's key the lists cannot be merged here, so the hosts merge them themselves.
    if let Ok(authority) = Authority::load(&directory.pki()) {
        authority.add_lists(&installed.crl)?;
    }
    let packed = directory.packed(member).unwrap_or_default();
    let mut seen = directory.seen(member);
    let earlier = seen.get(destination).or_else(|| seen.get("")).unwrap_or(&packed);
    for (name, theirs) in &installed.files {
        let is_shared = name == FORMATION_FILE;
        // A committed configuration overrides the host's formation.toml.
        if is_shared && installed.committed.is_some() {
            continue;
        }
        let path = if is_shared { directory.formation_file() } else { directory.host(member)?.join(name) };
        let ours = path.exists().then(|| Source::read(&path)).transpose()?;
        let text = match &ours {
            None => theirs.clone(),
            Some(_) if edits == Edits::Overwrite || packed.get(name) == Some(theirs) => continue,
            Some(ours) => merge(earlier.get(name).map_or("", String::as_str), ours.text(), theirs).map_err(|conflict| {
                let shown = difference((&format!("{name} at {member}"), theirs), (&path.to_string_lossy(), ours.text()));
                let text = format!(
                    "{member}: {name} was edited both there and here, and {conflict}:\n{shown}\
                     delete {} to take the host's file, or run `sitegate bundle {member} --ssh --overwrite` to replace it",
                    path.display()
                );
                Failure::new(Exit::Refused, text)
            })?,
        };
        let was_in_force = is_shared && (ours.is_none() || directory.is_edited() == Some(false));
        take(member, &path, ours.as_ref(), &text, !is_shared && installed.private.contains(name))?;
        if was_in_force {
            directory.update_formation(&text)?;
        }
    }
    seen.insert(destination.to_owned(), installed.files.clone());
    Ok(directory.write_seen(member, &seen)?)
}

/// Writes `text` to `path` if it differs from `ours`, and shows the change.
fn take(
    member: &MemberName,
    path: &Path,
    ours: Option<&Source>,
    text: &str,
    is_private: bool,
) -> Result<(), Failure> {
    let name = path.to_string_lossy();
    let previous = ours.map(Source::text);
    match previous {
        Some(previous) if previous == text => return Ok(()),
        Some(previous) => {
            let shown = difference((&format!("{name}.old"), previous), (&name, text));
            errln!("{member}: {name} takes over a change from the host:\n{}", shown.trim_end());
        }
        None => errln!("{member}: copied {name} from the host"),
    }
    let write = Write {
        path: path.to_owned(),
        text: text.to_owned(),
        previous: previous.map(str::to_owned),
        is_private,
    };
    write.carry_out().map_err(|error| Failure::new(Exit::Failed, error.to_string()))
}

/// The unified diff of two configuration files, each with its name, without their secrets.
pub(super) fn difference(old: (&str, &str), new: (&str, &str)) -> String {
    let mut secrets = Secrets::default();
    for (_, text) in [old, new] {
        secrets.configuration(text, Path::new("/nonexistent"));
    }
    printable(&secrets.remove(&diff::unified(old, new).replace("\r\n", "\n"))).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_shows_no_webhook() {
        let shown = difference(
            ("a", ""),
            ("b", "[notify]\nwebhook = \"https://chat.example.net/hooks/s3cr3t-t0ken\"\n"),
        );
        assert!(shown.contains("+[notify]") && !shown.contains("s3cr3t"), "{shown}");
    }
}
