//! The longer texts of `--help`.

use crate::terminal::exit::Exit;

/// `examples`, followed by all exit codes.
#[must_use]
pub(crate) fn with_exit_codes(examples: &str) -> String {
    format!("{examples}\n\n{}", Exit::table())
}

/// What this is.
pub(crate) const ABOUT: &str = "\
Decides which site of a formation may run what

A ticket is the right to run a set of resources. At most one site holds it; if that site is lost, it fences itself, and \
another one takes over. Commands write down what you want, wait until it holds, and say what they wait for.";

pub(crate) const EXAMPLES: &str = "\
Examples:
  sitegate playground             try all of this, without any configuration
  sitegate status                 who holds what, until when, who is reachable
  sitegate grant db --site paris  paris holds db, or others if paris is lost
  sitegate move db --to lyon      lyon holds it instead
  sitegate explain db             why is it where it is?";

pub(crate) const STATUS: &str = "\
Examples:
  sitegate status
  sitegate status db --json
  sitegate status --watch
  sitegate status db --consistent
  sitegate status --member tiebreak.example.net

What a member reports is what it knows; it may lag behind by a heartbeat or two, or by more if it is cut off. --consistent \
asks a majority about one ticket, and fails if there is none.

UNTIL: if the holder is asked, how long it goes on unless it is renewed; if another member is asked, for how long that one \
guards the lease, that is, votes for no other site unless the holder gives the ticket up.";

pub(crate) const EXPLAIN: &str = "\
Example:
  sitegate explain db

Says who has promised what, which lease or guard runs until when, which check failed, and what would happen next and when, \
as the member you ask sees it.";

pub(crate) const SIMULATE_ABOUT: &str = "\
Simulate a formation: failovers, losses, what failures cost

Runs the protocol and the fence daemon's deadman as they are shipped, with your members, tickets and times, on simulated \
machines with a simulated network, thousands of times faster than real time. Needs no daemon, and changes nothing.";

pub(crate) const SIMULATE: &str = "\
Examples:
  sitegate simulate
  sitegate simulate /etc/sitegate/formation.toml
  sitegate simulate formation.toml --loss 5% --delay 80ms --seconds 2000000
  sitegate simulate formation.toml --json | jq .tickets

A frame that is lost is lost for good here, and machines that fail lose their power; TCP resends what a real network loses, \
which costs time and not the frame.

Exit codes: 0 shown, 5 the formation is invalid, 8 the simulation broke an invariant: please report it.";

pub(crate) const VERIFY_ABOUT: &str = "\
Prove from the members' journals that no two tenures overlapped

Reads the journals of all members, checks their hash chains, orders what happened by what must have led to what, and shows \
for every tenure of every ticket that it had ended when the next began, or where it had not. Needs no daemon.";

pub(crate) const VERIFY: &str = "\
Examples:
  sitegate verify paris/journal lyon/journal tiebreak/journal
  sitegate verify paris=paris.jsonl lyon=lyon.jsonl --clock-uncertainty 0s
  sitegate verify */journal --ticket db --json | jq .verdict

Give the directory `journal` below a member's state-dir, what /v1/journal returned, or what `sitegate history --json` printed. \
`proven` is shown; `consistent` means that nothing contradicts it and something is missing, which it says.

Exit codes: 0 proven or consistent, 8 tenures overlapped or another check failed, 9 a journal cannot be used.";

pub(crate) const RUN_ABOUT: &str = "\
Run a command while this site holds a ticket, and end it in time

Waits until the ticket is held here, runs the command with SITEGATE_TICKET and SITEGATE_TOKEN in its environment, and exits with \
its exit code. When the ticket is taken away or lost, the command gets SIGTERM, and whatever is left of it is killed by this \
site's fence daemon before another site takes over, also if `sitegate run` itself has died.";

pub(crate) const RUN: &str = "\
Examples:
  sitegate run --ticket batch -- /usr/local/bin/nightly --all
  sitegate run --ticket web --again -- /usr/sbin/nginx -g 'daemon off;'
  sitegate run --ticket db -- sh -c 'echo under token $SITEGATE_TOKEN'

fenced.toml has to let your user join the ticket: join = { uid = [1000] } in [resource.TICKET].

Exit codes: that of the command (128 and the signal's number if a signal ended it); 124 the ticket was lost, 126 the command \
cannot be executed, 127 there is no such command; 1, 3, 6 and 7 as below `sitegate --help`, before anything has run.";

pub(crate) const GRANT_ABOUT: &str = "\
Let a site hold a free ticket, or another site if it is lost

The site runs its checks, a majority agrees, the site's fence daemon is armed, and the resources are started. The grant \
lasts until it is revoked: if the site is lost, another one takes the ticket over.";

pub(crate) const GRANT: &str = "\
Examples:
  sitegate grant db --site paris
  sitegate grant db --site paris --no-wait --reason \"change 4711\"
  sitegate grant 'web/*' mail --site paris

Waits until the site holds the ticket, with its fence daemon armed, and has been heard since the command was given. Refused if another site holds it (move it instead), if \
it is paused, or if the site is on standby or does not pass its checks. Of several tickets each is refused or granted by itself.

A manual ticket (`manual = true`) is held until somebody revokes it. The site asks all others first; if one does not answer, `--force` \
does without that. Should it run there, both sites run it.

Exit codes: 0 the site holds it, 1 refused, or some of several were, 3 nobody answers, 4 not yet: it may still take effect.";

pub(crate) const REVOKE_ABOUT: &str = "\
Let nobody hold a ticket

The holder stops its resources (the hook `stop`, minutes if need be), then its fence plan makes sure that nothing is left, then it gives the \
ticket up. A holder that cannot be reached fences by itself; the others wait until it must have.";

pub(crate) const REVOKE: &str = "\
Examples:
  sitegate revoke db
  sitegate revoke db --timeout 10m --reason \"migration\"
  sitegate revoke 'web/*'
  sitegate revoke db --site paris     of a manual ticket that two sites hold

Waits until nothing of it runs anywhere and no tenure can begin. A revoke stays in force through restarts of everything, \
until the next grant.

Exit codes: 0 nobody holds it, 1 refused, 3 nobody answers, 4 not yet: it may still take effect.";

pub(crate) const FORGET_ABOUT: &str = "\
Let nothing be left of a ticket that no configuration has any more

Remove it from formation.toml first, with `sitegate config apply` or a reload of every member: whoever holds it fences it then, and gives it up. No member \
lists it any more. This also revokes it and clears its pause and its attributes, so that a new ticket of the same name starts clean. Its registers \
are freed, and its tokens are never used again.";

pub(crate) const FORGET: &str = "\
Examples:
  sitegate ticket forget old-db
  sitegate ticket forget old-db old-web --reason \"moved to the cloud\"

Exit codes: 0 nothing is left of it, 1 refused, 3 nobody answers, 4 not yet: it may still take effect.";

pub(crate) const MOVE_ABOUT: &str = "\
Let another site hold a ticket

First the other site is asked, and its checks must pass, or nothing is touched. Then the holder stops, fences and gives the \
ticket up, and the other site takes it.";

pub(crate) const MOVE: &str = "\
Examples:
  sitegate move db --to lyon
  sitegate move 'web/*' mail --to lyon

Waits until the other site holds it and has been heard since. If that dies meanwhile, any willing site takes the ticket.

Exit codes: 0 the site holds it, 1 refused, 3 nobody answers, 4 not yet: it may still take effect.";

pub(crate) const PAUSE_ABOUT: &str = "\
Allow no new tenures of a ticket; a current one continues

For maintenance: nothing is taken over while it lasts, not even by the same site. The holder goes on as long as it can renew; \
if it loses the ticket, it fences as always, and nobody takes it.";

pub(crate) const PAUSE: &str = "\
Examples:
  sitegate pause db --reason \"storage migration\"
  sitegate pause '*'

Waits until no tenure can begin any more. `sitegate resume` ends it.

Exit codes: 0 paused, 1 refused, 3 nobody answers, 4 not yet: it may still take effect.";

pub(crate) const RESUME: &str = "\
Example:
  sitegate resume db

Also ends the pause that a ticket gives itself after too many takeovers.";

pub(crate) const STANDBY_ABOUT: &str = "\
Let a site take no tickets, and keep none

What it holds is stopped, fenced and taken over by other sites. With --keep it keeps what it has and takes nothing new.";

pub(crate) const STANDBY: &str = "\
Examples:
  sitegate standby paris
  sitegate standby paris --keep

Waits until the site holds nothing (with --keep: until it can take nothing new). `sitegate online` ends it.

Exit codes: 0 it holds, 1 refused, 3 nobody answers, 4 not yet: it may still take effect.";

pub(crate) const ONLINE: &str = "\
Example:
  sitegate online paris

Nothing moves back by itself, unless a ticket says `failback = true`.";

pub(crate) const ATTEST_ABOUT: &str = "\
Vouch that a lost site is dead, so that others need not wait

You vouch that nothing of the site's tickets runs there any more, and that nothing will start there by itself. The other \
members then hand its tickets on without waiting for it to fence. If you are wrong, two sites run the same thing at once, \
and data may be lost. sitegate cannot check this. Your name and your reason are kept in the history.

It still takes a majority, and is refused while any member still hears the site.";

pub(crate) const ATTEST: &str = "\
Examples:
  sitegate attest-dead lyon --reason \"switched off at the rack, seen by Ann\"
  sitegate attest-dead lyon --ticket db --yes-i-have-seen-it-dead \\
      --reason \"power cut off by the PDU\"

Asks twice on a terminal. Needed where takeover is `confirmed`; elsewhere it saves the waiting.

Exit codes: 0 its tickets are free for others, 1 refused or not confirmed, 3 nobody answers, 4 not yet.";

pub(crate) const READMIT_ABOUT: &str = "\
Take back a member that lost its disk

A member whose state was lost comes back with a new identity. The others do not count its votes: it may have forgotten what \
it had promised. Once you know that it is the machine you expect, readmit it.";

pub(crate) const READMIT: &str = "\
Example:
  sitegate member readmit lyon --reason \"new disk\"

Takes more than half of all members, the readmitted one not counted: both others of three, all three others of four. It is \
impossible with two members. The member votes again once it has learnt what the others know and every lease that it may have \
forgotten has ended.

Exit codes: 0 it is back, 1 refused, 3 nobody answers, 4 not yet: it may still take effect.";

pub(crate) const CHECK: &str = "\
Examples:
  sitegate check
  sitegate check ./conf --json

Asks no daemon: reads formation.toml, and member.toml and fenced.toml if they are there.

Exit codes: 0 good, 5 invalid, or a promise would be broken.";

pub(crate) const RELOAD: &str = "\
Examples:
  sitegate reload
  sitegate check && sitegate reload

Reloads every sitegate daemon of the host: sitegated or the arbitrator, sitegate-fenced, and sitegate-deputy. Prints each changed key \
with its old and new value. A daemon that finds a mistake keeps its old configuration.

You can change a fence plan and acquire-after together, in either direction. A shorter plan takes effect before acquire-after \
changes. A longer plan takes effect once the running leases carry an acquire-after that covers it.

After the first `sitegate config apply`, an edited formation.toml is refused: apply it instead.

With --member, the daemons of that member's host are reloaded. Other members, and other nodes of its site, are not.

Exit codes: 0 all changes are in force, 3 no member answers, 4 a change is not in force yet, 5 a daemon refused its files, \
6 permission denied.";

pub(crate) const INIT_ABOUT: &str = "\
Create this member's identity and store, once

Run it on every new member before its daemon is started for the first time. The daemons only open what this created: a \
store that has vanished is an error there, never a first start, since a member that has forgotten its promises must not vote.";

pub(crate) const INIT: &str = "\
Examples:
  sitegate init
  sitegate init --config ./conf

On arbitrators without this program: sitegate-arbitrator init. Refused if there is a store already.

For one more node of a site that is a cluster: sitegate site join.

Exit codes: 0 created, 1 there is one already, 5 the configuration is invalid, 7 it could not be written.";

pub(crate) const PLAYGROUND_ABOUT: &str = "\
Try and judge a whole formation on this machine

Makes a temporary directory with a CA, certificates and configuration, and starts the daemons of two sites, paris and lyon, \
and of an arbitrator, tiebreak, on loopback. The ticket db gates a process that writes to a shared file. Without --scenario \
it shows live what happens, and commands to try from a second terminal, until Ctrl-C; nothing is left behind.";

pub(crate) const PLAYGROUND: &str = "\
Examples:
  sitegate playground
  sitegate playground --scenario daemon-killed
  sitegate playground --scenario all --json
  sitegate playground --figures

Scenarios are judged from the shared file and the process table, never from what a daemon says.

Exit codes: 0 everything held, 1 something did not, 7 it could not be played.";

pub(crate) const COMPLETIONS: &str = "\
Examples:
  sitegate completions bash > /etc/bash_completion.d/sitegate
  sitegate completions zsh > ~/.zfunc/_sitegate
  sitegate completions fish > ~/.config/fish/completions/sitegate.fish";

pub(crate) const ADD_ABOUT: &str = "\
Add a site or an arbitrator to the running formation

The new member is a learner until its host has connected and caught up, so a wrong address costs nothing: repeat the command with the \
right one, or run `sitegate member remove`. The command prints how to set up the new host, and waits until the member votes. No ticket moves.";

pub(crate) const ADD: &str = "\
Examples:
  sitegate member add rome --role site --address rome.example.net
  sitegate member add oslo --role arbitrator --address 192.0.2.7 --no-wait

Exit codes: 0 the member votes, 1 refused, 3 no member answers, 4 not yet: repeat the command to wait again.";

pub(crate) const REMOVE_ABOUT: &str = "\
Remove a member, dead or alive, from the running formation

Refused if a site still holds tickets, or if the remaining voters would lack a quorum. The member's id is never used again. If the \
member returns, it learns that it was removed and stays out.";

pub(crate) const REMOVE: &str = "\
Examples:
  sitegate standby lyon && sitegate member remove lyon
  sitegate member remove tiebreak --dry-run

Exit codes: 0 the member is removed, 1 refused, 3 no member answers, 4 not yet: repeat the command to wait again.";

pub(crate) const REPLACE_ABOUT: &str = "\
Replace a member by a new host with the same name and role

Removes the member, then adds the new host under a new id. Until the new host votes, the formation has one voter less. That costs \
nothing if the old host is dead. If it still runs, keep the redundancy by adding the new host under another name and then removing \
the old one.";

pub(crate) const REPLACE: &str = "\
Example:
  sitegate member replace tiebreak --address new.example.net

Run it on any other member. For a new disk at the same address, use `sitegate member readmit`.

Exit codes: 0 the new host votes, 1 refused, 3 no member answers, 4 not yet: repeat the command to continue.";

pub(crate) const APPLY_ABOUT: &str = "\
Check a formation.toml on every member, and commit it

Shows a diff, has every reachable member check the text against its own hooks and fence plans, and commits it as a new version. If a \
member finds a problem, nothing is changed. Members that are down catch up when they return. If the text lists other members, they are \
added and removed one by one before the text is committed. A removal must be confirmed, on a terminal or with --yes.";

pub(crate) const APPLY: &str = "\
Examples:
  sitegate config show > formation.toml && $EDITOR formation.toml
  sitegate config apply formation.toml --dry-run
  sitegate config apply formation.toml --reason \"new ticket for mail\"

After the first apply, the formation no longer follows the members' own formation.toml. member.toml and fenced.toml always stay on their \
host. The text may have up to 768 KiB.

Exit codes: 0 the text is in force, 1 refused, 2 a removal needs --yes, 3 no member answers, 4 not yet: repeat the command to continue, \
5 the text is invalid.";

pub(crate) const CONFIG_SHOW: &str = "\
Examples:
  sitegate config show > formation.toml
  sitegate config show 3

The text keeps its comments, and always lists the current members.";

pub(crate) const ROLLBACK: &str = "\
Examples:
  sitegate config rollback
  sitegate config rollback 3 --reason \"expire was too short\"

Works like `sitegate config apply`, and makes a new version. It never changes the members. Without VERSION, a second rollback undoes the \
first, so scripts should name the version.";

pub(crate) const RECOVER_ABOUT: &str = "\
Continue without a majority that is gone for good

You vouch that nothing a ticket gates runs at the dead members, and that their daemons will never start again with their old state. \
sitegate cannot tell this from a network partition. Lost members that come back and reach only each other are a majority of the old \
formation: they grant tickets too, two sites run the same thing at once (split brain), and data may be lost.

The survivors wait out the longest lease, then continue alone with much higher tokens. Their state may be stale, so every ticket with a \
lease is paused, and the command prints what is known of each. This cannot be undone.";

pub(crate) const RECOVER: &str = "\
Examples:
  sitegate recover --dead lyon,tiebreak --reason \"flooded\" --dry-run
  sitegate recover --dead lyon,tiebreak --reason \"flooded, seen by Ann\"

Asks twice on a terminal. Refused while a member named dead is reachable, while a survivor is not, or if the survivors are a majority: \
then use `sitegate member remove`. Afterwards `sitegate resume` each ticket, and rebuild the formation with `sitegate member add`.

Exit codes: 0 the survivors continue, 1 refused or not confirmed, 3 no member answers, 4 not yet.";
