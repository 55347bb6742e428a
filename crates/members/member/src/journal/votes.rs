//! Journal entries for this member's promises and votes, each as it was committed.

use sitegate_journal::content::{
    Ballot, ChosenValue, Proposal, Register, Renewal, Vote, Wanted as WantedDetail,
};
use sitegate_journal::{Content, Draft};
use sitegate_protocol::{
    Accepted, FreeReason, Intent, Key, Now, Ownership, Record, TicketName, Token, Value,
};

use crate::state::settings::Names;

/// A register as it was committed. Putting it into words is left to the journal's thread.
#[derive(Debug)]
pub struct Voted {
    key: Key,
    register: sitegate_protocol::Register,
    renewed: Option<(Token, Now)>,
}

impl Voted {
    /// `None` unless `record` is about a register. `renewed` returns the lease of a ticket that this member
    /// protected last, and the time of its last renewal. With a promise, that shows how long the holder had
    /// been silent.
    pub fn of(record: &Record, renewed: impl Fn(&TicketName) -> Option<(Token, Now)>) -> Option<Self> {
        let Record::Register(key, register) = record else { return None };
        let renewed = if let Key::Ownership(ticket) = key { renewed(ticket) } else { None };
        Some(Self { key: key.clone(), register: register.clone(), renewed })
    }

    /// The register's entry in the journal, if it is worth one.
    #[must_use]
    pub fn describe(&self, names: &Names) -> Option<Draft> {
        let Self { key, register, renewed } = self;
        let (subject, register_name) = match key {
            Key::Ownership(ticket) => {
                (format!("the holder of {ticket}"), Register::Ownership(ticket.to_string()))
            }
            Key::Intent(ticket) => {
                (format!("the desired state of {ticket}"), Register::Intent(ticket.to_string()))
            }
            Key::Standby(site) => {
                let site = names.name(*site);
                (format!("the standby mode of {site}"), Register::Standby(site))
            }
            Key::Identities => ("the members' identities".to_owned(), Register::Identities),
            // These registers change often, and no proof depends on them. Their commands are recorded
            // instead.
            Key::Attributes(..) | Key::Claim(..) | Key::Configuration(_) => return None,
        };
        let accepted = register.accepted();
        let promised = register.promised();
        let mut vote = Vote {
            register: register_name,
            promised: Ballot(promised),
            accepted: None,
            freed: None,
            learnt: None,
            renewed: None,
        };
        let text = match accepted {
            Some(accepted) if accepted.ballot == promised && !accepted.adopted => {
                let (words, proposal) = describe_accepted(accepted, names);
                vote.accepted = Some(proposal);
                format!("voted on {subject} in ballot {promised}: {words}")
            }
            Some(accepted) if accepted.adopted && accepted.ballot >= promised => {
                let (words, proposal) = describe_accepted(accepted, names);
                vote.learnt = Some(proposal);
                format!("learned {subject} from ballot {}: {words}", accepted.ballot)
            }
            _ => {
                vote.renewed =
                    renewed.map(|(token, at)| Renewal { token, boot_ns: at.boot.0, raw_ns: at.raw.0 });
                vote.freed = accepted.and_then(|accepted| match accepted.value {
                    Value::Ownership(Ownership::Free { last_token, proof: FreeReason::Receipt, .. }) => {
                        Some(last_token)
                    }
                    _ => None,
                });
                format!("promised ballot {promised} for {subject}")
            }
        };
        let ticket = key.ticket().map(ToString::to_string);
        Some(Draft { ticket, member: None, text, content: Content::Vote(vote) })
    }
}

fn describe_accepted(accepted: &Accepted, names: &Names) -> (String, Proposal) {
    let (words, value) = describe_value(&accepted.value, names);
    (words, Proposal { ballot: Ballot(accepted.ballot), value })
}

fn describe_value(value: &Value, names: &Names) -> (String, ChosenValue) {
    match value {
        Value::Ownership(Ownership::Held(tenancy)) => {
            let site = names.name(tenancy.site);
            let words = format!("{site} (token {})", tenancy.token);
            let value = ChosenValue::Held {
                holder: site,
                token: tenancy.token,
                incarnation: tenancy.incarnation,
                expire_ms: tenancy.expire.as_millis(),
                acquire_after_ms: tenancy.acquire_after.as_millis(),
                takeovers: tenancy.takeovers.count,
            };
            (words, value)
        }
        Value::Ownership(Ownership::Free { last_token, proof, .. }) => {
            let value = ChosenValue::Free { holder: (), token: *last_token, proof: *proof };
            let proof = format!("{proof:?}").to_lowercase();
            (format!("none after token {last_token} ({proof})"), value)
        }
        Value::Intent(intent) => {
            let revoked = intent.wanted.forbids_leases();
            let value = ChosenValue::Intent {
                version: intent.version,
                wanted: if revoked { WantedDetail::Revoked } else { WantedDetail::Managed },
                paused: intent.paused,
                attested: intent.attested,
            };
            (describe_intent(intent, names), value)
        }
        Value::Standby(standby) => {
            let value = ChosenValue::Version { version: standby.version };
            (format!("{:?}", standby.mode).to_lowercase(), value)
        }
        Value::Attributes(attributes) | Value::ConditionalAttributes(attributes, _) => {
            let value = ChosenValue::Version { version: attributes.version };
            (format!("version {}", attributes.version), value)
        }
        // A site's own claims get no entry.
        Value::Claim(claim) => {
            let version = claim.token.0;
            (format!("token {version}"), ChosenValue::Version { version })
        }
        Value::Configuration(revision) => {
            (format!("version {}", revision.version), ChosenValue::Version { version: revision.version })
        }
        Value::Membership(membership) => {
            let epoch = membership.epoch().0;
            (format!("the members of epoch {epoch}"), ChosenValue::Identities { epoch })
        }
        Value::Identities(identities) => {
            let epoch = identities.epoch.0;
            (format!("epoch {epoch}"), ChosenValue::Identities { epoch })
        }
    }
}

fn describe_intent(intent: &Intent, names: &Names) -> String {
    let wanted = match intent.wanted.preferred() {
        None => "revoked".to_owned(),
        Some(Some(site)) => format!("granted, preferably to {}", names.name(site)),
        Some(None) => "granted".to_owned(),
    };
    let paused = if intent.paused { ", paused" } else { "" };
    format!("{wanted}{paused} (version {})", intent.version)
}
