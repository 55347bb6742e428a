//! Gives a fresh standby the primary's access rules and settings. Those in the data directory come with the base backup.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use sitegate_host::modes::PRIVATE_FILE;
use sitegate_postgres::installation::{Installation, Running};

use crate::changes::block::{self, Place};
use crate::changes::host_file::HostFile;
use crate::changes::plan::Plan;
use crate::changes::record::Phase;

/// Reports this site's configuration, in case it becomes the source.
pub(super) fn offer(plan: &mut Plan<'_>, server: &Installation, running: Option<&Running>) -> io::Result<()> {
    if !plan.request.adopts || !plan.request.sources.is_empty() {
        return Ok(());
    }
    // The command is repeated after an interruption, and sitegate runs the server already.
    let asked = plan.is_gated.then(|| server.ask()).flatten();
    let template = &mut plan.service().template;
    for name in ["hba_file", "ident_file"] {
        let path = server.setting(name)?;
        if !Path::new(&path).starts_with(server.data_dir()) {
            template.rules.insert(name.to_owned(), HostFile::of(&server.options.owner, path).text()?);
        }
    }
    if let Some(Running { shared, files, .. }) = running.or(asked.as_ref()) {
        // The standby's file is public, so a private one keeps its secrets.
        let is_public = |file: &Path| {
            !file.starts_with(server.data_dir()) && file.metadata().is_ok_and(|it| it.mode() & 0o004 != 0)
        };
        template.settings.extend(
            shared.clone().into_iter().filter(|(name, _)| files.get(name).is_some_and(|it| is_public(it))),
        );
    }
    Ok(())
}

pub(super) fn take_rules(plan: &mut Plan<'_>, server: &Installation) -> io::Result<()> {
    let Some((source, template)) = plan.template() else { return Ok(()) };
    for (name, text) in &template.rules {
        let file = HostFile::of(&server.options.owner, server.setting(name)?);
        let present = file.text()?;
        let wanted = block::with(
            &block::with(text.as_bytes(), &[], Place::Top),
            &block::lines(present.as_bytes()),
            Place::Top,
        );
        let wanted = String::from_utf8_lossy(&wanted).into_owned();
        if !has_includes(text) {
            plan.write(
                Phase::Inherit,
                &format!("copy the access rules of {source} to"),
                file,
                wanted,
                PRIVATE_FILE,
            )?;
        } else if present != wanted {
            plan.note(format!(
                "{} at {source} includes other files: copy them all to {} yourself",
                file.path.display(),
                plan.request.site
            ));
        }
    }
    Ok(())
}

/// A server does not start if an included file is missing.
fn has_includes(rules: &str) -> bool {
    let mut lines = rules.lines().filter_map(|line| line.split('#').next());
    lines.any(|line| {
        line.trim_start().starts_with("include")
            || line.split([' ', '\t', ',']).any(|word| word.starts_with('@'))
    })
}

/// The source's settings that this server lacks, and could start with.
pub(super) fn lacking_settings<'r>(plan: &mut Plan<'r>, server: &Installation) -> BTreeMap<&'r str, String> {
    let mut lacking = BTreeMap::new();
    let Some((source, template)) = plan.template() else { return lacking };
    let here = &plan.request.site;
    // The source raises such a `wal_level` too.
    for (name, value) in template.settings.iter().filter(|(_, value)| *value != "minimal") {
        let present = server.setting(name).ok();
        if present.as_ref() == Some(value) {
            continue;
        }
        match server.setting_with(name, value) {
            None => plan.note(format!(
                "{here} lacks what {name} = '{value}' needs at {source}: install that, and copy the setting"
            )),
            wanted if wanted != present => drop(lacking.insert(name.as_str(), value.clone())),
            Some(_) => {}
        }
    }
    if lacking.contains_key("archive_command") {
        plan.note(format!(
            "{here} gets the archive_command of {source}: give it the programs, keys and directories for that"
        ));
    }
    lacking
}
