//! `sitegate member add`, `remove` and `replace` with `--node`: makes a site follow a change of its Pacemaker cluster.

use sitegate_api::{ApplyRequest, ConfigText};
use sitegate_config::{Address, FENCED_FILE, FORMATION_FILE, Formation, MemberName};
use sitegate_host::diagnostic::Source;
use sitegate_host::errln;
use sitegate_setup::cluster::nodes::with_addresses;
use sitegate_setup::cluster::{Cluster, Given};
use sitegate_setup::rollout::bundles::{self, Purpose};
use sitegate_setup::rollout::follow::{follow_host, record};
use sitegate_setup::rollout::installed::Installed;
use sitegate_setup::ssh::{Host, Reached};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

use crate::api::client::client_of;
use crate::cli::command::{self, WaitArgs, too_old};

pub(super) struct Change<'a> {
    pub(super) site: &'a MemberName,
    /// The address to remove, and the addresses to add.
    pub(super) old: Option<&'a Address>,
    pub(super) new: &'a [Address],
    pub(super) reason: Option<String>,
    pub(super) dry_run: bool,
}

fn refused(text: &str) -> Failure {
    Failure::new(Exit::Refused, format!("{text}; nothing was changed"))
}

impl Change<'_> {
    pub(super) async fn make(&self, wait: &WaitArgs) -> Result<(), Failure> {
        let (site, ssh) = (self.site, &wait.place.ssh);
        let ConfigText { version, text } =
            client_of(wait.place.resolve()?).config(None).await.map_err(too_old)?;
        let file = Source::new(FORMATION_FILE, text);
        let formation = Formation::parse_candidate(&file)?;
        let member = formation
            .sites()
            .find(|it| it.name == *site)
            .ok_or_else(|| refused(&format!("there is no site {site}")))?;
        let given = self.addresses(&member.addresses)?;
        let cluster = Cluster::find(&mut ssh.clone(), site, &given, Given::Nodes, &[])?;
        if let Some(unnamed) = cluster.addresses.get(given.len()) {
            let failure = refused(&format!("the cluster of {site} also has the node at {}", unnamed.host));
            return Err(failure
                .hint("remove it from the cluster first, or name it with `sitegate member add --node`"));
        }
        let mut reached = Reached::default();
        reached.reach(ssh, site, &given)?;
        let (mut staying, mut fresh) = (Vec::new(), Vec::new());
        for host in reached.ready()? {
            let is_set_up = Installed::on(&host)?.is_some_and(|it| it.files.contains_key(FENCED_FILE));
            if is_set_up && !self.new.iter().any(|it| host.is_at(it)) { &mut staying } else { &mut fresh }
                .push(host);
        }
        let directory = wait.place.own_setup_directory();
        if !fresh.is_empty() && directory.is_none() {
            return Err(refused("a new node needs the site's certificate")
                .hint("pass the directory that `sitegate create` wrote with --dir"));
        }
        let roster = cluster.roster();
        let set_roster = |host: &Host, dry_run: bool| {
            host.run("on-host roster", &serde_json::to_vec(&(&roster, dry_run)).expect("it has only strings"))
                .map(drop)
        };
        staying.iter().try_for_each(|host| set_roster(host, true))?;
        let result = format!("{site} has the nodes {}", roster.nodes.join(", "));
        if self.dry_run {
            return wait.print(&format!(
                "dry run: {}; nothing was changed",
                result.replacen(" has ", " would have ", 1)
            ));
        }
        let text = with_addresses(&file, site, &given)?;
        if given != member.addresses {
            let reason = self.reason.clone().or_else(|| Some(format!("change the nodes of {site}")));
            let request = ApplyRequest {
                text: Some(text.clone()),
                replaces: Some(version),
                reason,
                ..ApplyRequest::default()
            };
            command::Change::Config(request).give(wait).await?;
        }
        staying.iter().try_for_each(|host| set_roster(host, false))?;
        if let Some(directory) = directory {
            staying.iter().try_for_each(|host| follow_host(&directory, host))?;
            directory.update_formation(&text)?;
            directory.write_bundles(std::slice::from_ref(site))?;
            fresh.iter().try_for_each(|host| {
                host.install_bundle(&bundles::read(&directory, host)?, Purpose::AddedNode)
            })?;
            record(&directory, &fresh);
        }
        if let Some(old) = self.old.filter(|old| given.iter().all(|it| it.host != old.host)) {
            let mut gone = Reached::default();
            gone.reach(ssh, site, std::slice::from_ref(old))?;
            gone.on_each(|host| host.run("on-host leave-site", &[]).map(drop));
            gone.tolerate("stop its daemons yourself");
            errln!("note: {} still has the key of {site}; wipe it, or revoke that certificate", old.host);
        }
        wait.print(&result)
    }

    /// The site's addresses after the change. For a repeated command, they equal the present ones.
    fn addresses(&self, present: &[Address]) -> Result<Vec<Address>, Failure> {
        let stays = |it: &&Address| self.old.is_none_or(|old| old.host != it.host) || self.new.contains(it);
        let mut addresses = Vec::from_iter(present.iter().filter(stays).cloned());
        if addresses.iter().all(|it| self.new.contains(it)) {
            return Err(refused(&format!("{} has no other node", self.site)).hint("leave --node out"));
        }
        addresses.extend(self.new.iter().filter(|it| !present.contains(it)).cloned());
        Ok(addresses)
    }
}
