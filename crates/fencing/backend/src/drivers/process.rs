//! The keys of the back end `process`, which `sitegate_fence::backends::process` implements.

use std::time::Duration;

use super::command::user;
use crate::{Descriptor, HookSyntax, Keys, Reach, Reported, Settings, Verb};

/// A shell command that runs in the foreground.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Process {
    /// The command; only `start` has one.
    pub command: String,
    /// The user that it runs as, unless that is the daemon's own.
    pub user: Option<String>,
}

impl Settings for Process {
    const DESCRIPTOR: Descriptor = Descriptor {
        hook: Some(HookSyntax { key: "process", example: "\"COMMAND\"" }),
        hook_keys: &["user"],
        public_keys: "user",
        reach: Reach::Contained,
        has_facts: true,
        ..Descriptor::new("process", &[])
    };

    fn level(_keys: &mut Keys<'_>, within: Option<Duration>) -> Result<(Self, Duration), Reported> {
        Ok((Self::default(), within.unwrap_or(Duration::from_secs(1))))
    }

    fn hook(keys: &mut Keys<'_>) -> Result<Self, Reported> {
        let user = user(keys)?;
        if keys.verb() != Verb::Start {
            return keys.require_true("process").map(|()| Self::default());
        }
        let command = keys.require::<String>("process")?;
        if command.get_ref().trim().is_empty() || command.get_ref().contains('\0') {
            let hint = "write a shell command that runs in the foreground";
            return Err(keys.problem(
                command.span(),
                "the command is empty, or contains a NUL character",
                hint,
            ));
        }
        Ok(Self { command: command.into_inner(), user })
    }

    /// A fixed text, because the command may hold passwords.
    fn subject(&self) -> String {
        "the command".to_owned()
    }

    fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    fn programs_at_once(&self) -> usize {
        usize::from(!self.command.is_empty())
    }
}
