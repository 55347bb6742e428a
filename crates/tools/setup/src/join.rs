//! `sitegate join`: sets a member's host up from a bundle.
//!
//! Everything that can be refused is refused before the first file is written. Each later step runs only if
//! it is needed, so an interrupted `join` can be repeated.

use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use sitegate_api::Client;
use sitegate_config::{Configuration, FENCED_FILE};
use sitegate_fence::backends::registry;
use sitegate_host::errln;
use sitegate_member::daemon::init;

use crate::bundle::{Bundle, is_private};
use crate::drop_ins::DropIns;
use crate::risk::risks;
use crate::{drafts, systemctl, workload};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::print;

mod args;
mod edit;
pub(crate) mod error;
mod host;
mod install;
pub(crate) mod kill_is_enough;
pub(crate) mod running;
mod summary;
pub mod undo;
mod units;
mod wait;
pub(crate) mod write;

pub use args::JoinArgs;
use args::Step;
pub(crate) use edit::{EditMode, edit_site};
use error::REPEAT;
pub(crate) use error::failed;
use install::Installation;
use running::{only_added, refuse_unless_ready, refuse_without_curl, reload};
use summary::Summary;
pub(crate) use units::refresh_agents;
pub use units::stop_all as stop_daemons;
pub(crate) use write::Write;

/// Sets this host up, and prints the progress and the result.
///
/// # Errors
/// The bundle is damaged or does not belong here, the host is not ready, a daemon fails, or the member does
/// not vote in time.
pub async fn run(args: &JoinArgs) -> Result<(), Failure> {
    let bundle = Bundle::read(&args.bundle)?;
    let mut join = Join::prepare(args, &bundle).await?;
    args.reset.settle(join.report.reset_risks.clone())?;
    join.note_files(&bundle);
    if args.dry_run {
        return join.rehearse();
    }
    join.install().await?;
    join.report.started.iter().try_for_each(|unit| units::start(unit))?;
    join.finish().await
}

/// A join that has passed all checks.
struct Join<'a> {
    args: &'a JoinArgs,
    installation: Installation,
    drop_ins: DropIns,
    member: Client,
    last_step: Step,
    /// Whether daemons are running and must be reloaded. They may have refused the files of an earlier run.
    reloads: bool,
    /// The planned steps, and later the completed ones.
    report: Summary,
}

impl<'a> Join<'a> {
    /// Decides what to do, and changes nothing.
    async fn prepare(args: &'a JoinArgs, bundle: &Bundle) -> Result<Self, Failure> {
        if systemctl::suffix(&args.config).is_some() && !rustix::process::geteuid().is_root() {
            let text = format!("only root can set up {}", args.config.display());
            return Err(Failure::new(Exit::Forbidden, text).hint("run the command as root"));
        }
        let mut installation = Installation::plan(bundle, args)?;
        for unit in &args.kill_is_enough {
            installation.edit_fenced(|text| kill_is_enough::list(text, unit))?;
        }
        let withheld = if args.withhold { installation.withhold()? } else { None };
        let Installation { formation_file, member_file, fenced_file, formation, local, me, .. } =
            &installation;
        if !installation.is_installed && !args.any_host {
            host::check(formation, me).await?;
        }
        if installation.changes_configuration() {
            drafts::check(formation_file, member_file, fenced_file.as_ref())?;
        }
        let fenced = fenced_file
            .as_ref()
            .map(|file| sitegate_backend::config::parse(file, &registry()))
            .transpose()?;
        let mut last_step = args.last_step();
        if last_step >= Step::Start {
            refuse_without_curl(local)?;
        }
        let is_shared = fenced.as_ref().is_some_and(|fenced| fenced.roster.is_shared());
        if is_shared && !args.is_node() && last_step > Step::Install {
            errln!("note: this only installs the files; on a node of a cluster, add --first-node or --node");
            last_step = Step::Install;
        }
        let is_node = is_shared && args.is_node();
        let is_running =
            Client::unix(if is_node { &local.fence_socket } else { &local.socket }).is_listening().await;
        let member = if is_node {
            crate::own_site::client(local.socket.clone(), args.config.clone())
        } else {
            Client::unix(&local.socket)
        };
        let mut started = Vec::new();
        if last_step >= Step::Start {
            started = units::to_start(
                &args.config,
                units::daemons(me.role, is_node),
                &fenced.as_ref().map(workload::agents).unwrap_or_default(),
                is_running,
            )?;
            if let Some(fenced) = fenced.as_ref().filter(|_| !is_running) {
                refuse_unless_ready(&args.config, fenced, !installation.has_store())?;
            }
        }
        if let Some(fenced) = fenced.as_ref().filter(|_| is_running && installation.changes_configuration()) {
            refuse_unless_ready(&args.config, &only_added(fenced, &args.config), true)?;
        }
        let drop_ins = fenced.as_ref().map(|fenced| DropIns::of(&args.config, fenced)).unwrap_or_default();
        let new = fenced
            .as_ref()
            .map(|it| if installation.is_installed { only_added(it, &args.config) } else { it.clone() });
        if let (Some(new), Some(all), false) = (&new, &fenced, args.dry_run) {
            workload::note_unreplicated(new, all);
        }
        // On a cluster's other nodes, the fence daemon and the deputy read the files too.
        let is_deputy = fenced.is_some_and(|fenced| fenced.roster.is_shared() && fenced.socket.exists())
            && Client::unix(&local.fence_socket).is_listening().await;
        let written = installation.written();
        let initialized = last_step >= Step::Init && !installation.has_store();
        let reloads = !args.no_reload && (is_running || is_deputy);
        let report = Summary {
            formation: bundle.formation.to_string(),
            member: bundle.member.to_string(),
            role: me.role.to_string(),
            reset_risks: withheld.or(new).as_ref().map(risks).unwrap_or_default(),
            changed: !written.is_empty() || !drop_ins.is_empty() || initialized || !started.is_empty(),
            reloaded: !written.is_empty() && reloads,
            kept: installation.kept.clone(),
            written: written.into_iter().chain(drop_ins.written()).collect(),
            initialized,
            started,
            ..Summary::default()
        };
        Ok(Self { args, installation, drop_ins, member, last_step, reloads, report })
    }

    fn note_files(&mut self, bundle: &Bundle) {
        let Installation { kept, local, .. } = &self.installation;
        for path in kept.iter().filter(|path| !self.args.withhold || !path.ends_with(FENCED_FILE)) {
            let why = if *path == local.tls.cert {
                "it is newer than the bundle's"
            } else if self.args.overwrite {
                "the bundle's differs from the configuration in force, which only `sitegate config apply` changes"
            } else {
                "it differs from the bundle's, and only --overwrite replaces it"
            };
            errln!("note: keeping {}: {why}", path.display());
        }
        if bundle.crl.is_some() && local.tls.crl.is_none() {
            self.report.warn(
                "the bundle has a revocation list, but this member still admits revoked certificates; repeat the \
                 command with --use-crl, which sets `crl` in member.toml"
                    .to_owned(),
            );
        }
        let bundle = &self.args.bundle;
        if bundle.metadata().is_ok_and(|found| found.is_file() && found.mode() & 0o044 != 0) {
            let file = bundle.display();
            self.report.warn(format!(
                "{file} holds a private key, and other users can read it; delete it or run `chmod 600 {file}`"
            ));
        }
    }

    fn rehearse(&self) -> Result<(), Failure> {
        let Summary { member, changed, written, initialized, started, reloaded, .. } = &self.report;
        let steps = (written.iter().map(|path| format!("write {}", path.display())))
            .chain(reloaded.then(|| "reload the daemons".to_owned()))
            .chain(initialized.then(|| "create the store".to_owned()))
            .chain(started.iter().map(|unit| format!("enable and start {unit}")));
        let steps: String = steps.map(|step| format!("would {step}\n")).collect();
        let result = if *changed { "can join" } else { "is set up already" };
        self.report.print(&format!("{steps}dry run: {member} {result}; nothing was changed"), self.args.json)
    }

    /// Writes the files, and runs the equivalent of `check`, `reload` and `init`.
    async fn install(&mut self) -> Result<(), Failure> {
        let directory = &self.args.config;
        self.installation.write().map_err(failed)?;
        self.drop_ins.install()?;
        for path in self.report.written.iter().filter(|_| !self.args.json) {
            print(&format!("wrote {}\n", path.display()))?;
        }
        let member_file = self.installation.member_file.file();
        if self.installation.local.has_secret()
            && member_file.metadata().is_ok_and(|found| !is_private(found.mode()))
        {
            let file = member_file.display();
            self.report.warn(format!(
                "other users can read the webhook's URL in {file}; if it is a secret, run `chmod 600 {file}` or use `webhook-file`"
            ));
        }
        let mut checked = workload::check_on_host(directory)?;
        if self.args.withhold {
            checked = checked.without(sitegate_check::Topic::Withheld);
        }
        checked.warnings.into_iter().for_each(|warning| self.report.warn(warning));
        if !checked.problems.is_empty() {
            let text = format!(
                "the files are installed, but `sitegate check` fails:\n  {}",
                checked.problems.join("\n  ")
            );
            return Err(Failure::new(Exit::Configuration, text).hint(REPEAT));
        }
        let needs_plans = self.args.overwrite
            || !self.args.kill_is_enough.is_empty()
            || self.report.written.contains(&directory.join(FENCED_FILE));
        if self.reloads && reload(directory, needs_plans)? {
            self.report.reloaded = true;
            self.report.changed = true;
        }
        if self.report.reloaded {
            errln!("reloaded the daemons");
        }
        if self.report.initialized {
            self.create_store().await?;
        }
        Ok(())
    }

    /// A site has one identity, so only its first node creates one.
    async fn create_store(&self) -> Result<(), Failure> {
        let configuration = Configuration::load(&self.args.config)?;
        let done = if self.args.is_node() && !self.args.first_node {
            init::join(&configuration, &self.member.site_identity().await?)
        } else {
            crate::roll::create_for_new_member(&self.args.config, &configuration)?;
            init::init(&configuration)
        };
        done.map(|done| errln!("{done}")).map_err(failed)
    }

    async fn finish(mut self) -> Result<(), Failure> {
        let args = self.args;
        let report = &mut self.report;
        let is_waiting = self.last_step == Step::Wait;
        if is_waiting || self.member.is_listening().await {
            let timeout = if is_waiting { args.timeout.get() } else { Duration::ZERO };
            report.waiting_for = wait::until_voting(&self.member, timeout, args.withhold).await?;
            report.voting = report.waiting_for.is_empty();
        }
        let Summary { member, formation, .. } = &*report;
        let state = match self.last_step {
            _ if report.voting => format!("{member} has joined {formation}, and votes"),
            Step::Install => format!("the files of {member} are installed"),
            Step::Init => format!("{member} is ready to start"),
            Step::Start => format!("{member} is running, and votes once the other members have connected"),
            Step::Wait => {
                if args.json {
                    report.print("", true)?;
                }
                let state = format!("{member} does not vote yet\n  {}", report.waiting_for.join("\n  "));
                return Err(Failure::timed_out(args.timeout.get(), &state).hint(
                    "the daemons keep trying; repeat the command to wait again, or run `sitegate status`",
                ));
            }
        };
        report.print(
            &format!("{state}{}", if report.changed { "" } else { "; nothing was changed" }),
            args.json,
        )
    }
}
