//! Puts a new configuration in force, all of it or none: after a reload, and after the quorum has committed a
//! change.

use std::sync::Arc;

use sitegate_api::Reloaded;
use sitegate_config::keys::{FORMATION, NOTIFY, TLS};
use sitegate_config::{Configuration, Formation, FormationDigest, compare_formations, compare_hooks};
use sitegate_host::keys::LOG;
use sitegate_host::log::LogFilter;
use sitegate_host::reload::{Change, Changes, list};
use tokio::sync::mpsc;
use tracing::{error, info, warn};

use super::load::{Setup, load_checked};
use crate::api::{AttributeSocket, Reload, ReloadRefused};
use crate::daemon::service::Service;
use crate::event_loop::{self, Gone, Handle, Request};
use crate::journal::{Content, Draft, Journal, Moment, content};
use crate::notify;
use crate::peers::Peers;
use crate::reload::following::Reported;
use crate::reload::member_list::{ADVICE, OtherMembers};
use crate::reload::{follow, outdated};
use crate::site::SiteReload;
use crate::state::shared::Shared;
use crate::tls::MemberTls;

/// The parts of the daemon that a reload changes.
#[derive(Debug)]
pub(super) struct Reloader {
    pub(super) setup: Setup,
    pub(super) shared: Arc<Shared>,
    pub(super) peers: Arc<Peers>,
    pub(super) handle: Handle,
    pub(super) filter: LogFilter,
    pub(super) site: Option<SiteReload>,
    pub(super) service: Service,
    pub(super) journal: Journal,
    pub(super) attribute_socket: Arc<AttributeSocket>,
}

impl Reloader {
    /// Handles requests to reload, and the changes that the protocol commits, one at a time.
    pub(super) async fn serve(self, mut queue: mpsc::Receiver<Reload>) {
        loop {
            tokio::select! {
                biased;
                reported = self.shared.following.next() => self.follow(reported).await,
                reply = queue.recv() => match reply {
                    Some(reply) => self.answer(reply).await,
                    None => return,
                },
            }
        }
    }

    async fn answer(&self, reply: Reload) {
        self.service.reloading();
        let done = self.reload().await;
        self.service.ready();
        self.shared.reload_refusal.swap(done.as_ref().err().cloned());
        match &done {
            Ok(done) if done.changed.is_empty() && done.changes.is_empty() => {
                info!("reloaded; nothing has changed");
            }
            Ok(done) => info!(changed = list(&done.changes), "reloaded"),
            Err(why) => error!("reload failed; the previous configuration stays in force:\n{why}"),
        }
        // A signal waits for no reply.
        let _ = reply.send(done.map_err(ReloadRefused));
    }

    /// Loads the files, unless they cannot replace `old`. Also returns their warnings.
    async fn load(&self, old: &Configuration) -> Result<(Configuration, MemberTls, Vec<String>), String> {
        let setup = self.setup.clone();
        let committed = Some(old.committed().clone());
        let read = tokio::task::spawn_blocking(move || {
            let loaded = load_checked(&setup.program, &setup.arguments, committed);
            let (configuration, mut warnings) = loaded.map_err(|failure| failure.text)?;
            let local = &configuration.local;
            warnings.extend(notify::warnings(&local.notify));
            warnings.sort();
            warnings.dedup();
            let tls = MemberTls::load(&local.tls, &configuration.formation, &local.name);
            Ok::<_, String>((configuration, tls.map_err(|error| error.to_string())?, warnings))
        });
        let (new, tls, warnings) = read.await.map_err(|error| error.to_string())??;
        if new.is_edited_in_vain(old) {
            return Err(format!(
                "formation.toml has been edited, but the quorum has committed the configuration (version {})\n\
                 hint: commit the file with `sitegate config apply`, or replace it with the output of `sitegate config show`",
                old.version()
            ));
        }
        needs_restart(old, &new)?;
        let dependencies = &new.formation.dependencies;
        if !dependencies.is_empty() && *dependencies != old.formation.dependencies {
            outdated::check(&self.peers, &self.shared.names)
                .map_err(|error| format!("{error}\nhint: {}", outdated::ADVICE))?;
        }
        Ok((new, tls, warnings))
    }

    async fn reload(&self) -> Result<Reloaded, String> {
        let _alone = self.shared.reloading.lock().await;
        let old = self.shared.configuration.get();
        let (new, tls, warnings) = self.load(&old).await?;
        let changed = self.changes(&old, &new, &tls);
        let changes = self.values(&old, &new, &tls);
        new.warnings().iter().chain(&warnings).for_each(|warning| warn!("{warning}"));
        self.filter.change(&new.local.log);
        self.shared.tls.swap(tls);
        self.put_in_force(new, self.site.as_ref()).await.map_err(|gone| gone.to_string())?;
        self.attribute_socket.follow(&self.shared.configuration.get().local);
        notify::reloaded(&self.shared, &old.local.notify);
        if !changed.is_empty() {
            self.write_down(&changed);
        }
        Ok(Reloaded { changed, changes })
    }

    async fn follow(&self, reported: Reported) {
        let _alone = self.shared.reloading.lock().await;
        let old = self.shared.configuration.get();
        let committed = reported.committed.clone();
        let before = Arc::clone(&old);
        let arguments = Arc::clone(&self.setup.arguments);
        let next =
            tokio::task::spawn_blocking(move || follow::next(&before, &committed, &arguments.directory));
        if let Ok(Some(new)) = next.await {
            // Most steps of a change of members only change who votes. They need not restart a site's health
            // checks.
            let site = self.site.as_ref().filter(|_| old.digest() != new.digest());
            let is_new_text = old.version() != new.version();
            if self.put_in_force(new, site).await.is_ok() && is_new_text {
                self.shared.site().findings.iter().for_each(|finding| warn!("{}", finding.text));
            }
        }
        self.shared.following.followed(&reported, self.shared.configuration.get().version());
        // The committed change may be what a refused reload was waiting for.
        if self.shared.reload_refusal.get().is_some() {
            self.shared.reload_refusal.swap(self.load(&self.shared.configuration.get()).await.err());
        }
    }

    /// Returns once commands and the status reflect `new`.
    async fn put_in_force(&self, new: Configuration, site: Option<&SiteReload>) -> Result<(), Gone> {
        self.shared.configuration.swap(new);
        self.peers.reloaded();
        // A site's settings also depend on its fence daemon, so the site passes them to the protocol itself.
        let told = match site {
            Some(site) => site.tell().await,
            None => false,
        };
        if !told && self.shared.renew_settings() {
            self.handle.ask(Request::Reload).await?;
        }
        self.handle.flush().await
    }

    fn values(&self, old: &Configuration, new: &Configuration, tls: &MemberTls) -> Vec<Change> {
        let mut changes = Changes::default();
        LOG.compare(&mut changes, "", &old.local.log, &new.local.log);
        TLS.compare(&mut changes, "", &old.local.tls, &new.local.tls);
        let [before, after] = [&*self.shared.tls.get(), tls]
            .map(|tls| list(tls.credentials.reports().iter().map(|report| report.fingerprint)));
        changes.compare(["tls", "", "fingerprints"], &before, &after, String::clone);
        let [before, after] =
            [&*self.shared.tls.get(), tls].map(|tls| list(tls.credentials.revocation_lists()));
        changes.compare(["tls", "", "crl-fingerprints"], &before, &after, String::clone);
        compare_formations(&mut changes, &old.formation, &new.formation);
        compare_hooks(&mut changes, &old.local, &new.local);
        let [before, after] = [old, new].map(|it| &it.local.attribute_writers);
        changes.compare(["", "", "attribute-writer"], &before, &after, |writers| list(writers.rights()));
        let [before, after] = [old, new].map(|it| &it.local.health_listen);
        changes.compare(["", "", "health-listen"], &before, &after, |addresses| list(*addresses));
        NOTIFY.compare(&mut changes, "", &old.local.notify, &new.local.notify);
        changes.finish()
    }

    fn changes(&self, old: &Configuration, new: &Configuration, tls: &MemberTls) -> Vec<String> {
        let mut changed = formation_changes(&old.formation, &new.formation);
        if old.local.tickets != new.local.tickets {
            changed.push("hooks".into());
        }
        if old.local.attribute_writers != new.local.attribute_writers {
            changed.push("attribute writers".into());
        }
        if old.local.health_listen != new.local.health_listen {
            changed.push("health-listen".into());
        }
        if old.local.notify != new.local.notify {
            changed.push("notify".into());
        }
        if old.local.log != new.local.log {
            changed.push("log".into());
        }
        let fingerprints = |tls: &MemberTls| {
            let certificates = tls.credentials.reports().iter().map(|report| report.fingerprint);
            certificates.chain(tls.credentials.revocation_lists().iter().copied()).collect::<Vec<_>>()
        };
        if fingerprints(&self.shared.tls.get()) != fingerprints(tls) || old.local.tls != new.local.tls {
            changed.push("certificates".into());
        }
        changed
    }

    fn write_down(&self, changed: &[String]) {
        let text = format!("the configuration has changed: {}", changed.join(", "));
        let draft = Draft::new(text, Content::Reloaded(content::Changes { changed: changed.to_vec() }));
        self.shared.metrics.journal_lost.add(self.journal.write(vec![draft], Moment::new(event_loop::now())));
    }
}

fn formation_changes(old: &Formation, new: &Formation) -> Vec<String> {
    let mut changed = Vec::new();
    for name in new.tickets.keys().filter(|name| !old.tickets.contains_key(*name)) {
        changed.push(format!("ticket {name} is new"));
    }
    for (name, terms) in &old.tickets {
        match new.tickets.get(name) {
            None => changed.push(format!("ticket {name} is gone")),
            Some(changed_terms) if changed_terms != terms => changed.push(format!("ticket {name}")),
            Some(_) => {}
        }
    }
    if changed.is_empty() && FormationDigest::of(old) != FormationDigest::of(new) {
        changed.push("formation".into());
    }
    changed
}

/// Refuses what a running daemon cannot change.
fn needs_restart(old: &Configuration, new: &Configuration) -> Result<(), String> {
    OtherMembers::between(&old.formation, &new.formation)
        .map_err(|error| format!("{error}\nhint: {ADVICE}"))?;
    let mut what = sitegate_config::needing_restart(&old.local, &new.local);
    what.extend(FORMATION.needing_restart(&old.formation, &new.formation));
    if what.is_empty() {
        return Ok(());
    }
    Err(format!(
        "a reload cannot change: {}\nhint: restart the daemon; the site keeps its tickets during a restart",
        what.join(", ")
    ))
}
