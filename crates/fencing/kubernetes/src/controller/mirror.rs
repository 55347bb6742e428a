//! The `Ticket` objects, which show the seat's view of each ticket to `kubectl get` and `kubectl wait`.
//! Nothing reads them back.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Event;
use kube::Api;
use kube::api::{
    ApiResource, DeleteParams, DynamicObject, GroupVersionKind, ListParams, Patch, PatchParams, PostParams,
};
use serde::Serialize;
use serde_json::json;
use sitegate_api::{LocalState, StatusQuery, TicketStatus};
use sitegate_backend::drivers::kubernetes::DOMAIN;
use tokio::time::{Instant, sleep};

use super::tenures::Tickets;
use super::trouble::{Trouble, request};
use crate::program::Fatal;

const ASK_EVERY: Duration = Duration::from_millis(500);
/// How often `lastSeen` is written while nothing else changes.
const REFRESH_EVERY: Duration = Duration::from_secs(20);
/// How long a status counts, if the seat does not write it again.
const VALID_FOR: Duration = Duration::from_secs(45);
const MANAGER: &str = "sitegate-controller";
/// The namespace in which Kubernetes keeps the events of cluster-wide objects.
const EVENTS_NAMESPACE: &str = "default";

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct Shown {
    ticket: String,
    /// The site that holds the ticket; empty if it is free.
    holder: String,
    /// The token, as a string, because Kubernetes has no unsigned 64-bit numbers.
    token: String,
    held_here: bool,
}

impl Shown {
    fn of(ticket: &TicketStatus, site: &str) -> Self {
        // A site that is cut off does not learn who has followed it.
        let is_held = ticket.local.as_ref().is_some_and(|local| local.state == LocalState::Held);
        let holder = ticket.holder.clone().filter(|holder| holder != site || is_held).unwrap_or_default();
        Self {
            ticket: ticket.ticket.clone(),
            token: ticket.token.to_string(),
            held_here: holder == site,
            holder,
        }
    }
}

pub(super) async fn keep(cluster: &kube::Client, member: &sitegate_api::Client, tickets: &Tickets) {
    let kind = ApiResource::from_gvk(&GroupVersionKind::gvk(DOMAIN, "v1alpha1", "Ticket"));
    let mut mirror = Mirror {
        objects: Api::all_with(cluster.clone(), &kind),
        events: Api::namespaced(cluster.clone(), EVENTS_NAMESPACE),
        kind,
        written: BTreeMap::new(),
    };
    let mut trouble = Trouble::new("cannot update the Ticket objects");
    let mut is_pruned = false;
    loop {
        let pass = async {
            let status = member.status_all_pages(&StatusQuery::default()).await?;
            for ticket in status.tickets.iter().filter(|ticket| tickets.contains_key(&ticket.ticket)) {
                mirror.show(Shown::of(ticket, &status.member)).await?;
            }
            if is_pruned { Ok(()) } else { mirror.prune(tickets).await }
        };
        let passed = trouble.note(pass.await);
        is_pruned |= passed.is_some();
        sleep(ASK_EVERY).await;
    }
}

struct Mirror {
    objects: Api<DynamicObject>,
    events: Api<Event>,
    kind: ApiResource,
    written: BTreeMap<String, (Shown, Instant)>,
}

impl Mirror {
    async fn show(&mut self, shown: Shown) -> Result<(), Fatal> {
        let before = self.written.get(&shown.ticket);
        if before.is_some_and(|(before, at)| *before == shown && at.elapsed() < REFRESH_EVERY) {
            return Ok(());
        }
        let is_news = before.is_some_and(|(before, _)| *before != shown);
        let name = object_name(&shown.ticket);
        let now = Timestamp::now().strftime("%FT%TZ").to_string();
        let parameters = PatchParams::apply(MANAGER).force();
        let mut object = json!({ "apiVersion": self.kind.api_version, "kind": self.kind.kind, "metadata": { "name": name } });
        let uid = request(self.objects.patch(&name, &parameters, &Patch::Apply(&object))).await?.metadata.uid;
        object["status"] = serde_json::to_value(&shown)?;
        object["status"]["lastSeen"] = json!(now);
        object["status"]["validUntil"] = json!((Timestamp::now() + VALID_FOR).strftime("%FT%TZ").to_string());
        // Helm never upgrades a definition. Unlike an apply, a merge drops the fields that an older one
        // lacks.
        request(self.objects.patch_status(&name, &PatchParams::default(), &Patch::Merge(&object))).await?;
        let (reason, message) = match &*shown.holder {
            "" => ("Released", format!("no site is known to hold {}", shown.ticket)),
            holder => ("Acquired", format!("{holder} holds {}, with token {}", shown.ticket, shown.token)),
        };
        self.written.insert(shown.ticket.clone(), (shown, Instant::now()));
        if is_news {
            let event = serde_json::from_value(json!({
                "metadata": { "generateName": format!("{name}.") },
                "involvedObject": { "apiVersion": self.kind.api_version, "kind": self.kind.kind, "name": name, "uid": uid },
                "type": "Normal", "reason": reason, "message": message,
                "source": { "component": MANAGER }, "firstTimestamp": now, "lastTimestamp": now, "count": 1,
            }))?;
            request(self.events.create(&PostParams::default(), &event)).await?;
        }
        Ok(())
    }

    /// Deletes the objects of tickets that the chart no longer has.
    async fn prune(&self, tickets: &Tickets) -> Result<(), Fatal> {
        let names: std::collections::BTreeSet<String> =
            tickets.keys().map(|ticket| object_name(ticket)).collect();
        let found = request(self.objects.list_metadata(&ListParams::default())).await?;
        for name in
            found.into_iter().filter_map(|object| object.metadata.name).filter(|name| !names.contains(name))
        {
            request(self.objects.delete(&name, &DeleteParams::default())).await?;
        }
        Ok(())
    }
}

/// The object name for a ticket. Object names allow fewer characters, so a checksum keeps changed names
/// apart.
fn object_name(ticket: &str) -> String {
    let name: String = ticket
        .chars()
        .map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' })
        .collect();
    if name == ticket { name } else { format!("{name}-{:08x}", crc32fast::hash(ticket.as_bytes())) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_ticket_has_a_valid_name_of_its_own() {
        assert_eq!(object_name("web-shop"), "web-shop");
        let [capital, dotted] = ["Web_shop", "web.shop"].map(object_name);
        assert!(capital.starts_with("web-shop-") && dotted.starts_with("web-shop-") && capital != dotted);
    }
}
