//! Prepares the attempts that back ends carry out.

use std::sync::Arc;
use std::time::Duration;

use sitegate_backend::config::Resource;
use sitegate_backend::program::{Environment, Role, Runner};
use sitegate_backend::{Attempt, BackendError, Presence, Verb, leases};
use sitegate_fence_client::wire::{Name, Reason, Token};
use tokio::sync::oneshot;

use crate::programs::limit_from;

/// The data that all attempts share.
#[derive(Clone, Debug)]
pub(crate) struct Launcher {
    pub(crate) programs: Arc<dyn Runner>,
    pub(crate) site: Option<Name>,
}

impl Launcher {
    /// An attempt under token 0, whose reason is `verb` and whose deadline is `within` from now. Sending or
    /// dropping the sender cancels it.
    pub(crate) fn attempt(
        &self,
        verb: Verb,
        resource: Name,
        run: u64,
        role: Role,
        within: Duration,
    ) -> (Attempt, oneshot::Sender<()>) {
        let reason = Reason::new(verb.name()).expect("a word is a reason");
        let environment = Environment {
            site: self.site.clone(),
            reason,
            deadline: limit_from(leases::now(), within),
            predecessor: None,
        };
        let (sender, cancel) = oneshot::channel();
        let attempt = Attempt {
            resource,
            token: Token(0),
            run,
            role,
            user: None,
            more_follow: false,
            within,
            environment,
            is_armed: false,
            host_is_armed: false,
            programs: Arc::clone(&self.programs),
            cancel,
        };
        (attempt, sender)
    }

    /// A run of the `status` hook, if `resource` has one, limited to `within_max`. Nothing runs until the
    /// future is polled.
    pub(crate) fn status(
        &self,
        name: &Name,
        resource: &Resource,
        (run, role): (u64, Role),
        within_max: Duration,
    ) -> Option<impl Future<Output = Result<Presence, BackendError>> + Send + use<>> {
        let hook = resource.status.as_ref()?;
        let driver = hook.with_levels(resource.plan.drivers());
        let (attempt, cancel) =
            self.attempt(Verb::Status, name.clone(), run, role, hook.within.min(within_max));
        Some(async move {
            let _never_cancelled = cancel;
            driver.status(attempt).await
        })
    }
}
