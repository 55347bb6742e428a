//! Which data a ticket replicates.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use sitegate_backend::{Fact, Facts};

/// `facts` without those about data that is in one of the `replicated` directories.
pub(crate) fn leave_out(mut facts: Facts, replicated: &BTreeSet<PathBuf>) -> Facts {
    let replicated = Vec::from_iter(replicated.iter().map(|it| resolved(it)));
    facts.retain(|name, fact| {
        let path = match fact {
            Fact::Hazard { path: Some(path), .. } => resolved(path),
            Fact::Used { .. } if name.starts_with('/') => resolved(name.as_ref()),
            _ => return true,
        };
        !replicated.iter().any(|it| path.starts_with(it))
    });
    facts
}

/// `path` without links, as far as it exists.
#[must_use]
pub fn resolved(path: &Path) -> PathBuf {
    let found =
        path.ancestors().find_map(|it| Some(it.canonicalize().ok()?.join(path.strip_prefix(it).ok()?)));
    found.as_deref().unwrap_or(path).components().collect()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn link_counts_where_it_leads() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name| directory.path().join(name);
        std::fs::create_dir(path("copied")).unwrap();
        symlink(path("copied"), path("into")).unwrap();
        symlink(directory.path(), path("copied/out")).unwrap();
        let facts = ["into/new", "copied/out", "copied-not"]
            .map(|name| (name.to_owned(), Fact::Hazard { text: String::new(), path: Some(path(name)) }));
        assert_eq!(
            Vec::from_iter(leave_out(facts.into(), &[path("into")].into()).into_keys()),
            ["copied-not", "copied/out"]
        );
    }
}
