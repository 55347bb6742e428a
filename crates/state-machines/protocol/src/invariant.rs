//! The invariants that a single member can check. Some are asserted in release builds too. They are numbered
//! as in docs/dev/protocol.md; the simulator checks those that span members.

use crate::durable::Durable;
use crate::ids::TicketName;
use crate::key::Key;
use crate::ownership::Ownership;
use crate::register::Register;
use crate::support::Support;

/// A broken invariant: a bug, or a disk that cannot be trusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broken {
    /// The invariant's number in docs/dev/protocol.md.
    pub number: &'static str,
    /// A description of the violation.
    pub what: alloc::string::String,
}

impl core::fmt::Display for Broken {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "invariant {} is broken: {}", self.number, self.what)
    }
}

/// I5: neither the promised nor the accepted ballot ever decreases.
///
/// # Errors
/// If either does.
pub fn never_regresses(before: &Durable, key: &Key, new: &Register) -> Result<(), Broken> {
    let accepted = |register: &Register| register.accepted().map(|accepted| accepted.ballot);
    match before.registers.get(key) {
        // The register was purged and created again in one commit.
        Some(old) if old.accepted().is_some() && new.accepted().is_none() => Ok(()),
        Some(old) if new.promised() < old.promised() || accepted(new) < accepted(old) => {
            Err(Broken { number: "I5", what: alloc::format!("{key:?} went from {old:?} to {new:?}") })
        }
        _ => Ok(()),
    }
}

/// I6: a member never supports one site for a ticket that it has promised to another.
///
/// # Errors
/// If it does.
pub(crate) fn supports_whom_it_promised(
    support: &Support,
    ticket: &TicketName,
    register: &Register,
) -> Result<(), Broken> {
    let holder = register.accepted().and_then(|a| a.value.ownership()).and_then(Ownership::held);
    let wrong = support.all_of(ticket).any(|(site, ballot)| {
        !register.promised().is_of(site)
            || register.accepted().is_none_or(|a| a.ballot != ballot || a.adopted)
            || holder.is_none_or(|t| t.site != site)
    });
    if wrong {
        let what = alloc::format!("{ticket} is supported against {register:?}");
        return Err(Broken { number: "I6", what });
    }
    Ok(())
}

/// I6, asserted at every change of an ownership register, in release too.
pub(crate) fn assert_no_double_support(support: &Support, ticket: &TicketName, register: &Register) {
    if let Err(broken) = supports_whom_it_promised(support, ticket, register) {
        panic!("{broken}");
    }
}
