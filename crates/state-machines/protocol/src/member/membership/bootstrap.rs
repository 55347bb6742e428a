//! Bootstrap: a member votes only when all members have seen each other (docs/dev/protocol.md, "Bootstrap").

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;

use sitegate_mutant::planted;
use sitegate_types::{Now, Span};

use crate::durable::Record;
use crate::frame::Header;
use crate::ids::{Epoch, Identity, MemberId, TicketName};
use crate::member::context::Context;
use crate::member::leases::fence_link::FenceLink;
use crate::member::leases::heartbeats::Heartbeats;
use crate::member::leases::ticket::Locals;
use crate::member::standing::{Bootstrap, Standing};
use crate::membership::Identities;
use crate::message::{Body, RequestId};
use crate::timer::Timer;

/// How long a new site waits for its fence daemon's first report. After that it assumes that none has been
/// started yet.
const REPORT_WITHIN: Span = Span::from_secs(2);

pub(crate) fn begin(cx: &mut Context, now: Now) {
    let ask = cx.request_id();
    cx.standing = Standing::Bootstrapping(Bootstrap { ask, confirmed: BTreeSet::new() });
    cx.timers.set_boot(Timer::Standing, now.boot);
}

pub(crate) fn ask(cx: &mut Context, now: Now) {
    let Standing::Bootstrapping(bootstrap) = &cx.standing else { return };
    let Bootstrap { ask, confirmed } = bootstrap.clone();
    // Ask even those that have confirmed the list: they may have bootstrapped since, while another member has
    // gone for good.
    for other in Arc::clone(&cx.settings).others() {
        if planted!(ConfirmedNotAskedAgain) && confirmed.contains(&other) {
            continue;
        }
        cx.send(other, Body::Meet { ask });
    }
    cx.timers.set_boot(Timer::Standing, now.boot.plus(cx.settings.timing.retry()));
}

/// Records the sender's identity. It replaces an earlier one under that name only if the frame proves that
/// its process is running now.
pub(crate) fn meet(cx: &mut Context, now: Now, header: &Header) {
    let fresh = header.to == Some(cx.life.nonce);
    let known = cx.memory.durable().met.get(&header.from);
    let is_bootstrapping = matches!(cx.standing, Standing::Bootstrapping(_));
    if known == Some(&header.identity) || (known.is_some() && !fresh) || !is_bootstrapping {
        return;
    }
    cx.write(Record::Met(header.from, header.identity));
    // A new identity's incarnations start over from 1.
    if let Some(peer) = cx.peers.get_mut(header.from) {
        peer.life = None;
        peer.told = None;
    }
    begin(cx, now);
}

pub(crate) fn known_identities(cx: &Context) -> BTreeMap<MemberId, Identity> {
    let mut all = cx.memory.durable().met.clone();
    // The member list may be corrected until the formation is bootstrapped.
    all.retain(|member, _| cx.settings.members.contains_key(member));
    all.insert(cx.me(), cx.memory.own().identity);
    all
}

/// Counts the list of identities that `from` reports. Returns the formation once every other member has
/// reported the same complete list.
pub(crate) fn confirm_list(
    cx: &mut Context,
    from: MemberId,
    ask: RequestId,
    identities: &BTreeMap<MemberId, Identity>,
) -> Option<Identities> {
    let all = known_identities(cx);
    let n = cx.settings.n();
    let majority = cx.settings.majority();
    let Standing::Bootstrapping(bootstrap) = &mut cx.standing else { return None };
    let met = all.len();
    let met = if planted!(BootstrapByMajority) && met >= majority { n } else { met };
    if ask != bootstrap.ask || *identities != all || met != n {
        return None;
    }
    bootstrap.confirmed.insert(from);
    let needed = match n - 1 {
        _ if planted!(BootstrapByMajority) => majority - 1,
        _ if planted!(BootstrapByOne) => 1,
        others => others,
    };
    (bootstrap.confirmed.len() == needed).then_some(Identities { epoch: Epoch(0), of: all })
}

/// Whether bootstrap must wait for the leases of an earlier formation, of which the new one knows nothing.
pub(crate) fn is_delayed(
    cx: &Context,
    tickets: &Locals,
    fence: &FenceLink,
    heartbeats: &Heartbeats,
    now: Now,
) -> bool {
    if !cx.is_site() || cx.memory.own().formation.is_some() || planted!(BootstrappedBesideLease) {
        return false;
    }
    let may_report = !fence.is_up() && now.since_at_most(heartbeats.started()) < REPORT_WITHIN;
    may_report || left_over(cx, tickets).next().is_some()
}

/// The leased tickets that the fence daemon has reported as armed or being fenced, and has given no receipt
/// for.
pub(crate) fn left_over<'c>(cx: &'c Context, tickets: &Locals) -> impl Iterator<Item = &'c TicketName> {
    cx.settings.tickets.keys().filter(|ticket| {
        let Some(local) = tickets.get(ticket) else { return false };
        let open = local.report.as_ref().and_then(|r| r.armed.map(|(token, _)| token).or(r.fencing));
        open > local.receipt && !cx.settings.is_manual(ticket)
    })
}
