//! What clients ask for.

use alloc::format;

use sitegate_deadman::State;
use sitegate_types::{Deadline, Extension, Incarnation, Name, Now, Reason, Receipt, Refusal, Token, Whose};

use super::FencePump;
use super::action::{Extended, FenceAction, FenceReply, no_receipt};
use super::asker::Asker;
use super::waiting::{Awaited, WAITING_MAX};

impl<A: Asker> FencePump<A> {
    /// Arms a resource, or sets its deadline again.
    pub fn arm(
        &mut self,
        now: Now,
        asker: A,
        resource: Name,
        token: Token,
        deadline: Deadline,
        incarnation: Incarnation,
    ) {
        let result = match &self.store_failed {
            Some(cause) => Err(Refusal::StoreFailed { cause: cause.clone() }),
            None if !self.waiting.has_room(asker.client()) => return self.turn_away(asker),
            None => self.deadman.arm(now, &resource, token, deadline, incarnation),
        };
        self.wait(asker, resource, Awaited::Arm, token, result);
    }

    /// What is being armed has no `start`: it counts as started once it is armed.
    pub fn skip_start(&mut self, resource: &Name) {
        self.deadman.skip_start(resource);
    }

    /// Sets deadlines of armed resources.
    pub fn extend(&mut self, now: Now, asker: A, incarnation: Incarnation, set: &[Extension]) {
        if !self.waiting.has_room(asker.client()) {
            return self.turn_away(asker);
        }
        let mut extended = Extended::default();
        for Extension { deadline, whose } in set {
            match whose {
                Whose::Each(resources) => {
                    let refused = resources.iter().filter_map(|(name, token)| {
                        let refusal = self.deadman.extend(now, name, *token, *deadline, incarnation).err()?;
                        Some((name.clone(), *token, refusal))
                    });
                    extended.refused.extend(refused);
                }
                Whose::Together(resources) => {
                    let (id, refused) = self.deadman.extend_together(now, resources, *deadline, incarnation);
                    extended.cohorts.push(id);
                    extended.refused.extend(refused);
                }
                Whose::Cohort(id) => {
                    if self.deadman.extend_cohort(now, *id, *deadline, incarnation).is_err() {
                        extended.unknown.push(*id);
                    }
                }
            }
        }
        self.waiting.count(asker.client());
        self.unsaid.push((asker, FenceReply::Extended(extended)));
    }

    /// Runs `start`.
    pub fn start(&mut self, now: Now, asker: A, resource: Name, token: Token) {
        if !self.waiting.has_room(asker.client()) {
            return self.turn_away(asker);
        }
        let result = self.deadman.start(now, &resource, token);
        self.wait(asker, resource, Awaited::Start, token, result);
    }

    /// Runs `stop`.
    pub fn stop(&mut self, now: Now, asker: A, resource: Name, token: Token) {
        if !self.waiting.has_room(asker.client()) {
            return self.turn_away(asker);
        }
        let result = self.deadman.stop(now, &resource, token);
        self.wait(asker, resource, Awaited::Stop, token, result);
    }

    /// Fences everything of a resource with a token up to this one.
    pub fn fence(&mut self, now: Now, asker: A, resource: Name, token: Token, reason: Reason) {
        if !self.waiting.has_room(asker.client()) {
            return self.turn_away(asker);
        }
        let result = self.deadman.fence(now, &resource, token, reason);
        let receipted = self.deadman.view(&resource).is_some_and(|view| {
            let covers =
                |receipt: &Receipt| token <= receipt.token && !is_fencing(&view.state, receipt.token);
            view.receipt.is_some_and(covers)
        });
        match (&self.store_failed, result) {
            (Some(why), Ok(())) if !receipted => {
                let answer = no_receipt(why);
                self.actions.push_back(FenceAction::Reply(asker, answer));
            }
            (_, result) => self.wait(asker, resource, Awaited::Fence, token, result),
        }
    }

    /// Lets a request wait for its notice, unless it was refused.
    fn wait(
        &mut self,
        asker: A,
        resource: Name,
        awaited: Awaited,
        token: Token,
        result: Result<(), Refusal>,
    ) {
        match result {
            Ok(()) => self.waiting.add(asker, resource, awaited, token),
            Err(refusal) => self.actions.push_back(FenceAction::Reply(asker, FenceReply::Refused(refusal))),
        }
    }

    fn turn_away(&mut self, asker: A) {
        let why =
            format!("{WAITING_MAX} requests of this client are waiting for an answer: read the answers");
        self.actions.push_back(FenceAction::Reply(asker, FenceReply::Failed(why)));
    }
}

/// Whether this very token is being fenced: what ran once more has no receipt for now.
fn is_fencing(state: &State, token: Token) -> bool {
    matches!(state, State::Fencing { token: fencing, .. } if *fencing == token)
}
