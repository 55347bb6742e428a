//! The back end `announce`: a program that sends clients to this site, such as a call to a provider's API.

use std::path::PathBuf;
use std::time::Duration;

use sitegate_fence_client::status::Found;

use crate::backend::unsupported;
use crate::drivers::command::{checked, user};
use crate::{
    Attempt, Backend, BoxFuture, Descriptor, HookSyntax, Keys, Machine, Outcome, Reach, Reported, Settings,
    Verb, found,
};

/// A `start` hook that is repeated while the resource runs, and whose failure stops nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Announce {
    /// Absolute path and arguments; at least the path.
    command: Vec<String>,
    user: Option<String>,
}

impl Settings for Announce {
    const DESCRIPTOR: Descriptor = Descriptor {
        hook: Some(HookSyntax { key: "announce", example: "[\"/path\", …]" }),
        hook_keys: &["user"],
        public_keys: "user",
        reach: Reach::Announcement,
        ..Descriptor::new("announce", &[])
    };

    fn level(keys: &mut Keys<'_>, _within: Option<Duration>) -> Result<(Self, Duration), Reported> {
        Err(keys.refuse("an announcement cannot fence", "write it as a `start` hook: { announce = […], … }"))
    }

    fn hook(keys: &mut Keys<'_>) -> Result<Self, Reported> {
        if keys.verb() != Verb::Start {
            let hint = "remove it: an announcement stands until the next holder replaces it";
            return Err(keys.refuse(format!("`announce` has no `{}` hook", keys.verb()), hint));
        }
        let user = user(keys);
        Ok(Self { command: checked(keys.require("announce")?, keys)?, user: user? })
    }

    /// Only the program, because arguments may hold passwords.
    fn subject(&self) -> String {
        self.command[0].clone()
    }

    fn programs(&self) -> Vec<PathBuf> {
        vec![PathBuf::from(&self.command[0])]
    }

    fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    fn programs_at_once(&self) -> usize {
        1
    }
}

/// Runs the program.
#[derive(Debug)]
pub struct AnnounceBackend;

impl Backend for AnnounceBackend {
    type Settings = Announce;

    fn start(&self, hook: &Announce, attempt: Attempt) -> Outcome<()> {
        let run =
            Attempt { user: hook.user.clone(), ..attempt }.succeed(hook.command.clone(), hook.subject());
        Box::pin(async { run.await.map(drop) })
    }

    fn fence(&self, _level: &Announce, _attempt: Attempt, _machine: &mut dyn Machine) -> Outcome<String> {
        unsupported::<Announce, _>(Verb::Fence)
    }

    fn test(&self, _level: &Announce, _attempt: Attempt) -> BoxFuture<Found> {
        Box::pin(async { found(unsupported::<Announce, _>(Verb::Test).await) })
    }
}
