//! `sitegate member add`, `remove` and `replace`.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use sitegate_api::{MembersChange, MembersRequest, StatusQuery};
use sitegate_config::{Address, MemberName};
use sitegate_host::diagnostic::Source;
use sitegate_host::errln;
use tokio::sync::mpsc;

use super::command::{Change, HowArgs, NewHost, too_old};
use crate::api::client::client_of;
use crate::api::place::PlaceArgs;
use sitegate_setup::adopt::{AdoptArgs, Preparation, PrepareArgs};
use sitegate_setup::pki::SetupDirectory;
use sitegate_setup::risk::RiskArgs;
pub(crate) use sitegate_setup::rollout::bundles::{self, Purpose};
pub(crate) use sitegate_setup::rollout::follow::{Edits, record};
use sitegate_setup::rollout::probe::{self, Peer};
use sitegate_setup::rollout::survey::Survey;
use sitegate_setup::ssh::{Host, Reached};
use sitegate_setup::tentative::Tentative;
use sitegate_setup::workstation::setup_directory;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

mod nodes;

/// `sitegate member add`.
#[derive(Debug, Args)]
pub(crate) struct AddArgs {
    /// Whether the new member may hold tickets, or only votes
    #[arg(long, required_unless_present = "node", conflicts_with = "node")]
    role: Option<Role>,
    #[command(flatten)]
    host: HostArgs,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Role {
    Site,
    Arbitrator,
}

/// `sitegate member replace`, and the part of `add` that names the new host.
#[derive(Debug, Args)]
pub(crate) struct HostArgs {
    /// The address of the new host; repeat the option for several
    #[arg(long, value_name = "HOST[:PORT]", required_unless_present = "node")]
    address: Vec<Address>,
    /// Write the new host's bundle in this directory from `sitegate create` [default: the current or the
    /// remembered one]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    #[command(flatten)]
    preparation: PrepareArgs,
    #[command(flatten)]
    risks: RiskArgs,
    #[command(flatten)]
    member: MemberArgs,
}

/// The arguments of `sitegate member remove`, which the other changes share.
#[derive(Debug, Args)]
pub(crate) struct MemberArgs {
    /// The member's name
    name: MemberName,
    /// Only this node of the site's Pacemaker cluster, over ssh; change the cluster first
    #[arg(long, value_name = "HOST[:PORT]")]
    node: Option<Address>,
    /// Check the change and show its result, but change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    how: HowArgs,
}

pub(super) async fn add(args: &AddArgs) -> Result<(), Failure> {
    let HostArgs { member, address, dir, .. } = &args.host;
    let role = match args.role {
        Some(Role::Site) => sitegate_api::Role::Site,
        Some(Role::Arbitrator) => sitegate_api::Role::Arbitrator,
        None => {
            return member
                .change_nodes(dir.as_deref(), None, &[member.node.as_slice(), address].concat())
                .await;
        }
    };
    if role == sitegate_api::Role::Site {
        check_pairs(&args.host).await?;
    }
    let request = MembersRequest { role: Some(role), ..args.host.request(MembersChange::Add) };
    args.host.give(request).await
}

/// A replicated ticket has exactly two sites. Without `--prepare`, the next `config apply` may still exclude the third.
async fn check_pairs(args: &HostArgs) -> Result<(), Failure> {
    let name = &args.member.name;
    let place = args.member.how.wait.around(args.dir.as_deref(), Some(name)).place;
    // The change itself reports a member that does not answer.
    let Ok(status) = client_of(place.resolve()?).status(&StatusQuery::first(1)).await else { return Ok(()) };
    let is_new = status.members.iter().all(|it| it.name != name.as_str());
    let Some(pair) = status.databases.iter().find(|it| is_new && it.servers.len() > 1) else { return Ok(()) };
    let text = format!(
        "{} is replicated between exactly two sites, so a third would stop its replication",
        pair.ticket
    );
    let hint = format!(
        "use `sitegate member replace`; or add {name} with `sitegate config apply`, and list it in the ticket's `never`"
    );
    if args.member.dry_run || args.preparation.prepare {
        return Err(Failure::new(Exit::Refused, text).hint(hint));
    }
    errln!("warning: {text}; list {name} in the ticket's `never`");
    Ok(())
}

pub(super) async fn remove(args: &MemberArgs) -> Result<(), Failure> {
    if args.node.is_some() {
        return args.change_nodes(None, args.node.as_ref(), &[]).await;
    }
    let wait = args.how.wait.around(None, Some(&args.name));
    let mut addresses = Vec::new();
    if wait.place.ssh.is_on() && !args.dry_run && !wait.no_wait {
        let status = client_of(wait.place.resolve()?).status(&StatusQuery::first(1)).await?;
        let listed = status.members.into_iter().filter(|member| member.name == args.name.as_str());
        addresses =
            listed.flat_map(|member| member.addresses).filter_map(|address| address.parse().ok()).collect();
    }
    Change::Members(args.request(MembersChange::Remove)).give(&wait).await?;
    let mut reached = Reached::default();
    reached.reach(&wait.place.ssh, &args.name, &addresses)?;
    reached.on_each(|host| host.run("on-host retire", &[]).map(|output| host.tell(&output.out)));
    reached.tolerate("stop its daemons yourself");
    Ok(())
}

pub(super) async fn replace(args: &HostArgs) -> Result<(), Failure> {
    if let Some(old) = &args.member.node {
        let new = if args.address.is_empty() { std::slice::from_ref(old) } else { &args.address };
        return args.member.change_nodes(args.dir.as_deref(), Some(old), new).await;
    }
    args.give(args.request(MembersChange::Replace)).await
}

impl HostArgs {
    /// Sends the change, and writes the bundle while it waits, because the new host needs that to join.
    async fn give(&self, request: MembersRequest) -> Result<(), Failure> {
        let wait = &self.member.how.wait.around(self.dir.as_deref(), Some(&self.member.name));
        let directory = self.directory(&wait.place).await?;
        if self.preparation.prepare && !self.member.dry_run {
            // Nothing is stopped for a change that would be refused.
            Change::Members(MembersRequest { dry_run: true, ..request.clone() }).rehearse(wait).await?;
        }
        let tentative = Tentative::default();
        let hosts =
            match directory.as_ref().filter(|it| wait.place.ssh.is_on() && !it.is_cluster(&self.member.name))
            {
                Some(directory) => {
                    self.check_host(directory, &tentative, request.role.as_ref(), &wait.place).await?
                }
                None => Vec::new(),
            };
        let change = Change::Members(request);
        if self.member.dry_run {
            return change.give(wait).await;
        }
        let (recorded, mut is_recorded) = mpsc::channel(1);
        let host = NewHost { recorded, has_bundle: directory.is_some() };
        let bundle = async {
            match (is_recorded.recv().await, &directory) {
                (None, _) => {}
                (Some(()), Some(directory)) => {
                    tentative.keep();
                    self.deliver(directory, &hosts, &wait.place).await?;
                }
                (Some(()), None) => errln!(
                    "hint: for a bundle that `sitegate join` installs, repeat this command in the directory from `sitegate create`"
                ),
            }
            Ok(())
        };
        tokio::try_join!(change.give_for_host(wait, host), bundle).map(drop)
    }

    /// The directory for the bundle. It has to be usable only if the user named it.
    async fn directory(&self, place: &PlaceArgs) -> Result<Option<SetupDirectory>, Failure> {
        let mut directory = setup_directory(self.dir.as_deref());
        if let Some(foreign) = directory.take_if(|it| self.dir.is_none() && place.is_foreign(it)) {
            errln!(
                "note: {} belongs to another formation, and is not used",
                foreign.formation_file().display()
            );
        }
        let Some(directory) = directory else {
            let failure =
                Failure::new(Exit::Usage, "--ssh needs the CA, to issue the new member's certificate")
                    .hint("pass the directory that `sitegate create` wrote with --dir");
            return if place.ssh.is_on() { Err(failure) } else { Ok(None) };
        };
        let status = client_of(place.resolve()?).status(&StatusQuery::first(1)).await?;
        let usable = directory.host(&self.member.name).and(directory.authority(&status.formation.parse()?));
        match usable {
            Ok(_) => Ok(Some(directory)),
            Err(error) if self.dir.is_some() || place.ssh.is_on() => Err(error.into()),
            Err(_) => {
                errln!("note: no bundle is written, because the CA of {} is not in pki/ca", status.formation);
                Ok(None)
            }
        }
    }

    /// Tries a bundle on the new host before the formation changes. A dry run issues no certificate, so it
    /// only logs in and tries the ports.
    async fn check_host(
        &self,
        directory: &SetupDirectory,
        tentative: &Tentative,
        role: Option<&sitegate_api::Role>,
        place: &PlaceArgs,
    ) -> Result<Vec<Host>, Failure> {
        let name = &self.member.name;
        let config = client_of(place.resolve()?).config(None).await.map_err(too_old)?;
        let text = with_member(&config.text, name, role, &self.address).filter(|_| !self.member.dry_run);
        let source = text.map(|text| Source::new(directory.formation_file(), text));
        let mut others =
            tentative.change(directory, || Survey::take(&place.ssh, directory, |other| other != name))?;
        if !self.member.dry_run {
            tentative.change(directory, || others.follow(directory, Edits::Merge));
            tentative.change(directory, || directory.ensure_key(name))?;
        }
        others.reached.tolerate("going on without it");
        let mut new = Reached::default();
        new.reach(&place.ssh, name, &self.address)?;
        new.on_each(|host| probe::check(host, &bundles::peers(&others.members, &others.reached.hosts)));
        if let Some(host) = new.hosts.first() {
            others
                .reached
                .on_each(|other| probe::check(other, &[Peer { name, addresses: &self.address, host }]));
        }
        new.failures.append(&mut others.reached.failures);
        // A wrong address should not get into the certificate.
        let Some(source) = source.filter(|_| new.failures.is_empty()) else {
            return self.prepare(directory, tentative, new.ready()?, &others, role);
        };
        let purpose = if self.preparation.prepare { Purpose::Unprepared } else { Purpose::Join };
        new.on_each(|host| {
            let render = || directory.render_bundles(&source, std::slice::from_ref(name));
            let bundle = tentative.change(directory, render)?.remove(0);
            if bundle.is_doubtful {
                tentative.keep();
                let files = directory.host(name)?;
                return Err(Failure::new(
                    Exit::Refused,
                    format!("the files drafted in {} need the corrections above", files.display()),
                ));
            }
            self.risks.settle(host.try_bundle(&bundle.bytes, purpose)?.reset_risks)
        });
        self.prepare(directory, tentative, new.ready()?, &others, role)
    }

    /// With `--prepare`, prepares a new site's `hosts`, and makes the other sites admit them. Returns `hosts`.
    fn prepare(
        &self,
        directory: &SetupDirectory,
        tentative: &Tentative,
        hosts: Vec<Host>,
        others: &Survey,
        role: Option<&sitegate_api::Role>,
    ) -> Result<Vec<Host>, Failure> {
        let name = &self.member.name;
        // A dry run has not copied another site's files for a new one.
        let of_other = || {
            others
                .members
                .iter()
                .find_map(|it| directory.fenced_text(&it.name))
                .filter(|_| role == Some(&sitegate_api::Role::Site))
        };
        if let Some(fenced) =
            directory.fenced_text(name).or_else(of_other).filter(|_| self.preparation.prepare)
        {
            let staying =
                others.members.iter().filter(|it| it.name != *name && it.role == sitegate_config::Role::Site);
            let sites = Vec::from_iter(
                staying.map(|it| (&it.name, &it.addresses[..])).chain([(name, &self.address[..])]),
            );
            let is_new = |host: &Host| hosts.iter().any(|new| std::ptr::eq(new, host));
            let all = others.reached.hosts.iter().chain(&hosts);
            let mut preparation =
                Preparation::new(all.clone(), &sites, |host| is_new(host).then(|| fenced.clone()))?;
            AdoptArgs::refuse_old_releases(all)?;
            preparation.plan(&[], &AdoptArgs::default(), self.member.dry_run)?;
            if !self.member.dry_run {
                tentative.keep();
                preparation.for_new_member(directory)?;
            }
        }
        Ok(hosts)
    }

    async fn deliver(
        &self,
        directory: &SetupDirectory,
        hosts: &[Host],
        place: &PlaceArgs,
    ) -> Result<(), Failure> {
        let name = &self.member.name;
        let config = client_of(place.resolve()?).config(None).await.map_err(too_old)?;
        if directory.update_formation(&config.text)? {
            errln!("saved the configuration in force as {}", directory.formation_file().display());
        }
        let bundles = directory.write_bundles(std::slice::from_ref(name)).inspect_err(|_| {
            errln!("{name} is added, but its bundle cannot be written; correct this, and run `sitegate bundle {name}`:");
        })?;
        for bundle in bundles.iter().filter(|_| hosts.is_empty()) {
            let path = bundle.path.display();
            errln!(
                "{path} holds a private key (mode 0600); copy it to {name}, and run `sitegate join {name}.bundle` there"
            );
        }
        hosts
            .iter()
            .try_for_each(|host| host.install_bundle(&bundles::read(directory, host)?, Purpose::Join))?;
        record(directory, hosts);
        Ok(())
    }

    fn request(&self, change: MembersChange) -> MembersRequest {
        let addresses = self.address.iter().map(ToString::to_string).collect();
        MembersRequest { addresses, ..self.member.request(change) }
    }
}

impl MemberArgs {
    async fn change_nodes(
        &self,
        dir: Option<&Path>,
        old: Option<&Address>,
        new: &[Address],
    ) -> Result<(), Failure> {
        let mut wait = self.how.wait.around(dir, None);
        wait.place.ssh.imply(true);
        let reason = self.how.reason.clone();
        nodes::Change { site: &self.name, old, new, reason, dry_run: self.dry_run }.make(&wait).await
    }

    fn request(&self, change: MembersChange) -> MembersRequest {
        MembersRequest {
            member: Some(self.name.to_string()),
            dry_run: self.dry_run,
            reason: self.how.reason.clone(),
            ..MembersRequest::new(change)
        }
    }
}

/// The formation's `text` after the change, apart from the new member's ID. `None` if the member to replace
/// is unknown.
fn with_member(
    text: &str,
    name: &MemberName,
    role: Option<&sitegate_api::Role>,
    addresses: &[Address],
) -> Option<String> {
    let mut file: toml::Table = text.parse().ok()?;
    let members = file.get_mut("member")?.as_array_mut()?;
    let has = |member: &toml::Value, key, value: toml::Value| member.get(key) == Some(&value);
    if !members.iter().any(|member| has(member, "name", name.as_str().into())) {
        let id = (1..).find(|id: &i64| !members.iter().any(|member| has(member, "id", (*id).into())))?;
        let keys = [("id", id.into()), ("name", name.as_str().into()), ("role", role?.to_string().into())];
        members.push(toml::Table::from_iter(keys.map(|(key, value)| (key.to_owned(), value))).into());
    }
    let member =
        members.iter_mut().find(|member| has(member, "name", name.as_str().into()))?.as_table_mut()?;
    member.insert("address".to_owned(), addresses.iter().map(ToString::to_string).collect::<Vec<_>>().into());
    Some(file.to_string())
}
