//! Changes the nodes of a site in its files.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};
use sitegate_config::{Address, FENCED_FILE, MemberName};
use sitegate_host::diagnostic::{ConfigError, Source};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use toml_edit::{Array, InlineTable, Item, TableLike, value};

use crate::drafts::editable;
use crate::join::error::failed;
use crate::join::running::reload;
use crate::join::write::Write;
use crate::systemctl::{UnitState, suffix, systemctl};

/// The keys of `[pacemaker]` that follow from a cluster.
#[derive(Debug, Serialize, Deserialize)]
pub struct Roster {
    /// The names of the nodes.
    pub nodes: Vec<String>,
    pub(super) hosts: BTreeMap<String, String>,
}

impl Roster {
    /// The table for the end of the site's fenced.toml. A single node needs none.
    #[must_use]
    pub fn table(&self) -> String {
        if self.nodes.len() < 2 {
            return String::new();
        }
        let hosts = self.hosts().map(|it| format!("hosts = {it}\n")).unwrap_or_default();
        format!(
            "\n# Every node keeps the deadlines, and their deputies choose the one that runs sitegated.\n[pacemaker]\nnodes = {}\n{hosts}choose-active = true\n",
            Array::from_iter(&self.nodes)
        )
    }

    fn hosts(&self) -> Option<InlineTable> {
        (!self.hosts.is_empty()).then(|| self.hosts.iter().collect())
    }
}

/// The text of a formation.toml in which `site` has `addresses`.
///
/// # Errors
/// The file is invalid.
pub fn with_addresses(
    file: &Source,
    site: &MemberName,
    addresses: &[Address],
) -> Result<String, ConfigError> {
    let mut document = editable(file)?;
    let members: Vec<&mut dyn TableLike> = match document.get_mut("member") {
        Some(Item::ArrayOfTables(tables)) => tables.iter_mut().map(|it| it as _).collect(),
        Some(Item::Value(list)) => list
            .as_array_mut()
            .into_iter()
            .flat_map(Array::iter_mut)
            .filter_map(|it| Some(it.as_inline_table_mut()? as _))
            .collect(),
        _ => Vec::new(),
    };
    for member in
        members.into_iter().filter(|it| it.get("name").and_then(Item::as_str) == Some(site.as_str()))
    {
        member.insert(
            "address",
            value(Array::from_iter(addresses.iter().map(crate::drafts::without_default_port))),
        );
    }
    Ok(document.to_string())
}

/// Puts a new `roster` in force on this node. A restart of the fence daemon fences nothing.
///
/// # Errors
/// The deputies do not choose the active node here, or a daemon refuses the file.
pub fn set_roster(directory: &Path, roster: &Roster, dry_run: bool) -> Result<(), Failure> {
    let file = Source::read(&directory.join(FENCED_FILE))?;
    let mut document = editable(&file)?;
    if document.get("pacemaker").and_then(|it| it.get("choose-active")?.as_bool()) != Some(true) {
        let text = format!("{} lacks `choose-active`", file.file().display());
        return Err(Failure::new(Exit::Refused, text)
            .hint("see \"Clusters of several nodes\" in docs/pacemaker-by-hand.md"));
    }
    if dry_run {
        return Ok(());
    }
    document["pacemaker"]["nodes"] = value(Array::from_iter(&roster.nodes));
    document["pacemaker"]["hosts"] = roster.hosts().map_or(Item::None, value);
    let text = document.to_string();
    (text != file.text()).then(|| Write::over(&file, text).carry_out()).transpose().map_err(failed)?;
    // Restart even without a change, since an earlier run may have been interrupted here.
    let unit = format!("sitegate-fenced{}.service", suffix(directory).unwrap_or_default());
    systemctl(&["try-restart", &unit]).map_err(failed)?;
    reload(directory, true).map(drop)
}

/// Stops the daemons of a node that has left its cluster.
///
/// # Errors
/// Pacemaker still runs here.
pub fn leave(directory: &Path) -> Result<(), Failure> {
    if UnitState::of("pacemaker.service").map_err(failed)?.is_active {
        return Err(Failure::new(Exit::Refused, "Pacemaker still runs there"));
    }
    crate::join::stop_daemons(directory).map(drop)
}
