//! The requests of `sitegate postgres` to this agent, and the replies. Both are attributes, so the command
//! works from any member.

use std::cell::RefCell;
use std::time::Duration;

use sitegate_api::postgres::{REPLY, REQUEST, Request, outcome};
use sitegate_protocol::UNREADY;
use sitegate_replica::marks::Marks;
use sitegate_replica::store::{REPLY_BYTES_MAX, fitted, value};
use tokio::time::sleep;
use tracing::{debug, info};

use crate::error::Result;
use crate::server::Server;
use crate::state::Flag;

const LOOK_EVERY: Duration = Duration::from_millis(500);

pub(super) struct Requests<'a> {
    server: &'a Server,
    marks: &'a Marks,
    /// The request that has no reply yet.
    open: RefCell<Option<String>>,
    /// The last reply, which may not be stored yet.
    reply: RefCell<Option<String>>,
}

impl<'a> Requests<'a> {
    pub(super) fn new(server: &'a Server, marks: &'a Marks) -> Self {
        Self { server, marks, open: RefCell::default(), reply: RefCell::default() }
    }

    /// The request to deal with.
    pub(super) fn open(&self) -> Option<String> {
        self.open
            .borrow()
            .clone()
            .filter(|request| outcome(request, self.reply.borrow().as_deref()).is_none())
    }

    pub(super) fn reply(&self, request: &str, result: Result<()>) {
        let reply = result.map_or_else(|error| format!("{request}: {error}"), |()| request.to_owned());
        info!("dealt with the request {reply}");
        self.reply.replace(Some(fitted(&reply, REPLY_BYTES_MAX)));
    }

    pub(super) async fn run(&self) {
        loop {
            if let Err(error) = self.exchange().await {
                debug!("cannot look for requests: {error}");
            }
            sleep(LOOK_EVERY).await;
        }
    }

    async fn exchange(&self) -> Result<()> {
        let view = self.marks.view().await?;
        let site = &self.server.instance.pair.site;
        // The hooks, and the agent after a reboot, must know this without the member.
        let is_maintained = value(&view.ticket, site, REQUEST).map(Request::of) == Some(Request::Maintenance);
        self.server.state.set(Flag::Maintenance, is_maintained)?;
        let open = view.unanswered(site);
        self.open.replace(open.map(str::to_owned));
        let reply = self.reply.borrow().clone();
        match open {
            Some(request) if outcome(request, reply.as_deref()).is_some() => {
                // The next command may be a move. The reporter sets the attribute again if it has another
                // reason.
                if Request::of(request) == Request::Resume && value(&view.ticket, site, UNREADY).is_some() {
                    self.marks.report(UNREADY, None).await?;
                }
                Ok(self.marks.report(REPLY, reply).await?)
            }
            _ => Ok(()),
        }
    }
}
