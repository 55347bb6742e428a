//! The change of a site's files that adds or removes one ticket. It travels to the sites as JSON.

use std::net::SocketAddr;
use std::path::Path;

use serde::{Deserialize, Serialize};
use sitegate_config::{FENCED_FILE, Local, MEMBER_FILE};
use sitegate_host::diagnostic::{ConfigError, Diagnostic, Source};
use toml_edit::{Array, Decor, DocumentMut, Item, Key, value};

use super::http_check::HttpCheck;
use super::limits::Limits;
use crate::adopt::service::{HandBack, forget_withheld};
use crate::changes::note::Note;
use crate::changes::record::Record;
use crate::drafts::editable;
use crate::fenced_file::{WITHHELD, withholding};
use crate::gate::tables::{HEALTH_LISTEN, header};
use crate::join::{EditMode, Write, edit_site, failed};
use crate::pki::NODES_DIRECTORY;
use crate::workload::adoptable::LastLease;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// Adds or removes one ticket's tables in a site's files, or changes the limits of plans.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SiteEdit {
    /// The ticket's name.
    pub ticket: String,
    /// `None` removes the ticket.
    pub tables: Option<Tables>,
    /// Whether the services are prepared after the dry run, which then does not check them.
    #[serde(default)]
    pub is_unprepared: bool,
    /// Whether a host that lacks the tables gets them with the plan withheld.
    #[serde(default)]
    pub withholds: bool,
    /// With a hand-back: the token of the last lease.
    #[serde(default)]
    pub token: u64,
    /// With a removal: the site at which the service runs on.
    #[serde(default)]
    pub hand_back: Option<String>,
    /// The new limits. `ticket` is empty then, so that an earlier release removes nothing.
    #[serde(default)]
    pub limits: Option<Limits>,
    /// The new check of a ticket that exists. `ticket` is empty then, too.
    #[serde(default)]
    pub http_check: Option<HttpCheck>,
}

/// The keys of a new ticket's tables.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Tables {
    /// The gated workload. A table that names it belongs to this ticket, however it has been edited.
    pub(super) subject: String,
    /// The keys for fenced.toml.
    pub(super) resource: String,
    /// The keys for member.toml; may be empty.
    pub(super) checks: String,
    /// The keys for the fenced.toml of a Kubernetes cluster's nodes.
    pub(super) on_nodes: Option<String>,
    /// The URL in `checks`.
    #[serde(default)]
    pub(super) http_check: Option<String>,
    /// An address to add to `health-listen`.
    #[serde(default)]
    pub health_listen: Option<SocketAddr>,
}

impl SiteEdit {
    /// Edits the files of this host, and reloads its daemons. Returns whether they have changed.
    pub async fn on_host(
        &self,
        directory: &Path,
        dry_run: bool,
    ) -> Result<(bool, Vec<crate::risk::Risk>), Failure> {
        let [member, mut fenced] =
            self.own_files(directory)?.map(|(file, text)| Source::new(file.file(), text));
        self.http_check.iter().filter(|_| dry_run).try_for_each(|check| check.try_here(directory))?;
        let before = editable(&Source::read(fenced.file())?)?;
        let present = table(&before, "resource", &self.ticket);
        if self.withholds && present.is_none() && !dry_run {
            fenced = withholding(&fenced, true, |ticket| ticket == self.ticket)?;
        }
        let site = Local::parse(&member, None)?.name;
        let heir = self.hand_back.as_deref().filter(|heir| *heir == site.as_str());
        let survey = |_| {
            HandBack::survey(
                directory,
                &self.ticket,
                &Record::open(directory).map_err(failed)?.entries,
                heir.is_some(),
            )
        };
        let service = self.hand_back.as_ref().map(survey).transpose()?.flatten().map(|(service, _)| service);
        if self.tables.is_none()
            && service.is_none()
            && present.is_some_and(|it| it.get(WITHHELD).and_then(Item::as_bool) == Some(true))
            && !dry_run
        {
            forget_withheld(directory, &self.ticket)?;
        }
        let mode = match (dry_run, self.is_unprepared) {
            (false, _) => EditMode::Edit,
            (true, false) => EditMode::Check,
            (true, true) => EditMode::CheckFiles,
        };
        service.as_ref().filter(|_| !dry_run).map(HandBack::remember).transpose()?;
        let (is_changed, risks) = edit_site(directory, &member, &fenced, mode).await?;
        if let Some(service) = service.as_ref().filter(|_| !dry_run) {
            service.carry_out(heir.map(|site| LastLease { site, token: self.token }))?;
        }
        if self.tables.is_none() && !self.ticket.is_empty() && !dry_run {
            Note::of(directory, &self.ticket).set_closed(false).map_err(failed)?;
        }
        Ok((is_changed || service.is_some(), risks))
    }

    /// A fenced.toml with only the new ticket.
    #[must_use]
    pub fn resource(&self) -> Option<String> {
        Some(header("resource", &self.ticket) + &self.tables.as_ref()?.resource)
    }

    /// Edits the files that a workstation keeps for one site.
    pub fn in_setup(&self, host: &Path, dry_run: bool) -> Result<bool, Failure> {
        let mut files = Vec::from(self.own_files(host)?);
        let nodes = host.join(NODES_DIRECTORY).join(FENCED_FILE);
        match (self.tables.as_ref().map(|tables| tables.on_nodes.is_some()), nodes.exists()) {
            (Some(true), false) | (Some(false), true) => {
                return Err(Failure::new(
                    Exit::Usage,
                    "only a Kubernetes cluster gates pods, and it gates nothing else",
                ));
            }
            (_, true) => {
                let keys = self.tables.as_ref().and_then(|tables| tables.on_nodes.as_deref());
                files.push(self.edited(&nodes, "resource", keys)?);
            }
            (_, false) => {}
        }
        files.retain(|(file, text)| file.text() != text);
        for (file, text) in files.iter().filter(|_| !dry_run) {
            Write::over(file, text.clone())
                .carry_out()
                .map_err(|error| Failure::new(Exit::Failed, error.to_string()))?;
        }
        Ok(!files.is_empty())
    }

    fn own_files(&self, directory: &Path) -> Result<[(Source, String); 2], Failure> {
        let tables = self.tables.as_ref();
        let path = directory.join(FENCED_FILE);
        let mut fenced = self.edited(&path, "resource", tables.map(|it| &*it.resource))?;
        if !editable(&Source::new(&path, &*fenced.1))?.contains_key("resource") {
            fenced.1 += "\n[resource]\n";
        }
        if let Some(limits) = &self.limits {
            fenced.1 = limits.applied(&fenced.0)?;
        }
        if let Some((tables, present)) = tables.zip(table(&editable(&fenced.0)?, "resource", &self.ticket))
            && tables.on_nodes.is_none()
            && !names(present, &tables.subject)
            && !self.checks_name_subject(directory, tables, present)?
        {
            let text = format!("in {}, {} already gates something else", path.display(), self.ticket);
            return Err(Failure::new(Exit::Refused, text)
                .hint("choose another name, or run `sitegate ticket remove` first"));
        }
        let (member, mut text) =
            self.edited(&directory.join(MEMBER_FILE), "ticket", tables.map(|it| &*it.checks))?;
        if let Some((url, present)) = tables.and_then(|it| it.http_check.as_ref()).zip(table(
            &editable(&member)?,
            "ticket",
            &self.ticket,
        )) && !names(present, url)
        {
            let text = format!("in {}, {} already has other checks", member.file().display(), self.ticket);
            return Err(Failure::new(Exit::Refused, text)
                .hint("leave --http-check out, and use `sitegate ticket set`"));
        }
        if let Some(check) = &self.http_check {
            text = check.applied(&member)?;
        }
        if let Some(address) = tables.and_then(|it| it.health_listen) {
            text = with_health_listen(&Source::new(member.file(), text), address)?;
        }
        Ok([(member, text), fenced])
    }

    /// The `plan` for a cluster's resource names only its ticket, so its checks tell what it gates.
    fn checks_name_subject(
        &self,
        directory: &Path,
        tables: &Tables,
        plan: &Item,
    ) -> Result<bool, ConfigError> {
        let member = editable(&Source::read(&directory.join(MEMBER_FILE))?)?;
        let is_named = table(&member, "ticket", &self.ticket).is_none_or(|it| names(it, &tables.subject));
        Ok(is_named && names(plan, "pacemaker") && tables.resource.contains("driver = \"pacemaker\""))
    }

    fn edited(&self, path: &Path, parent: &str, keys: Option<&str>) -> Result<(Source, String), ConfigError> {
        let file = Source::read(path)?;
        let text = match keys {
            None => without(&file, parent, &self.ticket)?,
            Some(keys) => with(&file, parent, &self.ticket, keys)?,
        };
        Ok((file, text))
    }
}

pub(super) fn table<'d>(document: &'d DocumentMut, parent: &str, ticket: &str) -> Option<&'d Item> {
    document.get(parent)?.get(ticket)
}

/// The text of `file` with `[parent.TICKET]`, unless it has that table or there are no `keys`.
pub(super) fn with(file: &Source, parent: &str, ticket: &str, keys: &str) -> Result<String, ConfigError> {
    let document = editable(file)?;
    if keys.is_empty() || table(&document, parent, ticket).is_some() {
        return Ok(file.text().to_owned());
    }
    if document.get(parent).is_some_and(Item::is_inline_table) {
        let cause = format!("`{parent}` is an inline table, which takes no further ticket");
        return Err(Diagnostic::of_file(file.file(), cause)
            .hint(format!("write each as [{parent}.NAME]"))
            .into());
    }
    let added =
        format!("{}{}{keys}", if file.text().ends_with('\n') { "" } else { "\n" }, header(parent, ticket));
    Ok(file.text().to_owned()
        + &if file.text().contains("\r\n") { added.replace('\n', "\r\n") } else { added })
}

/// The text of `file` without `[parent.TICKET]`.
pub fn without(file: &Source, parent: &str, ticket: &str) -> Result<String, ConfigError> {
    let mut document = editable(file)?;
    let removed =
        document.get_mut(parent).and_then(Item::as_table_like_mut).and_then(|tables| tables.remove(ticket));
    Ok(if removed.is_some() { document.to_string() } else { file.text().to_owned() })
}

/// The text of a member.toml with `address` in `health-listen`, unless that has its port already.
fn with_health_listen(file: &Source, address: SocketAddr) -> Result<String, ConfigError> {
    let mut addresses = Local::parse(file, None)?.health_listen;
    if addresses.iter().any(|present| present.port() == address.port()) {
        return Ok(file.text().to_owned());
    }
    addresses.push(address);
    let mut document = editable(file)?;
    let key = Key::new("health-listen").with_leaf_decor(Decor::new(format!("\n{HEALTH_LISTEN}"), " "));
    *document.entry_format(&key).or_insert(Item::None) =
        value(Array::from_iter(addresses.iter().map(ToString::to_string)));
    Ok(document.to_string())
}

/// Whether one of the strings in `item` is `subject`.
fn names(item: &Item, subject: &str) -> bool {
    let in_list = |list: &toml_edit::Array| list.iter().any(|value| names(&value.into(), subject));
    let in_table = |table: &dyn toml_edit::TableLike| table.iter().any(|(_, item)| names(item, subject));
    item.as_str() == Some(subject)
        || item.as_array().is_some_and(in_list)
        || item.as_table_like().is_some_and(in_table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_added_once_and_removed_without_a_trace() {
        for text in ["# mine\n[resource.db]\na = 1\n", "resource.db.a = 1", "[resource.db]\r\na = 1\r\n"] {
            let added =
                Source::new("f", with(&Source::new("f", text), "resource", "a/b", "b = 2\n").unwrap());
            assert_eq!(
                table(&editable(&added).unwrap(), "resource", "a/b").unwrap()["b"].as_integer(),
                Some(2)
            );
            assert_eq!(with(&added, "resource", "a/b", "b = 3\n").unwrap(), added.text());
            assert!(without(&added, "resource", "a/b").unwrap().lines().eq(text.lines()), "{text}");
        }
    }
}
