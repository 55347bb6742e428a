//! A site's part of `ticket set --http-check`.

use std::path::Path;
use std::process::Command;

use serde::{Deserialize, Serialize};
use sitegate_backend::config::load;
use sitegate_backend::leases;
use sitegate_config::FENCED_FILE;
use sitegate_host::diagnostic::Source;
use sitegate_protocol::TicketName;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use toml_edit::{Item, Table};

use crate::drafts::editable;
use crate::gate::tables::http_check;
use crate::workload::CURL;

/// The HTTP check that a ticket is to have.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HttpCheck {
    /// The ticket.
    pub ticket: TicketName,
    /// The URL.
    pub url: String,
}

impl HttpCheck {
    /// The text of a member.toml with this check. Of an earlier HTTP check, only the URL changes.
    pub(super) fn applied(&self, file: &Source) -> Result<String, Failure> {
        let Self { ticket, url } = self;
        let refusal = || {
            Failure::new(
                Exit::Refused,
                format!("in {}, {ticket} already has another check", file.file().display()),
            )
            .hint("edit that file")
        };
        let mut document = editable(file)?;
        let mut tickets = Table::new();
        tickets.set_implicit(true);
        let tickets = document.entry("ticket").or_insert(tickets.into());
        let empty = if tickets.is_table() {
            toml_edit::table()
        } else {
            toml_edit::value(toml_edit::InlineTable::new())
        };
        let own = tickets.as_table_like_mut().ok_or_else(refusal)?.entry(ticket.as_str()).or_insert(empty);
        if own.get("check").is_none() {
            own["check"] = editable(&Source::new(file.file(), http_check(url)))?["check"].clone();
        }
        let command = own["check"].get_mut("command").and_then(Item::as_array_mut);
        let command =
            command.filter(|it| it.get(0).and_then(|it| it.as_str()) == Some(CURL)).ok_or_else(refusal)?;
        let place = command
            .iter()
            .position(|word| word.as_str().is_some_and(|it| it.starts_with("http")))
            .ok_or_else(refusal)?;
        command.replace(place, url);
        Ok(document.to_string())
    }

    /// Fails if the service runs here and the URL does not answer, because the check would then stop a healthy service.
    pub(super) fn try_here(&self, directory: &Path) -> Result<(), Failure> {
        let fenced = load(&directory.join(FENCED_FILE), &sitegate_fence::backends::registry())?;
        if !leases::is_started(&fenced.runtime_dir.join(leases::FILE_NAME), &self.ticket).unwrap_or(false) {
            return Ok(());
        }
        let tried = Command::new(CURL)
            .args("-qfsSg --noproxy * -o /dev/null -m 5".split(' '))
            .arg(&self.url)
            .output();
        // A missing curl has its own refusal.
        tried.ok().filter(|it| !it.status.success()).map_or(Ok(()), |output| {
            let text = format!(
                "the check would stop {}, because it fails now: {}",
                self.ticket,
                String::from_utf8_lossy(&output.stderr).trim()
            );
            Err(Failure::new(Exit::Refused, text).hint("correct the URL"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(text: &str, url: &str) -> Result<String, Failure> {
        HttpCheck { ticket: TicketName::new("web").unwrap(), url: url.to_owned() }
            .applied(&Source::new("member.toml", text))
    }

    #[test]
    fn http_check_is_added_or_gets_a_new_url_but_replaces_no_other_check() {
        for text in [
            "name = 'a'\n",
            "[ticket.web]\r\nstop-delay = '2s'\r\n[log]\r\n",
            "ticket.web.stop-delay = '2s'",
            "ticket = {}",
        ] {
            let first = set(text, "http://a/").unwrap().replace("failures = 3", "failures = 9");
            assert_eq!(
                first.parse::<toml::Table>().unwrap()["ticket"]["web"]["check"]["failures"].as_integer(),
                Some(9)
            );
            assert_eq!(set(&first, "http://b/").unwrap(), first.replace("//a/", "//b/"));
        }
        assert!(set("[ticket.web]\ncheck = { command = ['/bin/own'] }", "http://a/").is_err());
    }
}
