//! The ticket's file, which exists while this site holds the ticket and contains the token. Units can use it
//! as an environment file, and the ticket's target cannot start without it (`AssertPathExists=` in
//! conf/systemd/sitegate-ticket@.target).

use std::path::{Path, PathBuf};
use std::{fs, io};

use sitegate_fence_client::wire::Name;
use sitegate_host::durable::{self, DurableError};
use sitegate_host::modes::{PUBLIC_DIRECTORY, ensure_directory};

/// The directory of the tickets' files. It is in memory, because no ticket is held after a reboot.
pub(super) const DIRECTORY: &str = "/run/sitegate/tickets";

/// The ticket's instance of `sitegate-ticket@.target`, which is also the stem of its file. Unit names cannot
/// contain `/`, and ticket names cannot contain `:`.
pub(super) fn instance(ticket: &Name) -> String {
    ticket.as_str().replace('/', ":")
}

pub(super) fn file(directory: &Path, ticket: &Name) -> PathBuf {
    directory.join(format!("{}.env", instance(ticket)))
}

/// Writes the ticket's file.
pub(super) fn hold(directory: &Path, ticket: &Name, token: &str, site: &str) -> Result<(), DurableError> {
    ensure_directory(directory, PUBLIC_DIRECTORY)
        .map_err(DurableError::on("create the directory", directory))?;
    remove(&withdrawn(directory, ticket))?;
    let text = format!("SITEGATE_TICKET={ticket}\nSITEGATE_TOKEN={token}\nSITEGATE_SITE={site}\n");
    durable::write(&file(directory, ticket), text.as_bytes())
}

/// Where the file is kept while a fence has [withdrawn](withdraw) it.
fn withdrawn(directory: &Path, ticket: &Name) -> PathBuf {
    directory.join(format!("{}.withdrawn", instance(ticket)))
}

/// Takes the file away so that it can be [restored](restore).
pub(super) fn withdraw(directory: &Path, ticket: &Name) -> Result<(), DurableError> {
    let file = file(directory, ticket);
    unless_missing(fs::rename(&file, withdrawn(directory, ticket))).map_err(DurableError::on("remove", &file))
}

/// Puts a withdrawn file back, for stop commands. It never makes a file for a ticket that was released, or
/// never held.
pub(super) fn restore(directory: &Path, ticket: &Name) -> Result<(), DurableError> {
    let file = file(directory, ticket);
    unless_missing(fs::rename(withdrawn(directory, ticket), &file))
        .map_err(DurableError::on("restore", &file))
}

/// Removes the ticket's file for good.
pub(super) fn release(directory: &Path, ticket: &Name) -> Result<(), DurableError> {
    remove(&file(directory, ticket)).and_then(|()| remove(&withdrawn(directory, ticket)))
}

/// Removes a file if it is there.
pub(super) fn remove(file: &Path) -> Result<(), DurableError> {
    unless_missing(fs::remove_file(file)).map_err(DurableError::on("remove", file))
}

fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticket_file_exists_only_while_the_ticket_is_held() {
        let dir = tempfile::tempdir().unwrap();
        let tickets = dir.path().join("tickets");
        let ticket = Name::new("a/my-db").unwrap();
        release(&tickets, &ticket).unwrap();
        hold(&tickets, &ticket, "259", "paris").unwrap();
        withdraw(&tickets, &ticket).unwrap();
        hold(&tickets, &ticket, "515", "paris").unwrap();
        restore(&tickets, &ticket).unwrap();
        withdraw(&tickets, &ticket).unwrap();
        assert!(!tickets.join("a:my-db.env").exists());
        restore(&tickets, &ticket).unwrap();
        let text = fs::read_to_string(tickets.join("a:my-db.env")).unwrap();
        assert_eq!(text, "SITEGATE_TICKET=a/my-db\nSITEGATE_TOKEN=515\nSITEGATE_SITE=paris\n");
        withdraw(&tickets, &ticket).unwrap();
        release(&tickets, &ticket).unwrap();
        restore(&tickets, &ticket).unwrap();
        assert_eq!(fs::read_dir(&tickets).unwrap().count(), 0);
        fs::write(dir.path().join("file"), "").unwrap();
        let error = hold(&dir.path().join("file"), &ticket, "1", "").unwrap_err();
        assert_eq!(error.operation, "create the directory");
    }
}
