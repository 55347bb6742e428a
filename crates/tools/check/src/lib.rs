//! `sitegate check`: validates a configuration and works out its times, without asking any daemon.
//!
//! A file that cannot be loaded gives a [`ConfigError`] with all its faults. Otherwise a [`Checked`] has, for every
//! ticket, the inequalities of `docs/dev/protocol.md` and the longest failover. Settings that break a guarantee are in
//! [`Checked::problems`], and questionable ones in [`Checked::warnings`].

use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;
use std::time::Duration;

use sitegate_backend::Registry;
use sitegate_backend::config::Config as FenceConfig;
use sitegate_backend::drivers::nodes::Nodes;
use sitegate_backend::drivers::registry;
use sitegate_config::timing::{FencingBudget, RenewalBudget};
use sitegate_config::{
    Configuration, FENCED_FILE, FORMATION_FILE, Formation, FormationDigest, Local, MEMBER_FILE, Role,
    Takeover, Terms, WithoutQuorum,
};
use sitegate_fence_client::wire::Name;
use sitegate_host::diagnostic::{ConfigError, Source};
use sitegate_host::program::programs;
use sitegate_host::spawn::{SpawnError, check_kernel, inspect};
use sitegate_member::reload::member_list;
use sitegate_member::state::settings::failover_max;
use sitegate_member::tls::{MemberTls, Standing};

mod checked;
mod files;
mod node_tickets;
mod objectives;
mod pairs;
mod render;
mod selinux;

use checked::millis;
pub use checked::{Checked, CheckedFencing, CheckedRenewal, CheckedTicket, Topic};
use files::{Files, read_if_there};

/// Checks the files in a directory: formation.toml, and member.toml and fenced.toml if they exist. `path` may
/// also be one of the files, or a draft of one. The error lists the faults of all of them.
pub fn check(path: &Path) -> Result<Checked, ConfigError> {
    Files::load(path, &registry()).map(|files| check_files(&files))
}

fn check_files(Files { formation, local, committed, outdated, fence }: &Files) -> Checked {
    let mut checked = Host::new(formation, local.as_ref(), fence.as_ref().map(|(fence, _)| fence)).check();
    if let Some(Err(error)) =
        local.as_ref().map(|local| member_list::check(&local.state_dir, formation, committed))
    {
        checked.problems.push(format!("{error}; {}", member_list::ADVICE));
    }
    checked.warnings.extend(outdated.map(|outdated| outdated.to_string()));
    checked
}

/// Like [`check`], for files that are not written yet.
pub fn check_sources(
    formation: &Source,
    member: Option<&Source>,
    fenced: Option<&Source>,
) -> Result<Checked, ConfigError> {
    let formation = Formation::parse_candidate(formation)?;
    let local = member.map(|file| Local::parse_beside(file, Some(&formation), fenced)).transpose()?;
    let fence = fenced.map(parse_fenced).transpose()?;
    // The files may be for another host, and a workstation need not have every package.
    Ok(Host::new(&formation, local.as_ref(), fence.as_ref()).check().without(Topic::MissingPackage))
}

/// Like [`check`], for the configuration that a daemon has loaded. Without `looks_at_host` the warnings are
/// incomplete, but no program or user is looked up, which may hang.
pub fn check_loaded(
    directory: &Path,
    configuration: &Configuration,
    looks_at_host: bool,
) -> Result<Checked, ConfigError> {
    let Configuration { formation, local, .. } = configuration;
    let fence = read_if_there(&directory.join(FENCED_FILE))?;
    let fence = fence.as_ref().map(parse_fenced).transpose()?;
    let host = Host::new(formation, Some(local), fence.as_ref());
    let mut checked = host.judge();
    if looks_at_host {
        host.add_program_warnings(&mut checked);
        // The daemon has loaded its certificates, and refuses wrong ones itself.
        let problems = std::mem::take(&mut checked.problems);
        host.check_certificates(&mut checked);
        checked.problems = problems;
    }
    checked.problems.extend(fence.and_then(|fence| other_socket(local, &fence)));
    node_tickets::check_corosync(formation, &mut checked);
    Ok(checked)
}

fn parse_fenced(source: &Source) -> Result<FenceConfig, ConfigError> {
    sitegate_backend::config::parse(source, &registry())
}

/// [`check`] on the host itself, where `backends` query the services that they drive. Waits a few seconds at
/// most for their answers.
///
/// `workloads` adds its findings about the gated services, but only on the host that the files are installed
/// on.
pub fn check_on_host(
    path: &Path,
    backends: &Registry,
    workloads: impl FnOnce(&FenceConfig, &mut Checked),
) -> Result<Checked, ConfigError> {
    let files = Files::load(path, backends)?;
    let mut checked = check_files(&files);
    if let Some(local) = files.local.as_ref().filter(|local| is_installed(local)) {
        checked.warnings.extend(selinux::warnings(
            Path::new("/"),
            local,
            files.fence.as_ref().map(|it| &it.0),
        ));
    }
    let Some((fence, source)) = &files.fence else { return Ok(checked) };
    checked.problems.extend(check_kernel().err().map(|error| error.to_string()));
    if let Some(local) = files.local.as_ref().filter(|local| is_installed(local)) {
        if files.formation.members.iter().any(|it| it.name == local.name && it.role == Role::Site) {
            checked.problems.extend(other_socket(local, fence));
        }
        // These are the errors for which `sitegate-fenced --check` and a reload refuse the file.
        let unusable: BTreeSet<String> = unusable_programs(fence).map(|(text, _)| text).collect();
        checked.warnings.retain(|warning| !unusable.contains(warning));
        checked.problems.extend(unusable);
        checked.problems.extend(fence.findings(source.file()).errors.iter().map(render::in_one_line));
        node_tickets::check_corosync(&files.formation, &mut checked);
        workloads(fence, &mut checked);
    }
    checked.warnings.extend(fence.warnings(source.file()));
    Ok(checked)
}

/// Whether this is the host that the files are for, and the caller has the daemon's rights. Elsewhere,
/// missing programs and certificates mean nothing.
fn is_installed(Local { tls, .. }: &Local) -> bool {
    [&tls.ca, &tls.cert, &tls.key].into_iter().all(|file| File::open(file).is_ok())
}

/// The problem if `sitegated` would look for the fence daemon where that does not listen.
fn other_socket(local: &Local, fence: &FenceConfig) -> Option<String> {
    // The daemons may never have run, so that only the beginning of a path exists.
    let resolved = |path: &Path| {
        let path = std::path::absolute(path).ok()?;
        path.ancestors().find_map(|it| Some(it.canonicalize().ok()?.join(path.strip_prefix(it).ok()?)))
    };
    (resolved(&local.fence_socket) != resolved(&fence.socket)).then(|| {
        format!(
            "sitegate-fenced would listen at {}, but sitegated would look for it at {}: set `fence-socket` in {MEMBER_FILE}",
            fence.socket.display(),
            local.fence_socket.display()
        )
    })
}

fn unusable_programs(fence: &FenceConfig) -> impl Iterator<Item = (String, SpawnError)> {
    fence.unusable_programs().into_iter().map(|(name, error)| (format!("resource {name}: {error}"), error))
}

/// The loaded configuration of one host.
struct Host<'a> {
    formation: &'a Formation,
    local: Option<&'a Local>,
    fence: Option<&'a FenceConfig>,
    /// The longest that fencing all resources at once takes.
    all_within: Duration,
}

impl<'a> Host<'a> {
    fn new(formation: &'a Formation, local: Option<&'a Local>, fence: Option<&'a FenceConfig>) -> Self {
        let all_within = fence.map(|fence| fence.all_fenced_within(None)).unwrap_or_default();
        Self { formation, local, fence, all_within }
    }

    fn check(&self) -> Checked {
        let mut checked = self.judge();
        self.add_program_warnings(&mut checked);
        self.check_certificates(&mut checked);
        checked
    }

    /// The results that follow from the files alone.
    fn judge(&self) -> Checked {
        let formation = self.formation;
        let mut checked = Checked {
            formation: formation.name.to_string(),
            digest: FormationDigest::of(formation).to_string(),
            members: formation.members.len(),
            majority: formation.majority(),
            me: self.local.map(|local| local.name.to_string()),
            heartbeat_ms: millis(formation.heartbeat),
            rtt_max_ms: millis(formation.rtt_max),
            max_clock_drift_ppm: formation.max_clock_drift.ppm(),
            recovery_wait_ms: millis(formation.recovery_wait),
            tickets: formation.tickets.iter().map(|(name, terms)| self.ticket(name, terms)).collect(),
            problems: Vec::new(),
            warnings: Vec::new(),
            voiding: Vec::new(),
            topics: Vec::new(),
        };
        self.check_shape(&mut checked);
        self.check_fencing(&mut checked);
        if let Some(fence) = self.fence {
            pairs::check(formation, self.local, fence, &mut checked);
        }
        node_tickets::check(formation, self.fence, &mut checked);
        checked.warnings.extend(objectives::warnings(formation, self.fence));
        checked
    }

    fn add_program_warnings(&self, checked: &mut Checked) {
        self.check_programs(checked);
        let group = self.local.and_then(|local| local.socket_group.as_ref());
        checked.warnings.extend(group.and_then(|group| group.id().err()).map(|error| error.to_string()));
    }

    fn ticket(&self, name: &Name, terms: &Terms) -> CheckedTicket {
        let formation = self.formation;
        let expire = terms.expire;
        let acquire_after = terms.acquire_after;
        let rtt_max = formation.rtt_max;
        let drift = formation.max_clock_drift;
        let renewal = RenewalBudget::new(expire, formation.heartbeat, rtt_max, drift);
        let failover = |still_sends, rank| millis(failover_max(formation, terms, still_sends, rank));
        let last = terms.order.len().saturating_sub(1);
        let timed = terms.takeover == Takeover::Timed;
        CheckedTicket {
            name: name.to_string(),
            expire_ms: millis(expire),
            acquire_after_ms: millis(acquire_after),
            takeover: terms.takeover.to_string(),
            order: terms.order.iter().map(ToString::to_string).collect(),
            with: terms.needs.with.as_ref().map(ToString::to_string),
            critical: terms.needs.with.as_ref().map(|_| terms.needs.is_critical),
            failover_after: self.fence.and_then(|fence| fence.resources.get(name)?.failover_after),
            start_within: self.fence.and_then(|fence| fence.resources.get(name)?.start_within()),
            renewal: CheckedRenewal {
                needed_ms: millis(renewal.needed),
                available_ms: millis(renewal.available),
                lost_heartbeats: renewal.survives.unwrap_or(0),
            },
            fencing: self.fencing(name, terms),
            lacks_plan: self.lacks_plan(name, terms),
            failover_ms: timed.then(|| failover(false, 0)),
            failover_last_ms: timed.then(|| failover(false, last)),
            deaf_failover_ms: timed.then(|| failover(true, last)),
        }
    }

    /// The fencing inequality if all tickets are lost at once; none without a plan for this ticket.
    fn fencing(&self, ticket: &Name, terms: &Terms) -> Option<CheckedFencing> {
        let fence = self.fence?;
        let plan = &fence.resources.get(ticket)?.plan;
        // Plans wait for each other only if there are more of them than `concurrency`.
        let is_queued = fence.resources.len() > fence.concurrency.get();
        let planned = if is_queued { self.all_within } else { plan.within(fence.kill_within) };
        // The watchdog is petted until the longest plan should be over, unless this one stops the petting
        // itself.
        let has_backstop = fence.watchdog.is_some() && !plan.ends_in_watchdog();
        let longest = if has_backstop { self.all_within } else { planned };
        let [planned, budget] = [planned, longest]
            .map(|within| FencingBudget::new(terms.acquire_after, within, self.formation.max_clock_drift));
        Some(CheckedFencing {
            plan_ms: millis(longest),
            needed_ms: millis(budget.needed),
            available_ms: millis(budget.available),
            acquire_after_min_ms: millis(budget.acquire_after_min),
            holds: budget.holds(),
            only_watchdog_is_late: planned.holds() && !budget.holds(),
        })
    }

    /// Checks `trust-silence`, which is safe only with a timed takeover, since that trusts a silent node
    /// anyway.
    fn check_silence(&self, checked: &mut Checked) {
        let resources = self.fence.into_iter().flat_map(|fence| &fence.resources);
        let is_timed = |terms: &Terms| {
            terms.takeover == Takeover::Timed
                && terms.manual.is_none()
                && terms.without_quorum == WithoutQuorum::Stop
        };
        let wrong = resources.filter(|(name, resource)| {
            Nodes::is_silence_trusted(resource.plan.drivers())
                && self.formation.tickets.get(*name).is_some_and(|it| !is_timed(it))
        });
        for (name, _) in wrong {
            checked.void(
                name,
                &format!(
                    "its takeover needs proof, so remove `trust-silence` from its plan in {FENCED_FILE}"
                ),
            );
        }
    }

    fn lacks_plan(&self, ticket: &Name, terms: &Terms) -> bool {
        let is_excluded = self.local.is_some_and(|local| terms.never.contains(&local.name));
        !is_excluded && self.fence.is_some_and(|fence| !fence.resources.contains_key(ticket))
    }

    /// Checks that fencing ends in time, that every ticket has a plan, and that every plan has a ticket.
    fn check_fencing(&self, checked: &mut Checked) {
        for ticket in checked.tickets.iter().filter(|ticket| ticket.takeover == "timed") {
            if let Some(fencing) = ticket.fencing.as_ref().filter(|fencing| !fencing.holds) {
                checked.problems.push(render::fence_too_long(ticket, fencing));
            }
        }
        let Some(fence) = &self.fence else {
            if self.my_role() == Some(Role::Site) {
                checked.warnings.push(format!(
                    "no {FENCED_FILE} found: cannot check that acquire-after leaves this site enough time to fence"
                ));
            }
            return;
        };
        if self.my_role() == Some(Role::Arbitrator) {
            checked.warnings.push(format!("{FENCED_FILE} has no effect on an arbitrator"));
            return;
        }
        for ticket in checked.tickets.iter().filter(|ticket| ticket.lacks_plan) {
            let name = &ticket.name;
            if Name::new(name).is_ok_and(|name| fence.withheld.contains(&name)) {
                let warning = format!(
                    "ticket {name}: its plan is withheld, so this site cannot acquire it; run `sitegate ticket adopt {name}` after a hand-back, or repeat the set-up command if it was interrupted"
                );
                checked.topics.push((Topic::Withheld, warning.clone()));
                checked.warnings.push(warning);
                continue;
            }
            let problem = format!(
                "ticket {name}: {FENCED_FILE} has no [resource.{name}], so this site cannot fence the ticket and will never acquire it"
            );
            checked.topics.push((Topic::LacksPlan, problem.clone()));
            checked.problems.push(problem);
        }
        self.check_silence(checked);
        for name in fence.resources.keys() {
            if !self.formation.tickets.contains_key(name) {
                let warning =
                    format!("[resource.{name}] in {FENCED_FILE} matches no ticket of the formation");
                checked.warn_about(Topic::UnusedResource, warning);
            }
        }
    }

    fn my_role(&self) -> Option<Role> {
        let local = self.local?;
        self.formation.member(&local.name).map(|me| me.role)
    }

    fn check_shape(&self, checked: &mut Checked) {
        let formation = self.formation;
        let members = formation.members.len();
        let warnings = &mut checked.warnings;
        let is_cluster = self.fence.is_some_and(|fence| fence.roster.is_shared());
        if members == 1 {
            warnings.push(
                "the formation has a single member and cannot survive a failure; run `sitegate member add`"
                    .to_owned(),
            );
        } else if members == 2 {
            let warning = "with 2 members, quorum needs both: if either fails, the other loses its tickets; add an arbitrator";
            checked.topics.push((Topic::TwoMembers, warning.to_owned()));
            warnings.push(warning.to_owned());
        } else if members.is_multiple_of(2) && !is_cluster {
            let survives = members - formation.majority();
            warnings.push(format!(
                "{members} members survive the loss of {survives}, no more than {} members do; add a member to survive the loss of {}",
                members - 1,
                survives + 1
            ));
        }
        if formation.sites().count() == 1 {
            warnings.push("there is only one site, so no ticket can fail over".to_owned());
        }
        if formation.tickets.keys().any(|name| name.as_str() == "__defaults__") {
            warnings.push(
                "[ticket.__defaults__] is an ordinary ticket, unlike in booth; write [ticket-defaults] for defaults"
                    .to_owned(),
            );
        }
        if formation.tickets.is_empty() {
            warnings.push(format!("{FORMATION_FILE} has no [ticket.…], so there is nothing to grant"));
        }
    }

    /// Reports programs that could not run here. That matters only on the host that the files are for.
    fn check_programs(&self, checked: &mut Checked) {
        let mut unusable = Vec::new();
        let warnings = &mut checked.warnings;
        for (name, ticket) in self.local.iter().flat_map(|local| &local.tickets) {
            let checks = ticket.checks.iter().map(|check| &check.hook);
            // A hook that is also a repeated check counts once.
            let hooks: BTreeSet<&Vec<String>> = ticket
                .before_acquire
                .iter()
                .chain(&ticket.in_sync)
                .chain(checks)
                .map(|hook| &hook.command)
                .collect();
            for command in hooks {
                let path = Path::new(&command[0]);
                let found = programs(path);
                if found.is_empty() {
                    warnings
                        .push(format!("ticket {name}: {} contains no executable program", path.display()));
                }
                let errors = found.iter().filter_map(|program| inspect(program).err());
                unusable.extend(errors.map(|error| (format!("ticket {name}: {error}"), error)));
            }
        }
        warnings.extend(
            self.local.into_iter().flat_map(|local| sitegate_member::notify::warnings(&local.notify)),
        );
        warnings.extend(self.local.into_iter().flat_map(|local| local.attribute_writers.warnings()));
        for (warning, error) in unusable.into_iter().chain(self.fence.into_iter().flat_map(unusable_programs))
        {
            match error {
                SpawnError::Missing(path) if path.to_string_lossy().starts_with("/usr/sbin/sitegate-") => {
                    checked.warn_about(Topic::MissingPackage, warning);
                }
                _ => checked.warnings.push(warning),
            }
        }
    }

    /// Reports certificates that the daemon would refuse to start with. Missing ones are no problem: they may
    /// be on the host that the files are for, and only root may read its key.
    fn check_certificates(&self, checked: &mut Checked) {
        let Some(local) = &self.local else { return };
        let files = &local.tls;
        match MemberTls::load(files, self.formation, &local.name) {
            Err(error) => {
                let found = error.diagnostics().iter().map(render::in_one_line);
                let list = if is_installed(local) { &mut checked.problems } else { &mut checked.warnings };
                list.extend(found);
            }
            Ok(tls) => {
                let now = std::time::SystemTime::now();
                let reports = tls.credentials.reports().iter();
                let due = reports.filter(|report| report.validity.standing(now) != Standing::Valid);
                checked.warnings.extend(due.map(|report| {
                    format!(
                        "the certificate of {} has {} days left",
                        report.subject,
                        report.validity.days_left(now)
                    )
                }));
            }
        }
    }
}
