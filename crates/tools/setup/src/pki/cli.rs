//! `sitegate pki`: the commands, and what they print.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::{Args, Subcommand};
use sitegate_config::{Address, Formation, MemberName, PersonName, formation_file};
use sitegate_host::diagnostic::{Diagnostic, Source};
use sitegate_host::text::one_line;
use sitegate_member::tls::Principal;

use super::authority::Authority;
use super::days::{DAYS_MAX, MEMBER_DAYS, PERSON_DAYS};
use super::error::PkiError;
use super::hosts::Hosts;
use super::pack::{FormationCertificates, Pack, certificate_in, usual_days};
use super::revoke::Revocation;
use super::setup::SetupDirectory;
use super::show::{self, rfc3339};
use super::values::HELM_UPGRADE;
use crate::ssh::args::SshArgs;

/// The formation file that is used unless --formation names another.
const FORMATION_DEFAULT: &str = "/etc/sitegate/formation.toml";

/// The commands of `sitegate pki`.
#[derive(Debug, Subcommand)]
pub enum PkiCommand {
    /// Create a CA, and certificates for all members and one operator
    #[command(long_about = INIT_ABOUT, after_long_help = INIT_EXAMPLES)]
    Init(InitArgs),
    /// Issue a certificate for another member, operator or viewer
    #[command(long_about = ISSUE_ABOUT, after_long_help = ISSUE_EXAMPLES)]
    Issue(IssueArgs),
    /// Renew certificates, or change their host names
    #[command(long_about = RENEW_ABOUT, after_long_help = RENEW_EXAMPLES)]
    Renew(RenewArgs),
    /// Revoke certificates
    #[command(long_about = REVOKE_ABOUT, after_long_help = REVOKE_EXAMPLES)]
    Revoke(RevokeArgs),
    /// Show a certificate's owner, hosts and expiry date
    #[command(after_long_help = SHOW_EXAMPLES)]
    Show(ShowArgs),
}

const INIT_ABOUT: &str = "\
Create a CA, and certificates for all members and one operator

Reads the members' names and addresses from the formation file. Creates `ca/` with the CA's key, and a certificate directory \
for each member and operator: ca.pem, NAME.pem and NAME.key. Copy these files to /etc/sitegate/pki/ on each host. Then move \
`ca/` to safe offline storage: no member needs the CA's key, and anyone who has it can impersonate any member or operator.";

const INIT_EXAMPLES: &str = "\
Examples:
  sitegate pki init --formation /etc/sitegate/formation.toml --out pki
  sitegate pki init --formation formation.toml --operator alice --operator bob";

const ISSUE_ABOUT: &str = "\
Issue a certificate for another member, operator or viewer

Operators can run commands remotely, and viewers have read-only access. Neither needs a certificate on a member's own host. \
A new member must also be added with `sitegate member add`.

A member's certificate lists its host names and IP addresses, so that curl and Prometheus can verify the member. They come \
from --formation and --host, or else from /etc/sitegate/formation.toml if that file lists the member.";

const ISSUE_EXAMPLES: &str = "\
Examples:
  sitegate pki issue --pki pki --operator alice
  sitegate pki issue --pki pki --viewer prometheus --days 90
  sitegate pki issue --pki pki --member rome --host rome.example.net";

const RENEW_ABOUT: &str = "\
Renew certificates, or change their host names

Also generates a new key, unless you pass --keep-key. The previous files are kept with the suffix .old. For a member, \
writes NAME.bundle next to the PKI directory: run `sitegate join` with it on the member's host, or add --ssh. Connections are replaced one at a \
time, and no ticket is lost.

A certificate keeps its lifetime, unless you pass --days. A member's certificate keeps its host names and IP addresses, \
unless --formation or --host replaces them. A certificate that \
has none gets them from /etc/sitegate/formation.toml if that file lists the member.";

const RENEW_EXAMPLES: &str = "\
Examples:
  sitegate pki renew --pki pki pki/paris
  sitegate pki renew --pki pki --formation formation.toml pki/paris pki/lyon";

const REVOKE_ABOUT: &str = "\
Revoke certificates

Revokes every certificate that has been issued for a name, also from another copy of the CA. A file that a renewal has \
replaced, such as NAME.pem.old, stands only for itself and earlier certificates.

The entries go into the CA's revocation list, ca/crl.pem. Members accept the certificates until they have the list. Add --ssh, \
or run `sitegate bundle`, and then `sitegate join --use-crl` on every member.";

const REVOKE_EXAMPLES: &str = "\
Examples:
  sitegate pki revoke --operator alice --ssh
  sitegate pki revoke --pki pki pki/paris/paris.pem.old";

const SHOW_EXAMPLES: &str = "\
Examples:
  sitegate pki show /etc/sitegate/pki/paris.pem
  sitegate pki show pki --json";

/// The directory with `ca/` and the certificate directories.
#[derive(Debug, Args)]
struct PkiDirectory {
    /// The directory that `sitegate pki init` created
    #[arg(long, value_name = "DIR", default_value = "pki")]
    pki: PathBuf,
}

/// `sitegate pki init`.
#[derive(Debug, Args)]
pub struct InitArgs {
    /// The formation file, which lists the members and their addresses
    #[arg(long, value_name = "FILE", default_value = FORMATION_DEFAULT)]
    formation: PathBuf,
    /// The directory for the CA and the certificates
    #[arg(long, value_name = "DIR", default_value = "pki")]
    out: PathBuf,
    /// Issue an operator certificate with this name; can be repeated
    #[arg(long, value_name = "NAME", default_value = "admin")]
    operator: Vec<PersonName>,
    /// How long the members' certificates are valid
    #[arg(long, value_name = "DAYS", default_value_t = MEMBER_DAYS, value_parser = days())]
    days: u32,
    /// How long the operators' certificates are valid
    #[arg(long, value_name = "DAYS", default_value_t = PERSON_DAYS, value_parser = days())]
    operator_days: u32,
}

/// `sitegate pki issue`.
#[derive(Debug, Args)]
pub struct IssueArgs {
    #[command(flatten)]
    directory: PkiDirectory,
    #[command(flatten)]
    who: Who,
    #[command(flatten)]
    hosts: HostArgs,
    /// How long the certificate is valid [default: 1826 for a member or deputy, 365 for an operator or
    /// viewer]
    #[arg(long, value_name = "DAYS", value_parser = days())]
    days: Option<u32>,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Who {
    /// For a site or an arbitrator
    #[arg(long, value_name = "NAME")]
    member: Option<MemberName>,
    /// For a user who can run commands
    #[arg(long, value_name = "NAME", conflicts_with_all = ["formation", "host"])]
    operator: Option<PersonName>,
    /// For a user or monitoring system with read-only access
    #[arg(long, value_name = "NAME", conflicts_with_all = ["formation", "host"])]
    viewer: Option<PersonName>,
    /// For the nodes of this site, which may only ask its seat for deadlines, enrol and hand in receipts
    #[arg(long, value_name = "SITE", conflicts_with_all = ["formation", "host"])]
    deputy: Option<MemberName>,
}

impl Who {
    fn principal(&self) -> Principal {
        let member = self.member.clone().map(Principal::Member);
        let operator = || self.operator.clone().map(Principal::Operator);
        let viewer = || self.viewer.clone().map(Principal::Viewer);
        let deputy = || self.deputy.clone().map(Principal::Deputy);
        member
            .or_else(operator)
            .or_else(viewer)
            .or_else(deputy)
            .expect("clap lets exactly one of them through")
    }
}

/// Where the hosts in a member's certificate come from.
#[derive(Debug, Args)]
struct HostArgs {
    /// Put the member's addresses from this formation file into its certificate
    #[arg(long, value_name = "FILE")]
    formation: Option<PathBuf>,
    /// Put this host name or IP address into the member's certificate; can be repeated
    #[arg(long, value_name = "HOST")]
    host: Vec<Address>,
}

impl HostArgs {
    /// The hosts that the flags give `principal`; none without flags, and for operators and viewers.
    fn given(&self, authority: &Authority, principal: &Principal) -> Result<Option<Hosts>, PkiError> {
        let Principal::Member(name) = principal else { return Ok(None) };
        let listed = self.formation.as_deref().map(|path| addresses_in(path, authority, name)).transpose()?;
        let is_given = listed.is_some() || !self.host.is_empty();
        Ok(is_given.then(|| Hosts::of(listed.iter().flatten().chain(&self.host))))
    }
}

/// `sitegate pki renew`.
#[derive(Debug, Args)]
pub struct RenewArgs {
    #[command(flatten)]
    directory: PkiDirectory,
    /// The directories with the certificates to renew, such as pki/paris
    #[arg(required = true, value_name = "DIR")]
    packs: Vec<PathBuf>,
    #[command(flatten)]
    hosts: HostArgs,
    /// How long the certificates are valid [default: as long as before]
    #[arg(long, value_name = "DAYS", value_parser = days())]
    days: Option<u32>,
    /// Keep the private key
    #[arg(long)]
    keep_key: bool,
    #[command(flatten)]
    ssh: SshArgs,
}

/// `sitegate pki revoke`.
#[derive(Debug, Args)]
pub struct RevokeArgs {
    #[command(flatten)]
    directory: PkiDirectory,
    /// The certificates or certificate directories to revoke
    #[arg(required_unless_present_any = ["operator", "viewer"], value_name = "CERT|DIR")]
    certificates: Vec<PathBuf>,
    /// Revoke this operator, whose files need not be here; can be repeated
    #[arg(long, value_name = "NAME")]
    operator: Vec<PersonName>,
    /// Revoke this viewer, whose files need not be here; can be repeated
    #[arg(long, value_name = "NAME")]
    viewer: Vec<PersonName>,
    #[command(flatten)]
    ssh: SshArgs,
}

/// `sitegate pki show`.
#[derive(Debug, Args)]
pub struct ShowArgs {
    /// Certificates, certificate directories, or the directory that `sitegate pki init` created
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// Print a JSON array with an object for each certificate
    #[arg(long)]
    json: bool,
}

fn days() -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..=i64::from(DAYS_MAX))
}

/// The changes that a command with `--ssh` has to bring to the hosts.
pub(crate) struct Rollout<'a> {
    pub(crate) ssh: &'a SshArgs,
    pub(crate) directory: SetupDirectory,
    /// The members whose current certificate is renewed or revoked.
    pub(crate) members: Vec<MemberName>,
    /// Whether a name is revoked for which no certificate is available here. Members before 0.3.0 would not
    /// refuse it.
    pub(crate) is_by_name_only: bool,
}

impl PkiCommand {
    /// The CA that this command works with, if it can be loaded.
    fn authority(&self) -> Option<Authority> {
        let load = |pki: &Path| Authority::load(pki).ok();
        match self {
            Self::Init(args) => load(&args.out),
            Self::Issue(IssueArgs { directory, .. })
            | Self::Renew(RenewArgs { directory, .. })
            | Self::Revoke(RevokeArgs { directory, .. }) => load(&directory.pki),
            // A path is the PKI directory, a certificate directory in it, or a file in that.
            Self::Show(args) => args.paths.iter().flat_map(|path| path.ancestors().take(3)).find_map(load),
        }
    }

    /// The rollout for this command; `None` without `--ssh`.
    pub(crate) fn rollout(&self) -> Result<Option<Rollout<'_>>, PkiError> {
        let rollout = |ssh, pki: &Path, members| Rollout {
            ssh,
            directory: SetupDirectory::around(pki),
            members,
            is_by_name_only: false,
        };
        let member = |principal| if let Principal::Member(name) = principal { Some(name) } else { None };
        Ok(match self {
            Self::Renew(args) if args.ssh.is_on() => {
                let authority = Authority::load(&args.directory.pki)?;
                // A directory that is missing gets its certificate from the member's host.
                let name = |pack: &PathBuf| match certificate_in(pack) {
                    Ok(file) => member(authority.names_in(&file).ok()?.0),
                    Err(_) => pack.file_name()?.to_str()?.parse().ok(),
                };
                Some(rollout(&args.ssh, &args.directory.pki, args.packs.iter().filter_map(name).collect()))
            }
            Self::Revoke(args) if args.ssh.is_on() => {
                let revocations = args.revocations(&Authority::load(&args.directory.pki)?)?;
                let is_by_name_only = revocations.iter().any(|it| it.serials.is_empty());
                let current = revocations.into_iter().filter(|it| !it.spares_current);
                let members = current.filter_map(|it| member(it.principal)).collect();
                Some(Rollout { is_by_name_only, ..rollout(&args.ssh, &args.directory.pki, members) })
            }
            _ => None,
        })
    }
}

impl RevokeArgs {
    fn revocations(&self, authority: &Authority) -> Result<Vec<Revocation>, PkiError> {
        let operators = self.operator.iter().cloned().map(Principal::Operator);
        let names = operators.chain(self.viewer.iter().cloned().map(Principal::Viewer));
        let by_name = names.map(|name| Ok(authority.revocation_of_name(&name)));
        self.certificates.iter().map(|path| authority.revocation_of(path)).chain(by_name).collect()
    }
}

/// Runs `command`. Results go to `out`, and advice to `talk`.
pub fn run(command: &PkiCommand, out: &mut dyn Write, talk: &mut dyn Write) -> Result<(), PkiError> {
    match command {
        PkiCommand::Init(args) => init(args, out, talk),
        PkiCommand::Issue(args) => issue(args, out, talk),
        PkiCommand::Renew(args) => renew(args, out, talk),
        PkiCommand::Revoke(args) => revoke(args, out, talk),
        PkiCommand::Show(args) => print_shown(args, out),
    }?;
    let warnings = command.authority().map(|it| it.unrepeated_revocations()).unwrap_or_default();
    warnings.iter().try_for_each(|warning| say(talk, warning))
}

const UNCHANGED: &str =
    "note: already issued, so nothing was changed; `sitegate pki renew` issues new keys and dates";

fn init(args: &InitArgs, out: &mut dyn Write, talk: &mut dyn Write) -> Result<(), PkiError> {
    let formation = read_formation(&args.formation)?;
    let members = || formation.members.iter();
    let wanted = FormationCertificates {
        formation: formation.name.clone(),
        members: members().map(|member| member.name.clone()).collect(),
        hosts: members().map(|member| (member.name.clone(), Hosts::of(&member.addresses))).collect(),
        operators: args.operator.clone(),
        member_days: args.days,
        operator_days: args.operator_days,
    };
    let (authority, packs) = match wanted.existing(&args.out) {
        Some(existing) => {
            say(talk, UNCHANGED)?;
            existing
        }
        None => wanted.make(&args.out)?,
    };
    let ca = authority.directory().display();
    let until = rfc3339(authority.validity().not_after);
    say(out, &format!("{ca}: the CA of formation {}, valid until {until}", authority.formation()))?;
    for pack in &packs {
        say_pack(out, pack)?;
        if let Some(cause) = lacking(pack, &wanted.hosts_of(&pack.principal)) {
            let pki = args.out.display();
            let file = args.formation.display();
            let directory = pack.directory.display();
            let renew = format!("sitegate pki renew --pki {pki} --formation {file} {directory}");
            say(talk, &format!("warning: {cause}; run `{renew}`"))?;
        }
    }
    say(
        talk,
        "hint: copy each member's files to /etc/sitegate/pki/ on its host; only the daemon's user may read the key",
    )?;
    say(talk, &format!("hint: then move {ca} to safe offline storage; no member needs the CA's key"))
}

fn issue(args: &IssueArgs, out: &mut dyn Write, talk: &mut dyn Write) -> Result<(), PkiError> {
    let authority = Authority::load(&args.directory.pki)?;
    let principal = args.who.principal();
    let days = args.days.unwrap_or_else(|| usual_days(&principal));
    let given = args.hosts.given(&authority, &principal)?;
    if let Some(pack) = authority.existing_pack(&args.directory.pki, &principal, days) {
        if let Some(cause) = given.and_then(|hosts| lacking(&pack, &hosts)) {
            let hint = "change the hosts with `sitegate pki renew` and --host or --formation";
            return Err(Diagnostic::of_file(&pack.directory, cause).hint(hint).into());
        }
        say(talk, UNCHANGED)?;
        return say_pack(out, &pack);
    }
    let hosts = given.unwrap_or_else(|| installed_hosts(&authority, &principal));
    let pack = authority.make_pack(&args.directory.pki, &principal, hosts, days)?;
    say_pack(out, &pack)?;
    note_if_without_hosts(&pack, talk)?;
    warn_if_cut_short(&authority, &pack, days, talk)
}

fn renew(args: &RenewArgs, out: &mut dyn Write, talk: &mut dyn Write) -> Result<(), PkiError> {
    let authority = Authority::load(&args.directory.pki)?;
    // All directories are checked before the first is changed.
    let mut renewals = Vec::new();
    for path in &args.packs {
        let (principal, current) = authority.names_in(&certificate_in(path)?)?;
        let is_one_member = args.packs.len() == 1 && matches!(principal, Principal::Member(_));
        if !args.hosts.host.is_empty() && !is_one_member {
            let hint = "renew each member separately, or take the hosts from --formation";
            return Err(Diagnostic::of_file(path, "--host needs the directory of exactly one member")
                .hint(hint)
                .into());
        }
        let hosts = match args.hosts.given(&authority, &principal)? {
            Some(given) => given,
            None if current.is_empty() => installed_hosts(&authority, &principal),
            None => current,
        };
        renewals.push((path, principal, hosts));
    }
    for (path, principal, hosts) in renewals {
        let days = args.days.or(authority.lifetime_in(&certificate_in(path)?));
        let days = days.unwrap_or_else(|| usual_days(&principal));
        let pack = authority.renew_pack(path, principal, hosts, days, args.keep_key)?;
        say_pack(out, &pack)?;
        note_if_without_hosts(&pack, talk)?;
        warn_if_cut_short(&authority, &pack, days, talk)?;
        if let Some(advice) = deliver(&authority, &pack, &args.directory.pki, args.ssh.is_on()) {
            say(talk, &advice)?;
        }
    }
    say(talk, "note: the previous files are kept as .old")
}

/// Writes a member's bundle, and explains how to deliver the renewed certificate unless ssh does that. The
/// renewal stands even if the bundle fails.
fn deliver(authority: &Authority, pack: &Pack, pki: &Path, uses_ssh: bool) -> Option<String> {
    let directory = pack.directory.display();
    let site = pack.principal.name().parse().ok().filter(|site| SetupDirectory::around(pki).has_nodes(site));
    match (&pack.principal, site) {
        (Principal::Deputy(_) | Principal::Viewer(_), Some(site)) => {
            return Some(deliver_to_nodes(pki, site));
        }
        (Principal::Deputy(site), None) => {
            return Some(format!(
                "hint: copy the files in {directory} to the nodes of {site}, and reload their deputies"
            ));
        }
        _ => {}
    }
    let Principal::Member(member) = &pack.principal else {
        return Some(format!("hint: give the files in {directory} to their owner"));
    };
    Some(match SetupDirectory::around(pki).write_renewal(authority, member, &pack.directory) {
        Ok(written) if written.is_for_helm() => {
            format!(
                "wrote {}, which holds private keys (mode 0600)\nhint: {HELM_UPGRADE}",
                written.path.display()
            )
        }
        Ok(_) if uses_ssh => return None,
        Ok(written) => format!(
            "wrote {}, which holds a private key (mode 0600)\n\
             hint: run `sitegate join {member}.bundle` on {member}, or copy the files in {directory} there and run `sitegate reload`",
            written.path.display()
        ),
        Err(error) => format!(
            "warning: no bundle was written: {}\nhint: copy the files in {directory} to {member}, and run `sitegate reload` there",
            one_line(&error.to_string())
        ),
    })
}

/// Packs the files of a Kubernetes or Patroni cluster again, and explains how to deliver them to its nodes.
fn deliver_to_nodes(pki: &Path, site: MemberName) -> String {
    match SetupDirectory::around(pki).write_bundles(&[site]).map(|mut written| written.pop()) {
        Ok(Some(written)) => {
            let advice = if written.is_for_helm() {
                HELM_UPGRADE
            } else {
                "unpack it in /etc/sitegate on each database host, and run `systemctl reload sitegate-deputy` there"
            };
            format!("wrote {}, which holds private keys (mode 0600)\nhint: {advice}", written.path.display())
        }
        Ok(None) | Err(_) => {
            "warning: the nodes' files were not packed; `sitegate bundle` names the cause".to_owned()
        }
    }
}

fn read_formation(path: &Path) -> Result<Formation, PkiError> {
    Ok(Formation::parse_candidate(&Source::read(&formation_file(path))?)?)
}

/// The addresses of the member `name` in the formation file at `path`.
fn addresses_in(path: &Path, authority: &Authority, name: &MemberName) -> Result<Vec<Address>, PkiError> {
    let formation = read_formation(path)?;
    if formation.name != *authority.formation() {
        let cause = format!(
            "describes formation {}, but the CA belongs to formation {}",
            formation.name,
            authority.formation()
        );
        return Err(Diagnostic::of_file(path, cause).hint("check --formation and --pki").into());
    }
    let member = formation.members.into_iter().find(|member| member.name == *name);
    member.map(|member| member.addresses).ok_or_else(|| {
        let hint = "omit --formation, and pass the member's host names and IP addresses as --host";
        Diagnostic::of_file(path, format!("lists no member named {name}")).hint(hint).into()
    })
}

/// A member's hosts according to this machine's formation file. The machine with the CA need not have one.
fn installed_hosts(authority: &Authority, principal: &Principal) -> Hosts {
    let Principal::Member(name) = principal else { return Hosts::default() };
    Hosts::of(&addresses_in(Path::new(FORMATION_DEFAULT), authority, name).unwrap_or_default())
}

/// A message that names the `wanted` hosts missing from the certificate in `pack`, if any.
fn lacking(pack: &Pack, wanted: &Hosts) -> Option<String> {
    let missing = wanted.missing_from(&pack.hosts).texts().join(", ");
    (!missing.is_empty())
        .then(|| format!("the existing certificate of {} is not valid for {missing}", pack.principal))
}

fn note_if_without_hosts(pack: &Pack, talk: &mut dyn Write) -> Result<(), PkiError> {
    let who = &pack.principal;
    if !matches!(who, Principal::Member(_)) || !pack.hosts.is_empty() {
        return Ok(());
    }
    say(talk, &format!("note: the certificate of {who} lists no host, which only curl and Prometheus need"))?;
    say(talk, "hint: add hosts with `sitegate pki renew` and --host or --formation")
}

fn revoke(args: &RevokeArgs, out: &mut dyn Write, talk: &mut dyn Write) -> Result<(), PkiError> {
    let authority = Authority::load(&args.directory.pki)?;
    let revocations = args.revocations(&authority)?;
    for revocation in &revocations {
        let who = &revocation.principal;
        let how = if authority.revoke(revocation)? { "was already revoked" } else { "is revoked" };
        let list = authority.revoked_file();
        say(
            out,
            &format!("{}: the certificate of {who} {how}, and so are all earlier ones", list.display()),
        )?;
        if revocations.iter().all(|other| other.principal != *who || other.spares_current) {
            say(
                talk,
                &format!(
                    "note: the current certificate of {who} stays valid; pass its directory to revoke it too"
                ),
            )?;
        } else if revocation.serials.is_empty() {
            say(talk, &format!("note: no certificate of {who} is in this directory, so check the spelling"))?;
        }
    }
    if args.ssh.is_on() {
        return Ok(());
    }
    say(
        talk,
        "hint: members accept it until they have the list; add --ssh, or run `sitegate bundle` and then `sitegate join --use-crl` on each",
    )
}

fn print_shown(args: &ShowArgs, out: &mut dyn Write) -> Result<(), PkiError> {
    let now = SystemTime::now();
    let shown: Result<Vec<_>, _> =
        args.paths.iter().map(|path: &PathBuf| show::show(Path::new(path), now)).collect();
    let shown = shown?.concat();
    if args.json {
        let json = serde_json::to_string_pretty(&shown).map_err(|error| PkiError::Output(error.into()))?;
        return say(out, &json);
    }
    for (index, certificate) in shown.iter().enumerate() {
        let gap = if index == 0 { "" } else { "\n" };
        write!(out, "{gap}{certificate}").map_err(PkiError::Output)?;
    }
    Ok(())
}

fn say_pack(out: &mut dyn Write, pack: &Pack) -> Result<(), PkiError> {
    let until = rfc3339(pack.not_after);
    let hosts =
        if pack.hosts.is_empty() { String::new() } else { format!(" for {}", pack.hosts.texts().join(", ")) };
    say(
        out,
        &format!("{}: {}, valid until {until}{}", pack.directory.display(), pack.principal, one_line(&hosts)),
    )
}

/// Warns if a certificate's validity was shortened to that of its CA.
fn warn_if_cut_short(
    authority: &Authority,
    pack: &Pack,
    days: u32,
    talk: &mut dyn Write,
) -> Result<(), PkiError> {
    let left = authority.validity().days_left(SystemTime::now());
    if left >= i64::from(days) {
        return Ok(());
    }
    let who = &pack.principal;
    say(
        talk,
        &format!(
            "warning: the certificate of {who} expires with the CA, in {left} days; replace the CA soon"
        ),
    )
}

fn say(to: &mut dyn Write, text: &str) -> Result<(), PkiError> {
    writeln!(to, "{text}").map_err(PkiError::Output)
}
