//! Finds a database that has moved to another directory while it was handed back.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use sitegate_backend::config::Config as FenceConfig;

use crate::changes::message::Location;
use crate::changes::moves::{Move, Moves};
use crate::changes::note::Note;
use crate::fenced_file::each;
use crate::workload::ADOPTABLE;

/// The databases of `fenced` by their tickets. Only one that is handed back to this host can have moved.
pub(super) fn find(directory: &Path, fenced: &FenceConfig) -> BTreeMap<String, Location> {
    let of = |(ticket, fenced): (&str, FenceConfig)| {
        let port = Note::of(directory, ticket).port();
        let (workload, (planned, moved)) = ADOPTABLE
            .iter()
            .find_map(|it| Some((it, it.locate(&fenced, port.as_deref().unwrap_or_default())?)))?;
        let directory = port.and(moved).unwrap_or(planned.clone());
        let version = workload.version_in(&directory);
        Some((ticket.to_owned(), Location { is_new: directory != planned, directory, version }))
    };
    each(fenced).filter_map(of).collect()
}

/// The moves that bring the databases of `fenced` to these `directories`.
pub(super) fn moves_to(directories: &BTreeMap<String, PathBuf>, fenced: &FenceConfig) -> Moves {
    let of = |(ticket, fenced): (&str, FenceConfig)| {
        let to = directories.get(ticket)?.clone();
        let (from, _) = ADOPTABLE.iter().find_map(|it| it.locate(&fenced, ""))?;
        (from != to).then(|| (ticket.to_owned(), Move { from, to }))
    };
    Moves(each(fenced).filter_map(of).collect())
}

/// The moves that an administrator has made at this host.
pub(super) fn moves_made(directory: &Path, fenced: &FenceConfig) -> Moves {
    moves_to(
        &find(directory, fenced).into_iter().map(|(ticket, it)| (ticket, it.directory)).collect(),
        fenced,
    )
}
