//! The state that all parts of one process share.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use sitegate_api::Problem;
use sitegate_config::{Configuration, HostCheck};
use sitegate_protocol::{Order, Settings, TicketName, Token};
use tokio::sync::{mpsc, oneshot, watch};

use crate::events::Events;
use crate::peers::complaints::Complaints;
use crate::peers::suspicion::Suspicion;
use crate::reload::following::Following;
use crate::site::facts::{SiteFacts, SiteNodes};
use crate::state::live::Live;
use crate::state::metrics::Metrics;
use crate::state::settings::{Names, settings};
use crate::tls::{LiveTls, MemberTls, NodeCertificates};

/// The state that all parts of one process share.
#[derive(Debug)]
pub struct Shared {
    /// The members' names and roles.
    pub names: Names,
    /// The configuration in force: the files as of the last reload, overridden by what the quorum has
    /// committed.
    pub configuration: Live<Configuration>,
    /// The committed changes that `configuration` does not reflect yet.
    pub following: Following,
    /// Ends the loop at once, also while a commit hangs and its queues are full.
    pub(crate) stand_down: tokio::sync::Notify,
    /// This host's configuration files. Set by a daemon as it starts.
    pub(crate) files: OnceLock<HostFiles>,
    /// The settings that the protocol has.
    pub settings: Live<Settings>,
    /// Certificates, as of the last reload.
    pub tls: LiveTls,
    /// The certificates of this site's nodes.
    pub(crate) node_certificates: NodeCertificates,
    /// Why this daemon has refused its last reload, if it has.
    pub(crate) reload_refusal: Live<Option<String>>,
    /// Why the fence daemon has refused its last reload, with the count of its lost connections at that time.
    /// A restart ends it.
    pub fence_reload_refusal: Live<Option<(u64, String)>>,
    /// The metrics.
    pub metrics: Metrics,
    /// Limits log lines about refused connections to one a minute per address.
    pub complaints: Complaints,
    /// Detects that this machine was put back in time.
    pub suspicion: Suspicion,
    /// The id of this boot.
    pub boot: u128,
    /// For each ticket, the output and the time of its last failed `before-acquire` check.
    failed_checks: Mutex<BTreeMap<TicketName, (String, Instant)>>,
    /// The token and the error of each ticket whose last start at this site failed.
    failed_starts: Mutex<BTreeMap<TicketName, (Token, String)>>,
    /// The token of each start that the protocol does not track: that of a manual ticket, or one that waits for a health
    /// check.
    open_starts: Mutex<BTreeMap<TicketName, Token>>,
    /// How long the services took to serve, until that is stored.
    pub measured_starts: tokio::sync::watch::Sender<BTreeMap<TicketName, std::time::Duration>>,
    /// Runs `before-acquire` checks for dry runs. Set by a site as it starts.
    pub trial_checks: OnceLock<mpsc::Sender<TrialCheck>>,
    /// Lets replicas catch up before a move. Set by a site as it starts.
    pub catch_ups: OnceLock<mpsc::Sender<Preparation>>,
    /// Compares this site with the holder before a move. Set by a site as it starts.
    pub comparisons: OnceLock<mpsc::Sender<ComparisonRequest>>,
    /// The site's nodes. Set by a site as it starts.
    pub nodes: OnceLock<Arc<dyn SiteNodes>>,
    /// Held during a reload, and while the fence daemon takes longer plans on the strength of the current
    /// configuration.
    pub reloading: tokio::sync::Mutex<()>,
    /// The current problems; `None` until they have been assessed after the start.
    pub problems: watch::Sender<Option<Arc<[Problem]>>>,
    /// The current outlook. Set by a daemon as it starts.
    pub(crate) outlook: OnceLock<watch::Receiver<Option<Arc<sitegate_assess::Outlook>>>>,
    /// The live events.
    pub events: Events,
    /// Why notifications cannot be delivered, if they cannot.
    pub notify_failure: Live<Option<String>>,
    /// The addresses in `health-listen` that cannot be bound, each with the reason.
    pub health_listen_failures: Live<BTreeMap<SocketAddr, String>>,
    site: Live<SiteFacts>,
}

/// A request to run a ticket's `before-acquire` check without acquiring the ticket. The reply is the error if
/// the check fails.
pub type TrialCheck = (TicketName, oneshot::Sender<Option<String>>);

/// The tickets to compare, and where the result goes.
pub type ComparisonRequest = (Vec<TicketName>, oneshot::Sender<Vec<sitegate_api::SiteDifference>>);

/// A request to let a replica catch up before a move is recorded.
#[derive(Debug)]
pub struct Preparation {
    /// The replica's ticket.
    pub ticket: TicketName,
    /// The time that the command has left.
    pub within: Duration,
    /// The command's id.
    pub request: Option<u64>,
    /// Gets the result.
    pub reply: oneshot::Sender<sitegate_sans_io::site::CatchUp>,
}

/// Where this host's configuration lies, and how its daemon checks it.
#[derive(Clone, Debug)]
pub(crate) struct HostFiles {
    pub(crate) directory: PathBuf,
    pub(crate) check: HostCheck,
}

impl Shared {
    /// The state at the start of a process, in the boot with the id `boot`.
    #[must_use]
    pub fn new(configuration: Configuration, tls: MemberTls, boot: u128) -> Self {
        Self {
            names: Names::of(&configuration),
            settings: Live::new(settings(&configuration, None)),
            suspicion: Suspicion::new(configuration.formation.rtt_max),
            following: Following::new(configuration.version()),
            configuration: Live::new(configuration),
            stand_down: tokio::sync::Notify::new(),
            files: OnceLock::new(),
            tls: LiveTls::new(tls),
            node_certificates: NodeCertificates::default(),
            reload_refusal: Live::new(None),
            fence_reload_refusal: Live::new(None),
            metrics: Metrics::default(),
            complaints: Complaints::default(),
            boot,
            failed_checks: Mutex::default(),
            failed_starts: Mutex::default(),
            open_starts: Mutex::default(),
            measured_starts: tokio::sync::watch::Sender::default(),
            trial_checks: OnceLock::new(),
            catch_ups: OnceLock::new(),
            comparisons: OnceLock::new(),
            outlook: OnceLock::new(),
            nodes: OnceLock::new(),
            reloading: tokio::sync::Mutex::default(),
            problems: watch::Sender::default(),
            events: Events::default(),
            notify_failure: Live::new(None),
            health_listen_failures: Live::new(BTreeMap::new()),
            site: Live::new(SiteFacts::default()),
        }
    }

    /// The site's facts about itself.
    #[must_use]
    pub fn site(&self) -> Arc<SiteFacts> {
        self.site.get()
    }

    /// Replaces the site's facts.
    pub fn set_site(&self, facts: SiteFacts) {
        self.site.swap(facts);
    }

    /// Records the result of the `before-acquire` check of `ticket`; `failed` is its error.
    pub fn checked(&self, ticket: &TicketName, failed: Option<String>) {
        let Ok(mut printed) = self.failed_checks.lock() else { return };
        match failed {
            Some(why) => drop(printed.insert(ticket.clone(), (why, Instant::now()))),
            None => drop(printed.remove(ticket)),
        }
    }

    /// The output of the ticket's last failed `before-acquire` check.
    #[must_use]
    pub fn failed_check(&self, ticket: &TicketName) -> Option<String> {
        self.failed_checks.lock().ok()?.get(ticket).map(|(why, _)| why.clone())
    }

    /// The tickets whose check has failed within `age`, and has not passed since.
    pub(crate) fn failed_checks(&self, age: Duration) -> BTreeSet<TicketName> {
        let Ok(failed) = self.failed_checks.lock() else { return BTreeSet::new() };
        let now = Instant::now();
        failed
            .iter()
            .filter(|(_, (_, at))| now.duration_since(*at) <= age)
            .map(|(ticket, _)| ticket.clone())
            .collect()
    }

    /// Records an order to the fence daemon. Call it before the command that caused the order is answered.
    pub fn ordered(&self, order: &Order) {
        let has_check = |ticket| {
            let configuration = self.configuration.get();
            configuration.local.tickets.get(ticket).is_some_and(|it| it.service_check().is_some())
        };
        if let Order::Start(ticket, token) = order
            && (self.settings.get().is_manual(ticket) || has_check(ticket))
        {
            self.set_open_start(ticket, Some(*token));
        }
    }

    /// Shows `ticket` as starting under a token, or no longer.
    pub fn set_open_start(&self, ticket: &TicketName, token: Option<Token>) {
        let Ok(mut starts) = self.open_starts.lock() else { return };
        match token {
            Some(token) => starts.insert(ticket.clone(), token),
            None => starts.remove(ticket),
        };
    }

    /// The token under which `ticket` is starting at this site, if the protocol does not track that start.
    #[must_use]
    pub fn open_start(&self, ticket: &TicketName) -> Option<Token> {
        self.open_starts.lock().ok()?.get(ticket).copied()
    }

    /// The tickets that have an [open start](Self::open_start).
    pub(crate) fn open_starts(&self) -> BTreeSet<TicketName> {
        self.open_starts.lock().map(|starts| starts.keys().cloned().collect()).unwrap_or_default()
    }

    /// Records the result of the `start` hook of `ticket`, or of the wait for its check; `failed` is the error.
    pub fn started(&self, ticket: &TicketName, token: Token, failed: Option<&str>) {
        let Ok(mut failures) = self.failed_starts.lock() else { return };
        match failed {
            Some(why) => drop(failures.insert(ticket.clone(), (token, why.to_owned()))),
            None => drop(failures.remove(ticket)),
        }
        if failed.is_some() {
            self.set_open_start(ticket, None);
        }
    }

    /// The token and the error of the last start of `ticket` at this site, if that start failed.
    #[must_use]
    pub fn failed_start(&self, ticket: &TicketName) -> Option<(Token, String)> {
        self.failed_starts.lock().ok()?.get(ticket).cloned()
    }

    /// Derives the settings again from the configuration and the site's plans. Returns whether they have
    /// changed. The caller must then pass them to the protocol.
    pub fn renew_settings(&self) -> bool {
        let renewed = settings(&self.configuration.get(), self.site().runnable.as_ref());
        let changed = *self.settings.get() != renewed;
        if changed {
            self.settings.swap(renewed);
        }
        changed
    }
}
