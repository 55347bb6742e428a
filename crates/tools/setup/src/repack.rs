//! `sitegate bundle`: packs the members' files again.

use std::path::PathBuf;

use clap::Args;
use serde_json::{Value, json};
use sitegate_config::{Member, MemberName};
use sitegate_host::errln;
use sitegate_host::text::one_line;

use crate::pki::{HELM_UPGRADE, SetupDirectory, Written};
use crate::risk::RiskArgs;
use crate::rollout::bundles::{Purpose, Rehearsal};
use crate::rollout::follow::Edits;
use crate::rollout::survey::Survey;
use crate::ssh::args::SshArgs;
use crate::tentative::Tentative;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::{print, print_json};

/// `sitegate bundle`.
#[derive(Debug, Args)]
pub struct BundleArgs {
    /// The members [default: all in formation.toml]
    #[arg(value_name = "MEMBER")]
    members: Vec<MemberName>,
    /// The directory that `sitegate create` wrote
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,
    #[command(flatten)]
    ssh: SshArgs,
    /// With --ssh: discard the edits that were made on the hosts, instead of merging them into this directory
    #[arg(long, requires = "ssh")]
    overwrite: bool,
    #[command(flatten)]
    risks: RiskArgs,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
}

/// Writes the bundles, and with `--ssh` installs them on the hosts.
pub fn run(args: &BundleArgs) -> Result<(), Failure> {
    let directory = SetupDirectory::new(&args.dir);
    let tentative = Tentative::default();
    let survey =
        args.ssh.is_on().then(|| tentative.change(&directory, || survey(args, &directory))).transpose()?;
    // The files that are drafted for a new member stay, so that the user can correct them.
    let is_new = |member: &Member| directory.host(&member.name).is_ok_and(|files| !files.exists());
    let drafts = survey.as_ref().is_none_or(|it| it.members.iter().any(is_new));
    let bundles = tentative.change(&directory, || directory.write_bundles(&args.members));
    if drafts {
        tentative.keep();
    }
    let bundles = bundles?;
    if directory.is_edited() == Some(true) {
        let file = directory.formation_file();
        errln!(
            "note: if the formation runs, put your changes in force with `sitegate config apply {}`",
            file.display()
        );
    }
    if let Some(survey) = survey {
        let rehearsal = Rehearsal::new(survey, &directory, Purpose::Overwrite, args.risks)?;
        tentative.keep();
        rehearsal.install(&directory)?;
    }
    if args.json {
        let changed = bundles.iter().any(|bundle| bundle.changed);
        return print_json(&json!({ "changed": changed, "bundles": bundles_json(&bundles) }));
    }
    let helm = bundles
        .iter()
        .any(Written::is_for_helm)
        .then_some(HELM_UPGRADE)
        .map(|it| format!("In a cluster, {it}.\n"));
    if args.ssh.is_on() {
        return print(&format!("The files are in force on the hosts.\n{}", helm.unwrap_or_default()));
    }
    print(&format!(
        "{}Run `sitegate join NAME.bundle` on each host, with --overwrite if it has joined before.\n{}",
        bundles_text(&bundles),
        helm.unwrap_or_default()
    ))
}

/// Reads the hosts' files. Every host must answer, or its bundle would be drafted from another host's files.
fn survey(args: &BundleArgs, directory: &SetupDirectory) -> Result<Survey, Failure> {
    let mut survey =
        Survey::take(&args.ssh, directory, |name| args.members.is_empty() || args.members.contains(name))?;
    survey.follow(directory, if args.overwrite { Edits::Overwrite } else { Edits::Merge });
    survey.reached.hosts = std::mem::take(&mut survey.reached).ready()?;
    Ok(survey)
}

pub(crate) fn bundles_json(bundles: &[Written]) -> Value {
    let object = |Written { member, path, changed }: &Written| json!({ "member": member.as_str(), "path": path.to_string_lossy(), "changed": changed });
    bundles.iter().map(object).collect()
}

pub(crate) fn bundles_text(bundles: &[Written]) -> String {
    let line = |bundle: &Written| {
        let state = if bundle.changed { "" } else { " (unchanged)" };
        format!("  {}{state}\n", one_line(&bundle.path.to_string_lossy()))
    };
    let lines: String = bundles.iter().map(line).collect();
    format!("Each bundle holds a private key, and has mode 0600. Copy it only to its own host:\n{lines}")
}
