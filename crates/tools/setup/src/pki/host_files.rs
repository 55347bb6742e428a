//! The configuration files of one host. A new member's are drafted from those of another member of its role.

use std::path::PathBuf;

use sitegate_config::{DEPUTY_FILE, FENCED_FILE, Local, MEMBER_FILE, Member, MemberName, Role, node_ticket};
use sitegate_host::diagnostic::{Diagnostic, Source};
use toml_edit::{DocumentMut, Item, TableLike};

use super::error::PkiError;
use crate::drafts::editable;

/// In the directory of a site that is a Kubernetes cluster: the files of its nodes.
pub(crate) const NODES_DIRECTORY: &str = "nodes";
/// In the directory of a site with a Patroni cluster: the files of its database hosts.
pub(crate) const PATRONI_DIRECTORY: &str = "patroni";

pub(super) struct HostFiles {
    pub(super) member: Source,
    pub(super) fenced: Option<Source>,
    /// The nodes' files, if the new site is modelled on a site with nodes.
    pub(super) nodes: Vec<Source>,
    /// Settings in the drafts that belong to the other member, and that the user must correct.
    pub(super) doubts: Vec<String>,
}

impl HostFiles {
    /// The files of the first of `places`, each of which is a member with its directory.
    pub(super) fn of(places: &[(&Member, PathBuf)]) -> Result<Self, PkiError> {
        let (member, own) = &places[0];
        let mut doubts = Vec::new();
        let find = |name: &str| {
            let found = places.iter().find(|(_, directory)| directory.join(name).exists());
            found
                .map(|(model, directory)| Source::read(&directory.join(name)).map(|file| (*model, file)))
                .transpose()
        };
        let text = match find(MEMBER_FILE)? {
            Some((model, file)) if model.name == member.name => file.text().to_owned(),
            Some((_, file)) => renamed(&file, &member.name, &mut doubts)?,
            None => member_toml(&member.name, ""),
        };
        let mut fenced = None;
        let mut nodes = Vec::new();
        match if member.role == Role::Site { find(FENCED_FILE)? } else { None } {
            Some((model, file)) if model.name != member.name => {
                fenced = Some(Source::new(
                    own.join(FENCED_FILE),
                    adapted(&file, model, &member.name, &mut doubts)?,
                ));
                let kinds =
                    [NODES_DIRECTORY, PATRONI_DIRECTORY].map(|it| (it, file.file().with_file_name(it)));
                if let Some((directory, theirs)) = kinds.into_iter().find(|(_, theirs)| theirs.is_dir()) {
                    let at = |name| own.join(directory).join(name);
                    let mut deputy =
                        with_certificate_of(&Source::read(&theirs.join(DEPUTY_FILE))?, &member.name)?;
                    let seat = toml_edit::Array::from_iter(member.addresses.iter().map(ToString::to_string));
                    deputy["seat"] = toml_edit::value(seat);
                    nodes.push(Source::new(at(DEPUTY_FILE), deputy.to_string()));
                    nodes.push(Source::new(at(FENCED_FILE), Source::read(&theirs.join(FENCED_FILE))?.text()));
                }
            }
            found => fenced = found.map(|(_, file)| file).or(fenced),
        }
        Ok(Self { member: Source::new(own.join(MEMBER_FILE), text), fenced, nodes, doubts })
    }
}

/// The fenced.toml of `model`, adapted for the site `name`. A DNS step would point clients at the site that
/// has just failed, so it is left out.
fn adapted(
    file: &Source,
    model: &Member,
    name: &MemberName,
    doubts: &mut Vec<String>,
) -> Result<String, PkiError> {
    let mut document = editable(file)?;
    if let Some(site) = document.get_mut("site") {
        *site = toml_edit::value(name.as_str());
    }
    if let Some(resources) = document.get_mut("resource").and_then(Item::as_table_like_mut)
        && let Some(plan) = resources.remove(&node_ticket(model.name.as_str()))
    {
        resources.insert(&node_ticket(name.as_str()), plan);
    }
    let resources = document.get_mut("resource").and_then(Item::as_table_like_mut);
    for (ticket, resource) in resources.into_iter().flat_map(TableLike::iter_mut) {
        if resource.as_table_like_mut().is_some_and(drop_dns) {
            doubts.push(format!(
                "the `dns` step of {} is left out of {FENCED_FILE}; add it with an address of {name}",
                ticket.get()
            ));
        }
    }
    let text = document.to_string();
    let theirs: Vec<String> =
        model.addresses.iter().map(|it| it.host.to_string()).chain([model.name.to_string()]).collect();
    // A fence agent would power the other site off, and report success.
    let is_theirs = |word: &str| word == "agent" || theirs.iter().any(|it| it == word);
    let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim_start().starts_with('#'));
    let found = lines.filter_map(|(number, line)| {
        let word =
            line.split(|c: char| !c.is_alphanumeric() && !".-".contains(c)).find(|word| is_theirs(word))?;
        Some(format!(
            "line {number} of {FENCED_FILE} has `{word}`; make it refer to {name}, not to {}",
            model.name
        ))
    });
    doubts.extend(found.take(DOUBTS_MAX));
    Ok(text)
}

/// The most settings to warn of. More lines would only hide the first ones.
const DOUBTS_MAX: usize = 5;

/// Removes the resource's DNS step, and returns whether it had one.
fn drop_dns(resource: &mut dyn TableLike) -> bool {
    let is_dns = |step: &dyn TableLike| step.get("start").is_some_and(|start| start.get("dns").is_some());
    let mut found = is_dns(resource) && resource.remove("start").is_some();
    let mut is_kept = |step: &dyn TableLike| {
        found |= is_dns(step);
        !is_dns(step)
    };
    match resource.get_mut("then") {
        Some(Item::ArrayOfTables(steps)) => steps.retain(|step| is_kept(step)),
        Some(Item::Value(toml_edit::Value::Array(steps))) => {
            steps.retain(|step| step.as_inline_table().is_none_or(|step| is_kept(step)));
        }
        _ => {}
    }
    found
}

/// The member.toml of a new member, with further `keys` before its first table.
pub(crate) fn member_toml(name: &MemberName, keys: &str) -> String {
    format!(
        r#"# /etc/sitegate/member.toml: this host's own settings. After a change, run `sitegate check` and `sitegate reload`.

# Which member of formation.toml this host is.
name = "{name}"
{keys}
# Paths are relative to this file. Only the daemon may read the key.
[tls]
ca = "pki/ca.pem"
cert = "pki/{name}.pem"
key = "pki/{name}.key"
# Revoked certificates, from `sitegate pki revoke`:
# crl = "pki/crl.pem"

# Sends one message when an incident begins, and one when it ends. Try it with `sitegate notify test`.
# [notify]
# webhook = "https://alerts.example.net/sitegate"
# events = "incidents"
"#
    )
}

/// Another member's member.toml, without the settings that are specific to that member.
fn renamed(file: &Source, name: &MemberName, doubts: &mut Vec<String>) -> Result<String, PkiError> {
    let local = Local::parse(file, None)?;
    let mut document = with_certificate_of(file, name)?;
    document["name"] = toml_edit::value(name.as_str());
    document.remove("listen");
    if local.health_listen.iter().any(|address| !address.ip().is_unspecified()) {
        document.remove("health-listen");
        doubts
            .push(format!("`health-listen` is left out of {MEMBER_FILE}; add it with an address of {name}"));
    }
    Ok(document.to_string())
}

fn with_certificate_of(file: &Source, name: &MemberName) -> Result<DocumentMut, PkiError> {
    let mut document = editable(file)?;
    let tls = document.get_mut("tls").and_then(Item::as_table_like_mut);
    let tls = tls.ok_or_else(|| Diagnostic::of_file(file.file(), "the table [tls] is missing"))?;
    for (key, suffix) in [("cert", "pem"), ("key", "key")] {
        *tls.entry(key).or_insert(Item::None) = toml_edit::value(format!("pki/{name}.{suffix}"));
    }
    Ok(document)
}
