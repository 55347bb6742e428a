//! Keeps a host's files in step with a booth.conf that people and `pcs` keep changing.

use std::str::FromStr;

use sitegate_check::check_sources;
use sitegate_host::diagnostic::{ConfigError, Diagnostic, Period, Source};
use toml_edit::{DocumentMut, Item, Table, TableLike};

use crate::conf::{Conf, Peer};
use crate::import::{Choices, import};

/// The files of one host.
#[derive(Clone, Debug)]
pub struct HostFiles {
    /// `formation.toml`.
    pub formation: Source,
    /// `member.toml`.
    pub member: Source,
    /// `fenced.toml`, at a site.
    pub fenced: Option<Source>,
}

/// Updates the tickets in `files` from `conf`, and reports each change. Settings that booth does not know are
/// kept, with their comments: fence plans, `order`, a longer `acquire-after`. Members are not taken over,
/// because new ones need certificates.
///
/// # Errors
/// If booth.conf asks for something that sitegate cannot do, or that conflicts with the rest of the files.
pub fn follow(
    source: &Source,
    conf: &Conf,
    own: &Peer,
    stop_within: Period,
    files: &mut HostFiles,
) -> Result<Vec<String>, ConfigError> {
    let imported = import(source, conf, &Choices { names: [].into(), stop_within })?;
    let place = conf.peers.iter().position(|peer| peer == own).unwrap_or_default();
    let mine = &imported.members[place];
    let mut changes = Vec::new();
    let mut take =
        |file: &mut Source, wanted: &str, key: &str, change: &dyn Fn(&mut Table, &Table) -> Vec<String>| {
            let mut have = document(file)?;
            let wanted = document(&Source::new("booth.conf", wanted))?;
            let empty = Table::new();
            let tables = have.entry(key).or_insert_with(|| {
                let mut table = Table::new();
                table.set_implicit(true);
                Item::Table(table)
            });
            if let Some(tables) = tables.as_table_mut() {
                changes.extend(change(tables, wanted.get(key).and_then(Item::as_table).unwrap_or(&empty)));
                *file = Source::new(file.file(), have.to_string());
            }
            Ok::<_, ConfigError>(())
        };
    take(&mut files.formation, &imported.formation, "ticket", &terms)?;
    take(&mut files.member, &mine.member, "ticket", &|have, wanted| {
        have.retain(|name, _| conf.tickets.iter().any(|ticket| ticket.name.as_str() == name));
        programs(have, wanted)
    })?;
    if let (Some(have), Some(wanted)) = (&mut files.fenced, &mine.fenced) {
        take(have, wanted, "resource", &plans)?;
    }
    let checked = check_sources(&files.formation, Some(&files.member), files.fenced.as_ref())?;
    match checked.problems.first() {
        Some(problem) => Err(Diagnostic::of_file(source.file(), problem.clone())
            .hint("fix booth.conf or sitegate's own files; no changes were applied")
            .into()),
        None => Ok(changes),
    }
}

fn document(source: &Source) -> Result<DocumentMut, ConfigError> {
    DocumentMut::from_str(source.text())
        .map_err(|error| Diagnostic::of_file(source.file(), error.message().to_owned()).into())
}

/// Updates the tickets in formation.toml.
fn terms(have: &mut Table, wanted: &Table) -> Vec<String> {
    let mut changes = Vec::new();
    for name in gone(have, wanted) {
        have.remove(&name);
        changes.push(format!("ticket {name} removed"));
    }
    for (name, wanted) in wanted {
        let Some(own) = have.get_mut(name).and_then(Item::as_table_like_mut) else {
            have.insert(name, wanted.clone());
            changes.push(format!("ticket {name} added"));
            continue;
        };
        let lookup = |key: &str| wanted.get(key).filter(|value| !value.is_none());
        for key in ["manual", "expire", "acquire-after", "prerequisites"] {
            let is_kept =
                key == "acquire-after" && lookup(key).is_some_and(|wanted| !is_longer(wanted, own.get(key)));
            if is_kept || text(lookup(key)) == text(own.get(key)) {
                continue;
            }
            changes.push(match lookup(key) {
                Some(value) => format!("ticket {name}: {key} = {}", text(Some(value))),
                None => format!("ticket {name}: {key} removed"),
            });
            set(own, key, lookup(key));
        }
    }
    changes
}

/// Updates the `before-acquire` hooks in member.toml. One that booth.conf no longer has stays, because it may
/// be the host's own.
fn programs(have: &mut Table, wanted: &Table) -> Vec<String> {
    const KEY: &str = "before-acquire";
    let mut changes = Vec::new();
    for (name, wanted) in wanted {
        let own = have.get(name).and_then(|own| own.get(KEY));
        if text(own) == text(wanted.get(KEY)) {
            continue;
        }
        match have.get_mut(name).and_then(Item::as_table_like_mut) {
            Some(own) => set(own, KEY, wanted.get(KEY)),
            None => drop(have.insert(name, wanted.clone())),
        }
        changes.push(format!("ticket {name}: {KEY} changed"));
    }
    changes
}

/// Updates the fence plans in fenced.toml.
fn plans(have: &mut Table, wanted: &Table) -> Vec<String> {
    let mut changes = Vec::new();
    for name in gone(have, wanted) {
        have.remove(&name);
        changes.push(format!("ticket {name}: fence plan removed, effective once the ticket is released"));
    }
    for (name, plan) in wanted.iter().filter(|(name, _)| !have.contains_key(name)).collect::<Vec<_>>() {
        have.insert(name, plan.clone());
        changes.push(format!("ticket {name}: fence plan added"));
    }
    changes
}

fn gone(have: &Table, wanted: &Table) -> Vec<String> {
    have.iter().map(|(name, _)| name.to_owned()).filter(|name| !wanted.contains_key(name)).collect()
}

fn set(table: &mut dyn TableLike, key: &str, value: Option<&Item>) {
    match value {
        Some(value) => drop(table.insert(key, value.clone())),
        None => drop(table.remove(key)),
    }
}

/// A value as written, without surrounding space and comments.
fn text(item: Option<&Item>) -> String {
    item.map(|item| item.to_string().trim().to_owned()).unwrap_or_default()
}

fn is_longer(wanted: &Item, own: Option<&Item>) -> bool {
    let period = |item: &Item| item.as_str().and_then(|text| Period::from_str(text).ok());
    period(wanted) > own.and_then(period)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONF: &str = "site = 10.0.0.1\nsite = 10.0.0.2\narbitrator = 10.0.0.3\nticket = db\n  expire = 30\n  timeout = 2\n  retries = 4\n";

    fn conf(text: &str) -> (Source, Conf) {
        let source = Source::new("/etc/booth/booth.conf", text);
        let conf = Conf::parse(&source).unwrap();
        (source, conf)
    }

    fn followed(text: &str, files: &mut HostFiles) -> Result<Vec<String>, ConfigError> {
        let (source, conf) = conf(text);
        follow(&source, &conf, &conf.peers[0], Period::from_secs(20), files)
    }

    fn files() -> HostFiles {
        let (source, conf) = conf(CONF);
        let imported =
            import(&source, &conf, &Choices { names: [].into(), stop_within: Period::from_secs(20) })
                .unwrap();
        let mine = &imported.members[0];
        HostFiles {
            formation: Source::new(
                "formation.toml",
                format!("{}order = [\"site2\"] # of ours\n", imported.formation),
            ),
            member: Source::new("member.toml", mine.member.clone()),
            fenced: mine.fenced.clone().map(|text| Source::new("fenced.toml", text)),
        }
    }

    #[test]
    fn tickets_come_change_and_go() {
        let mut files = files();
        let before = files.formation.text().to_owned();
        assert_eq!(followed(CONF, &mut files).unwrap(), [""; 0]);
        assert_eq!(files.formation.text(), before);
        let changed = CONF.replace("30", "40")
            + "ticket = web\n  mode = manual\n  before-acquire-handler = /bin/true\n";
        let changes = followed(&changed, &mut files).unwrap();
        assert_eq!(
            changes,
            [
                "ticket db: expire = \"40s\"",
                "ticket web added",
                "ticket web: before-acquire changed",
                "ticket web: fence plan added"
            ]
        );
        assert!(
            files.formation.text().contains("order = [\"site2\"] # of ours"),
            "{}",
            files.formation.text()
        );
        assert!(files.fenced.as_ref().unwrap().text().contains("[resource.web]"));
        let gone = followed(CONF, &mut files);
        let changes = [
            "ticket web removed",
            "ticket db: expire = \"30s\"",
            "ticket web: fence plan removed, effective once the ticket is released",
        ];
        assert_eq!(gone.unwrap(), changes);
    }

    #[test]
    fn inconsistent_change_is_refused() {
        let mut files = files();
        let text = files.fenced.as_ref().unwrap().text().replace("within = \"20s\"", "within = \"90s\"");
        files.fenced = Some(Source::new("fenced.toml", text));
        let refused = followed(CONF, &mut files).unwrap_err().to_string();
        assert!(refused.contains("no changes were applied"), "{refused}");
    }
}
