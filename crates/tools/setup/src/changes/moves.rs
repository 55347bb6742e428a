//! Makes the plans follow a database that has moved to another directory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use sitegate_config::{FENCED_FILE, MEMBER_FILE};
use sitegate_host::diagnostic::{ConfigError, Source};
use sitegate_terminal::failure::Failure;
use toml_edit::visit_mut::{VisitMut, visit_inline_table_mut};
use toml_edit::{Formatted, InlineTable, Value};

use super::change::Change;
use super::record::{Phase, Record};
use crate::drafts::editable;
use crate::join::error::failed;
use crate::join::write::Write;

/// The old and the new directory of each ticket whose plan has to change.
#[derive(Default)]
pub(crate) struct Moves(pub(crate) BTreeMap<String, Move>);

#[derive(Clone)]
pub(crate) struct Move {
    pub(crate) from: PathBuf,
    pub(crate) to: PathBuf,
}

impl Moves {
    /// `file`, a fenced.toml or a member.toml, with the new directories.
    pub(crate) fn applied(&self, file: &Source) -> Result<Source, ConfigError> {
        if self.0.is_empty() {
            return Ok(file.clone());
        }
        let mut document = editable(file)?;
        for (_, parent) in
            document.iter_mut().filter(|(name, _)| ["resource", "ticket"].contains(&name.get()))
        {
            for (ticket, table) in parent.as_table_like_mut().into_iter().flat_map(|it| it.iter_mut()) {
                self.0.get(ticket.get()).cloned().into_iter().for_each(|mut it| it.visit_item_mut(table));
            }
        }
        Ok(Source::new(file.file(), document.to_string()))
    }

    /// Edits the host's files, whose plans have to be withheld. No later undo enables the old servers again, or deletes
    /// the new ones' configuration.
    pub(crate) fn store(&self, directory: &Path, record: &mut Record) -> Result<(), Failure> {
        if self.0.is_empty() {
            return Ok(());
        }
        let stays = |phase, change: &Change| {
            phase == Phase::Configure || matches!(change, Change::Plan | Change::Lines { .. })
        };
        record.entries.retain(|it| !self.0.contains_key(&it.ticket) || stays(it.phase, &it.change));
        record.save().map_err(failed)?;
        // A repeated command finds the old directory in fenced.toml.
        for name in [MEMBER_FILE, FENCED_FILE] {
            let file = Source::read(&directory.join(name))?;
            Write::over(&file, self.applied(&file)?.text().to_owned()).carry_out().map_err(failed)?;
        }
        Ok(())
    }
}

impl VisitMut for Move {
    fn visit_string_mut(&mut self, text: &mut Formatted<String>) {
        if Path::new(text.value()) == self.from {
            let decor = text.decor().clone();
            *text = Formatted::new(self.to.display().to_string());
            *text.decor_mut() = decor;
        }
    }

    /// These two keys belong to the old server.
    fn visit_inline_table_mut(&mut self, table: &mut InlineTable) {
        if table.get("driver").and_then(Value::as_str) == Some("postgres") {
            table.retain(|key, _| !["bin-dir", "config-file"].contains(&key));
        }
        visit_inline_table_mut(self, table);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_tickets_own_directory_is_replaced() {
        let text = |directory, more| {
            format!(
                "[resource.db] # mine\nfence = [{{ driver = \"postgres\",{more} data-dir = {directory} }}]\naccept = ['/pg/15/a']\n\
                 [resource.other]\nsame-files = ['/pg/15']\n"
            )
        };
        let moves = Moves([("db".to_owned(), Move { from: "/pg/15".into(), to: "/pg/17".into() })].into());
        let edited = moves.applied(&Source::new("f", text("'/pg/15/'", " bin-dir = '/15',"))).unwrap();
        assert_eq!(edited.text(), text("\"/pg/17\"", ""));
    }
}
