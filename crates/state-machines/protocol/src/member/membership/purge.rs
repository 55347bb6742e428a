//! Deleting the registers of forgotten tickets (docs/dev/membership.md, "Purging").

use alloc::vec::Vec;

use crate::durable::Record;
use crate::ids::{Ballot, TicketName};
use crate::key::Key;
use crate::member::context::Context;
use crate::value::{Value, Wanted};

/// The registers of `ticket` with the ballots of their values, if all of those values are chosen and
/// equivalent to no value.
pub(crate) fn final_values(cx: &Context, ticket: &TicketName) -> Option<Vec<(Key, Ballot)>> {
    let retired = cx.settings.membership.iter().flat_map(|membership| membership.retired.keys().copied());
    let of_site = |site| [Key::Attributes(ticket.clone(), site), Key::Claim(ticket.clone(), site)];
    let keys = [Key::Ownership(ticket.clone()), Key::Intent(ticket.clone())];
    let keys = keys.into_iter().chain(cx.settings.sites().chain(retired).flat_map(of_site));
    let accepted = keys.filter_map(|key| Some((cx.memory.accepted(&key)?, key)));
    accepted
        .map(|(accepted, key)| is_final(cx, &key, &accepted.value).then_some((key, accepted.ballot)))
        .collect()
}

pub(crate) fn is_final(cx: &Context, key: &Key, value: &Value) -> bool {
    let is_void = match (key, value) {
        (Key::Attributes(_, site) | Key::Claim(_, site), _) if !cx.settings.is_site(*site) => true,
        (_, Value::Ownership(ownership)) => ownership.held().is_none(),
        (_, Value::Intent(intent)) => intent.wanted == Wanted::Revoked && !intent.paused,
        (_, Value::Attributes(attributes) | Value::ConditionalAttributes(attributes, _)) => {
            attributes.of.is_empty()
        }
        (_, Value::Claim(claim)) => !claim.held,
        _ => false,
    };
    is_void && cx.is_chosen(key)
}

/// Deletes the registers that the membership names, unless they have been used since. Returns their tickets.
pub(crate) fn delete(cx: &mut Context, purged: &[(Key, Ballot)]) -> Vec<TicketName> {
    let is_unused = |(key, last): &&(Key, Ballot)| {
        cx.memory.register(key).is_some_and(|register| {
            register.promised().round() <= cx.settings.floor()
                && register.accepted().is_none_or(|ours| ours.ballot <= *last)
        })
    };
    let unused: Vec<&Key> = purged.iter().filter(is_unused).map(|(key, _)| key).collect();
    let mut tickets: Vec<TicketName> = unused.iter().filter_map(|key| key.ticket().cloned()).collect();
    tickets.dedup();
    unused.into_iter().for_each(|key| cx.write(Record::Purge(key.clone())));
    for ticket in &tickets {
        if cx.memory.durable().resting.contains_key(ticket) {
            cx.write(Record::Resting(ticket.clone(), None));
        }
    }
    tickets
}
