//! Committing a configuration: the version in force is archived, and then replaced if it is still the same.

use alloc::sync::Arc;

use sitegate_mutant::planted;

use super::Commands;
use crate::author::Author;
use crate::command::{Command, CommandRefusal, Done, Reply};
use crate::key::Key;
use crate::member::context::Context;
use crate::member::round::{Aim, Found};
use crate::revision::{Draft, Revision};

impl Commands {
    /// The register that a command with `draft` writes first.
    pub(super) fn first_register(cx: &Context, draft: &Draft) -> Result<Key, CommandRefusal> {
        if draft.text.len() > Revision::TEXT_BYTES_MAX {
            return Err(CommandRefusal::Full(Revision::TEXT_BYTES_MAX));
        }
        match cx.revision() {
            _ if draft.replaces == 0 => Ok(Revision::CURRENT),
            Some(current) if current.version == draft.replaces => Ok(current.archive()),
            Some(current) if current.version > draft.replaces => Ok(Revision::CURRENT),
            _ => Err(CommandRefusal::Busy),
        }
    }

    /// The answer to a command with `draft`, whose round about the version in force has just ended.
    pub(super) fn reply_to_draft(cx: &Context, draft: &Draft) -> Reply {
        let ours = cx
            .revision()
            .filter(|current| current.version == draft.replaces + 1 && current.text == draft.text);
        ours.map_or(Reply::Refused(CommandRefusal::Overruled), |current| {
            Reply::Done(Done::Configured(current.version))
        })
    }

    /// The version that a round with this aim proposes for `key`.
    pub(in crate::member) fn revision(
        &mut self,
        cx: &mut Context,
        key: &Key,
        aim: Aim,
        found: &Found,
    ) -> Option<Arc<Revision>> {
        let found = found.accepted.as_ref().and_then(|accepted| accepted.value.revision()).cloned();
        let Aim::Command(id) = aim else { return found };
        let pending = self.pending.get(&id)?;
        let Command::Configure(draft) = &pending.command else { return None };
        let next = if *key != Revision::CURRENT {
            found.into_iter().chain(pending.replaced.clone()).max_by_key(|revision| revision.version)
        } else if found.as_ref().map_or(0, |found| found.version) == draft.replaces
            || planted!(ApplyOverwrites)
        {
            Some(Arc::new(Revision {
                version: draft.replaces + 1,
                text: draft.text.clone(),
                author: Author { who: Author::shorten(&pending.caller.who), via: Some(cx.me()) },
                reason: Author::shorten(&pending.caller.reason),
                at: draft.at,
            }))
        } else {
            // Choosing the other version makes sure that an earlier proposal of this command is never chosen.
            found
        };
        if next.is_none() {
            self.answer(cx, id, Reply::Refused(CommandRefusal::Overruled));
        }
        next
    }
}
