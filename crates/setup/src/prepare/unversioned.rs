//! A site's part of `--prepare` while the workstation or another host has 0.4.0.
//!
//! That release can neither withhold a plan nor undo a step. So all sites are configured, then all services stop, and
//! then the plans arrive. Each site works out by itself whose data counts.

use std::path::Path;

use sitegate_host::diagnostic::Source as File;

use super::choice::{Doubt, Group};
use super::message::{Data, Gated, Product, Reply, Request, Service, Source, Stage};
use super::programs::password;
use super::record::{Phase, Record};
use super::ssh_access::USUAL_PORT;
use super::steps::{carry_out, restrict, work_out};
use crate::fenced_file::with_keys;
use crate::join::failed;
use sitegate_terminal::failure::Failure;

pub(super) fn on_host(
    directory: &Path,
    request: &mut Request,
    record: &mut Record,
) -> Result<Reply, Failure> {
    request.attempt = password().map_err(failed)?.trim().to_owned();
    complete_facts(request);
    let Reply { mut obstacles, mut notes, .. } = choose_sources(request);
    let (mut plan, new) = work_out(directory, request)?;
    let file = File::new(directory, &*new.text);
    if with_keys(&file, &plan.reply.keys)?.text() != file.text() {
        let keys =
            Vec::from_iter(plan.reply.keys.values().flat_map(|it| it.keys()).map(String::as_str)).join(", ");
        obstacles
            .push(format!("0.4.0 cannot set {keys} for this host: upgrade all members and the workstation"));
    }
    plan.reply.keys.clear();
    plan.reply.obstacles.append(&mut obstacles);
    plan.reply.notes.append(&mut notes);
    match request.stage {
        Stage::Configure => {
            let configured = carry_out(&mut plan, record, &[Phase::Configure]);
            if let Err(failure) = configured.and_then(|()| restrict(directory, plan, record, &new)) {
                record.undo_files(|it| it.attempt == request.attempt).and(record.save()).map_err(failed)?;
                return Err(failure);
            }
        }
        Stage::Stop => carry_out(&mut plan, record, &[Phase::Stop])?,
        _ => {
            let facts = serde_json::to_string(&plan.reply.facts).expect("its keys are strings");
            plan.reply.present.insert(facts_of(&request.site), facts);
            return Ok(plan.listed());
        }
    }
    Ok(Reply::default())
}

/// A workstation of 0.4.0 drops the facts that it does not know, but passes every secret on.
fn facts_of(site: &str) -> String {
    format!("the facts of {site}")
}

/// Restores the facts of the sites with this release, and translates the others' clusters.
fn complete_facts(Request { sites, secrets, .. }: &mut Request) {
    for site in &mut *sites {
        site.ssh_port = Some(USUAL_PORT);
        if let Some(Ok(facts)) = secrets.get(&facts_of(&site.name)).map(|text| serde_json::from_str(text)) {
            site.facts = facts;
        }
    }
    let services = sites.iter().flat_map(|site| &site.facts.services);
    let directories = Vec::from_iter(
        services.filter_map(|(ticket, it)| Some((ticket.clone(), it.data.as_ref()?.directory.clone()))),
    );
    for (ticket, directory) in directories {
        for site in &mut *sites {
            let Some(&(cluster, is_gated)) = site.facts.clusters.get(&directory) else { continue };
            let data = Some(Data::of_postgres(directory.clone(), Some(cluster)));
            let service =
                site.facts.services.entry(ticket.clone()).or_insert(Service { data, ..Service::default() });
            // 0.4.0 takes the first of two empty clusters, whichever runs.
            service.is_running = false;
            service.gated = is_gated.then(|| Gated { site: Some(site.name.clone()), is_recorded: false });
        }
    }
}

/// Sets the sources, and returns what the user has to know. A site of 0.4.0 reports only PostgreSQL's data.
fn choose_sources(Request { sites, sources, .. }: &mut Request) -> Reply {
    let mut reply = Reply::default();
    for ticket in
        std::collections::BTreeSet::from_iter(sites.iter().flat_map(|site| site.facts.services.keys()))
    {
        let group = Group { tickets: vec![ticket.clone()], site: None };
        let is_postgres = group.has(Product::Postgres, sites);
        let source = match group.choose(sites, None) {
            Ok(site) => Source::new(ticket, sites, &site, is_postgres),
            Err(Doubt::Rivals(rivals)) if is_postgres => {
                let both = rivals.join(" and ");
                reply.obstacles.push(format!(
                    "{both} have tables for {ticket}: stop one of the servers, and move its directory away"
                ));
                continue;
            }
            Err(_) => Source::new(ticket, sites, &sites[0].name, false),
        };
        if source.is_new {
            let site = &source.site;
            reply.notes.extend(
                is_postgres.then(|| format!("the data at {site} counts, so grant {ticket} to {site}")),
            );
            sources.insert(ticket.clone(), source);
        }
    }
    reply
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn tables_at_a_site_of_the_last_release_count() {
        let facts = |has_tables| json!({"clusters": {"/pg": [{"system": 1, "has_tables": has_tables, "is_standby": false}, false]}});
        let site = |name, has_tables| json!({"name": name, "hosts": [], "facts": facts(has_tables)});
        let mut own = facts(false);
        own["services"]["db"] = json!({"is_running": true, "data": {"product": "Postgres", "directory": "/pg", "contents": "Empty"}});
        let sent = json!({
            "stage": "Plan", "site": "paris", "fenced": null,
            "sites": [site("paris", false), site("lyon", true)], "secrets": {"the facts of paris": own.to_string()},
        });
        let mut request: Request = serde_json::from_value(sent).unwrap();
        complete_facts(&mut request);
        let reply = json!(choose_sources(&mut request));
        assert_eq!(
            [&reply["notes"], &reply["needs"]],
            [&json!(["the data at lyon counts, so grant db to lyon"]), &json!([])]
        );
    }
}
