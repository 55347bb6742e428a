//! Checksums of the fence plans, by which a report tells whether a plan has changed since its last drill.

use std::collections::BTreeMap;
use std::path::Path;

use sitegate_api::recovery::RECORDED_MAX;
use sitegate_config::FENCED_FILE;
use sitegate_host::diagnostic::Source;

/// By ticket; empty if the file cannot be read, or has too many plans.
pub(crate) fn read(directory: &Path) -> BTreeMap<String, u32> {
    Source::read(&directory.join(FENCED_FILE)).ok().and_then(|file| of(file.text())).unwrap_or_default()
}

fn of(text: &str) -> Option<BTreeMap<String, u32>> {
    let file: toml::Table = text.parse().ok()?;
    let plans = file.get("resource")?.as_table().filter(|it| it.len() <= RECORDED_MAX)?;
    Some(
        plans
            .iter()
            .map(|(name, plan)| (name.clone(), crc32fast::hash(plan.to_string().as_bytes())))
            .collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_of_the_plan_itself_counts() {
        let db = |text: &str| of(text).unwrap()["db"];
        let plan = db("[resource.db]\nfence = [{ command = ['a'] }]");
        assert_eq!(plan, db("[resource.web]\n[resource.db]\n# Why.\nfence = [ {command = [\"a\"]} ]"));
        assert_ne!(plan, db("[resource.db]\nfence = [{ command = ['b'] }]"));
    }
}
