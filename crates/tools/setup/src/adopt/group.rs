//! The workstation's part of `ticket hand-back` and `ticket adopt` (docs/backups.md).

use std::collections::BTreeSet;

use sitegate_api::TicketStatus;
use sitegate_config::{Address, MemberName};
use sitegate_host::few::few;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

use super::hand_back::{Action, Order};
use super::machine::Done;
use super::remote::{Call, Remote};
use super::sequence::Preparation;
use super::standing::Standing;
use crate::changes::message::{Contents, Site, data};

/// A ticket with its leaders and followers. A follower that is revoked stays out.
pub struct GroupState {
    /// The ticket that the user has named.
    name: String,
    /// The head comes first.
    tickets: Vec<Standing>,
    state: State,
    /// The site that has the group's data.
    site: String,
}

/// Who runs a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Its site holds it.
    Held,
    /// An operator has replaced the data at its site, without a hand-back.
    Replaced,
    /// Its site runs it without sitegate.
    HandedBack,
    /// It is handed back, and its site has stopped it or is attested dead.
    Suspended,
    /// No site holds it.
    Vacant,
}

/// The procedure that `ticket adopt` uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    /// Completes the sites' preparation.
    Repair,
    /// Takes the services over from their own units.
    Readopt,
    /// Starts them under their own units first, since an adoption asks running servers.
    RestartAndReadopt,
    /// Stops them wherever they run, and grants the tickets to the chosen site.
    GoBack,
    /// Stops them too, but they were handed back to the chosen site. That site starts and adopts them.
    Return,
}

/// The result of `ticket adopt`.
#[derive(Debug, PartialEq, Eq)]
pub enum Adopted {
    /// The group was already adopted, and nothing had to change.
    Already,
    /// The dry run's finding.
    Would(String),
    /// The preparation is complete.
    Repaired,
    /// This site runs the group without sitegate, because an adoption needs the host that is missing.
    Lent(String),
    /// This site runs the group under sitegate.
    At(String),
}

impl GroupState {
    /// The group of `name` among `tickets`, which are its head and all that follow that. Its site is `chosen` if the
    /// quorum knows of none.
    ///
    /// # Errors
    /// The group has never been granted.
    pub fn new(name: &str, tickets: &[TicketStatus], chosen: Option<&str>) -> Done<Self> {
        let (heads, followers): (Vec<_>, Vec<_>) =
            tickets.iter().filter(|it| it.listed).partition(|it| it.with.is_none());
        Self::of(name, heads.into_iter().chain(followers).map(Standing::from).collect(), chosen)
    }

    pub(super) fn of(name: &str, mut tickets: Vec<Standing>, chosen: Option<&str>) -> Done<Self> {
        let is_wanted = |it: &Standing| it.is_granted || it.handed_back.is_some();
        let head = tickets
            .first()
            .cloned()
            .ok_or_else(|| refused(&format!("the formation has no ticket {name}")))?;
        tickets.retain(|it| is_wanted(it) || !is_wanted(&head));
        let in_sync = || {
            tickets.iter().flat_map(|it| &it.marks).find(|(_, is_yes)| **is_yes).map(|(site, _)| site.clone())
        };
        let (state, site) = if let Some(it) = tickets.iter().find_map(|it| it.handed_back.clone()) {
            (if it.stopped { State::Suspended } else { State::HandedBack }, it.site)
        } else if let Some(site) = tickets.iter().find_map(|it| it.replaced_at.clone()) {
            (State::Replaced, site)
        } else if let Some(site) = tickets.iter().find_map(|it| it.holder.clone()) {
            (State::Held, site)
        } else {
            let site = in_sync().or(head.preferred).or(chosen.map(str::to_owned));
            (
                State::Vacant,
                site.ok_or_else(|| refused(&format!("no site holds {name}")).hint("grant it first"))?,
            )
        };
        Ok(Self { name: name.to_owned(), tickets, state, site })
    }

    /// The site that has the group's data.
    #[must_use]
    pub fn site(&self) -> &str {
        &self.site
    }

    /// The tickets, for a sentence.
    #[must_use]
    pub fn listed(&self) -> String {
        few(self.tickets.iter().map(|it| &it.ticket))
    }

    /// The tickets with replicated data.
    #[must_use]
    pub fn replicas(&self) -> Vec<String> {
        self.tickets.iter().filter(|it| !it.marks.is_empty()).map(|it| it.ticket.clone()).collect()
    }

    /// Whether a site holds the tickets.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.state == State::Held
    }

    /// Whether its site runs it without sitegate.
    #[must_use]
    pub fn is_handed_back(&self) -> bool {
        self.state == State::HandedBack
    }

    /// Whether `ticket adopt` can do without the hosts of all sites but `data_from`.
    #[must_use]
    pub fn goes_back(&self, data_from: Option<&str>) -> bool {
        self.way(data_from) == Way::GoBack
    }

    /// The advice for a dead host that `ticket adopt` needs.
    #[must_use]
    pub fn cure_for_dead_host(&self) -> String {
        let Self { name, site, .. } = self;
        format!(
            "if {site} is dead, run `sitegate attest-dead {site}` and `sitegate ticket adopt {name} --data-from SITE`; \
             replace any other dead host with `sitegate member replace`"
        )
    }

    fn way(&self, data_from: Option<&str>) -> Way {
        match self.state {
            State::Vacant if data_from.is_some() => Way::GoBack,
            _ if data_from.is_some_and(|it| it != self.site) => Way::GoBack,
            State::Held | State::Vacant => Way::Repair,
            State::HandedBack => Way::Readopt,
            State::Suspended | State::Replaced => Way::RestartAndReadopt,
        }
    }

    fn names(&self) -> BTreeSet<String> {
        self.tickets.iter().map(|it| it.ticket.clone()).collect()
    }
}

/// One run of either command.
pub struct GroupCommand<'a, R> {
    /// The group as it was when the command began.
    pub group: &'a GroupState,
    /// The hosts that answer.
    pub hosts: &'a [R],
    /// All sites, with their addresses.
    pub sites: &'a [(&'a MemberName, &'a [Address])],
    /// The reason for the history.
    pub reason: Option<String>,
    /// Whether to change nothing.
    pub dry_run: bool,
}

impl<R: Remote> GroupCommand<'_, R> {
    /// Gives the services to their own units at the group's site.
    ///
    /// # Errors
    /// The site could not run them, the operator declines, or they do not serve afterwards.
    pub fn hand_back(&self) -> Done {
        let GroupState { name, site, .. } = self.group;
        if self.dry_run || !self.group.is_handed_back() {
            self.order(site, Action::Check)?;
        }
        if self.dry_run {
            return Ok(());
        }
        if !self.group.is_handed_back() {
            let all = self.group.listed();
            R::confirm(&format!(
                "This restarts {all} at {site}. Nothing is replicated or fails over until `sitegate ticket adopt {name}`."
            ))?;
        }
        self.order(site, Action::Start)
    }

    /// Puts the group under sitegate again, with the data at `data_from` or else at its own site.
    ///
    /// # Errors
    /// The data is in doubt, the operator declines, or a step fails.
    pub fn adopt(&self, data_from: Option<&str>) -> Done<Adopted> {
        let site = data_from.unwrap_or(&self.group.site);
        let (source, _) = (self.sites.iter().find(|(name, _)| name.as_str() == site))
            .ok_or_else(|| refused(&format!("there is no site {site}")).hint("name one with --data-from"))?;
        let mut way = self.group.way(data_from);
        if way != Way::Repair {
            let sites = self.preparation()?.survey(&self.group.names(), source)?;
            data_from.map_or_else(|| self.refuse_empty(&sites, site), |_| Ok(()))?;
            let services =
                || sites.iter().filter(|it| it.name == site).flat_map(|it| it.facts.services.values());
            // An undo without a quorum has left the services with their own units.
            let runs_ungated = services().all(|it| it.gated.is_none() && it.is_running);
            if self.group.state == State::Vacant && site == self.group.site && runs_ungated {
                way = Way::Repair;
            } else if way == Way::GoBack && services().any(|it| it.gated.is_none() && it.is_enabled) {
                way = Way::Return;
            }
        }
        let all = self.group.listed();
        let start = if data_from.is_some() { Action::Insist } else { Action::Start };
        match way {
            Way::Repair => {}
            Way::Readopt if self.dry_run => {}
            Way::Readopt => self.order(site, start)?,
            Way::RestartAndReadopt => {
                self.order(site, Action::Check)?;
                let statement = format!(
                    "{all} would restart at {site} without sitegate, and only then be checked and adopted"
                );
                if self.dry_run {
                    return Ok(Adopted::Would(statement));
                }
                R::confirm(&format!(
                    "This starts {all} at {site} without sitegate, and then adopts the data there."
                ))?;
                self.order(site, start)?;
            }
            Way::GoBack | Way::Return => {
                let statement = self.offer(site)?;
                if self.dry_run {
                    return Ok(Adopted::Would(format!("this would {statement}")));
                }
                R::confirm(&format!("This will {statement}."))?;
                self.go_back(site, if way == Way::Return { Action::Insist } else { Action::Serve })?;
                if way == Way::Return && !self.has_all_hosts() {
                    return Ok(Adopted::Lent(site.to_owned()));
                }
            }
        }
        self.prepare(source, way)
    }

    /// Takes the sites through the stages. After [`Way::Return`], that makes the other site the standby.
    fn prepare(&self, source: &MemberName, way: Way) -> Done<Adopted> {
        let mut preparation = self.preparation()?;
        if matches!(way, Way::RestartAndReadopt | Way::GoBack | Way::Return) {
            preparation.set_confirmed();
        }
        let is_handed_back = matches!(way, Way::Readopt | Way::RestartAndReadopt | Way::Return);
        preparation.adopt_again(&self.group.names(), source, is_handed_back, self.dry_run)?;
        Ok(match way {
            Way::Repair if !preparation.has_work() => Adopted::Already,
            _ if self.dry_run => Adopted::Would(String::new()),
            Way::Repair => Adopted::Repaired,
            _ => Adopted::At(source.to_string()),
        })
    }

    /// A host that has replaced a dead one has that one's name, and none of its data.
    fn refuse_empty(&self, sites: &[Site], site: &str) -> Done {
        for Standing { ticket, .. } in &self.group.tickets {
            let is_empty = data(ticket, sites).any(|(at, it)| at == site && it.contents <= Contents::Empty);
            if let Some((other, _)) =
                data(ticket, sites).find(|(_, it)| is_empty && it.contents > Contents::Empty)
            {
                let hint =
                    format!("go back to that with --data-from {other}, or insist with --data-from {site}");
                return Err(refused(&format!("{site} has no data for {ticket}, but {other} has")).hint(hint));
            }
        }
        Ok(())
    }

    /// Fails unless the group can return to `site`. Returns the effect, worded to follow "will".
    fn offer(&self, site: &str) -> Done<String> {
        let stale = Vec::from_iter(
            self.group.tickets.iter().filter(|it| !it.marks.is_empty() && it.marks.get(site) != Some(&true)),
        );
        if let Some(Standing { ticket, .. }) = stale.iter().find(|it| !it.copies.contains(site)) {
            return Err(refused(&format!("{site} has no complete copy of {ticket}")));
        }
        self.order(site, Action::Offer { stops_others: self.has_all_hosts() })?;
        for Standing { ticket, .. } in stale {
            R::say(&format!("warning: the copy of {ticket} at {site} may be older than the hand-back"));
        }
        let (all, others) = (
            self.group.listed(),
            few(self.sites.iter().map(|(name, _)| name).filter(|it| it.as_str() != site)),
        );
        let statement = format!("stop {all} at {others}, and serve the data at {site}");
        if self.group.replicas().is_empty() {
            return Ok(statement);
        }
        R::say(&format!(
            "note: all writes at {others} since the hand-back are abandoned; the data there is moved aside"
        ));
        Ok(statement)
    }

    /// Stops the group at the other sites, and runs `start` at `site`. If that fails, the first site runs the group
    /// again.
    fn go_back(&self, site: &str, start: Action) -> Done {
        let first = &*self.group.site;
        // After a hand-back, the quorum accepts no third site's report that it has stopped.
        let may_run = |name: &&str| *name != site && (self.group.state == State::Vacant || *name == first);
        let mut others =
            self.hosts.iter().filter(|it| !it.is_further()).map(|it| it.member().as_str()).filter(may_run);
        let moved = others
            .try_for_each(|other| self.order(other, Action::Stop))
            .and_then(|()| self.order(site, start));
        let Err(failure) = moved else { return Ok(()) };
        let state = if self.group.is_handed_back() && self.host(first).is_ok() {
            // The quorum refuses the start unless the other site has stopped, or never began.
            let _ = self.order(site, Action::Stop);
            self.order(first, Action::Insist).map(|()| format!("{first} runs the group again"))
        } else {
            Err(Failure::new(failure.exit, "repeat the command"))
        };
        let state = state.unwrap_or_else(|it| format!("THE GROUP MAY BE DOWN: {}", it.text()));
        Err(Failure::new(failure.exit, format!("{}\n{state}", failure.text())))
    }

    fn preparation(&self) -> Done<Preparation<'_, R>> {
        Preparation::new(self.hosts, self.sites, |_| None)
    }

    fn has_all_hosts(&self) -> bool {
        self.sites.iter().all(|(name, _)| self.host(name.as_str()).is_ok())
    }

    fn host(&self, site: &str) -> Done<&R> {
        let host = self.hosts.iter().find(|host| host.member().as_str() == site);
        host.ok_or_else(|| refused(&format!("{site} is no host that ssh can reach")))
    }

    fn order(&self, site: &str, action: Action) -> Done {
        let order = Order { action, tickets: self.group.names(), reason: self.reason.clone() };
        self.host(site)?
            .call(Call::HandBack, &serde_json::to_string(&order).expect("it has only strings"))
            .map(drop)
    }
}

fn refused(text: &str) -> Failure {
    Failure::new(Exit::Refused, format!("{text}; nothing was changed"))
}
