//! The desk and the fence daemon: what it says of itself, and of what happens.

use sitegate_fence_client::status::Status;
use sitegate_fence_client::wire::{Notice, Receipt};
use sitegate_member::journal::Content;
use sitegate_member::journal::content::{FenceLevel, Nothing, Receipt as ReceiptDetail, TokenDetail};
use sitegate_member::settings::late_plans;
use sitegate_member::site::SiteFacts;
use sitegate_protocol::TicketName;
use sitegate_sans_io::site::{Line, Notice as Said};
use tracing::warn;

use super::super::convert::reports;
use super::super::link::{Linked, connect};
use super::super::plans::in_force;
use super::said::keep_telling;
use super::{Desk, Link};

impl Desk {
    pub(super) fn connect(&self, line: Line) {
        let local = &self.port.shared.configuration.get().local;
        let (path, site, linked) =
            (local.fence_socket.clone(), local.name.to_string(), self.linked.0.clone());
        // If the desk is gone, so is the process.
        tokio::spawn(async move { linked.send((line, connect(&path, &site).await)).await });
    }

    pub(super) fn linked(&mut self, line: Line, linked: Linked) {
        let Linked { client, events, status } = linked;
        self.learn(&status);
        let said = keep_telling(client.clone(), &self.said);
        self.link = Some(Link { line, client, events, said });
        let text = format!("the fence daemon answers (version {})", status.version);
        self.note(None, text, Content::FenceUp(Nothing {}));
        // What this site can run has to be known before the protocol acts on the rest.
        self.renew_settings();
        self.pump.linked(line, reports(&status));
    }

    /// The fence daemon works with another fenced.toml: this site may be able to run more, or less.
    pub(super) fn fenced_reloaded(&mut self, status: &Status) {
        self.fenced_reloads += 1;
        self.learn(status);
        if let Some(link) = &mut self.link {
            // Another ticket of Pacemaker may belong to a resource.
            link.said = keep_telling(link.client.clone(), &self.said);
        }
        let text = "the fence daemon has reloaded fenced.toml".into();
        self.note(None, text, Content::FenceReloaded(Nothing {}));
        self.renew_settings();
    }

    /// Asks the fence daemon how it stands, to compare that with a new configuration of this daemon. One that does not answer is
    /// connected to again, and says it then.
    pub(super) fn compare(&self, link: &Link, done: tokio::sync::oneshot::Sender<()>) {
        let (line, reloads) = (link.line, self.fenced_reloads);
        let (client, compared) = (link.client.clone(), self.compared.0.clone());
        tokio::spawn(async move {
            if let Ok(status) = client.status().await {
                // If the desk is gone, so is the process.
                let _ = compared.send((line, reloads, status, done)).await;
            }
        });
    }

    /// Unless it has said something newer meanwhile.
    pub(super) fn compared(&mut self, line: Line, reloads: u64, status: &Status) {
        if self.link.as_ref().is_some_and(|link| link.line == line) && reloads == self.fenced_reloads {
            self.learn(status);
            self.renew_settings();
        }
    }

    /// Tells the protocol what this site can run, if that has changed.
    pub(super) fn renew_settings(&mut self) {
        if self.port.shared.renew_settings() {
            self.pump.reconfigured(self.port.shared.settings.get());
        }
    }

    /// What the fence daemon's status says about this site.
    pub(super) fn learn(&mut self, status: &Status) {
        let configuration = self.port.shared.configuration.get();
        let runnable = in_force(status, &self.port.shared.deputies);
        self.late = late_plans(&configuration.formation, &runnable);
        let unfenced = status.resources.iter().filter(|r| r.plan.levels.is_empty()).map(|r| r.name.clone());
        let unknown = configuration.formation.tickets.keys().filter(|name| !runnable.contains_key(*name));
        let mut warnings: Vec<String> = unknown
            .map(|name| format!("sitegate-fenced has no [resource.{name}]: this site never acquires {name}"))
            .collect();
        warnings.extend(self.late.values().cloned());
        if let Some(why) = &status.store_failed {
            warnings
                .push(format!("sitegate-fenced cannot write its state, so nothing is acquired here: {why}"));
        }
        self.port.shared.set_site(SiteFacts {
            unfenced: unfenced.collect(),
            runnable: Some(runnable),
            nodes: status.nodes.clone(),
            node: status.node.clone().unwrap_or_default(),
            warnings,
        });
    }

    pub(super) fn unlinked(&mut self, line: Line) {
        self.link = None;
        // It may have been asked about them.
        self.renew_settings();
        self.note(None, "the fence daemon does not answer".into(), Content::FenceDown(Nothing {}));
        warn!("the connection to the fence daemon is lost");
        self.pump.unlinked(line);
    }

    pub(super) fn notice(&mut self, line: Line, notice: &Notice) {
        let name = notice.resource().clone();
        self.write_down(&name, notice);
        let said = match notice {
            Notice::Receipt(receipt) => Said::Receipt(name, receipt.token),
            Notice::Fencing { .. } => Said::Fencing(name),
            Notice::FenceFailed { token, rounds, .. } => Said::Failing(name, *token, u64::from(*rounds)),
            Notice::LevelFailed { .. }
            | Notice::Armed { .. }
            | Notice::Extended { .. }
            | Notice::Started { .. }
            | Notice::Stopped { .. } => return,
        };
        self.pump.notice(line, said);
    }

    fn write_down(&self, name: &TicketName, notice: &Notice) {
        match notice {
            Notice::Receipt(receipt) => {
                let Receipt { token, level, reason, proof, began, ended, .. } = receipt;
                let text = format!(
                    "{name} is fenced (token {token}, because of {}): {}",
                    reason.as_str(),
                    proof.what
                );
                let receipt =
                    ReceiptDetail { token: *token, level: *level, began: Some(*began), ended: Some(*ended) };
                self.note(Some(name), text, Content::Receipt(receipt));
            }
            Notice::Fencing { token, reason, .. } => {
                let text = format!("fences {name} (token {token}): {}", reason.as_str());
                self.note(Some(name), text, Content::Fencing(TokenDetail { token: *token }));
            }
            Notice::LevelFailed { token, level, why, .. } => {
                let text = format!("level {level} of the fence plan of {name} (token {token}) failed: {why}");
                warn!("{text}");
                let detail = FenceLevel { token: *token, level: *level };
                self.note(Some(name), text, Content::FenceLevelFailed(detail));
            }
            _ => {}
        }
    }
}
