//! The longer texts of `--help`.

use sitegate_terminal::exit::Exit;

/// `examples`, followed by all exit codes.
#[must_use]
pub(crate) fn with_exit_codes(examples: &str) -> String {
    format!("{examples}\n\n{}", Exit::table())
}

/// The opening of `sitegate --help`.
pub(crate) const ABOUT: &str = "\
Run each service at only one site, with automatic failover

A ticket is the right to run a set of resources, and at most one site holds it. A holder that is cut off fences its \
resources before another site takes over, which prevents split brain. Commands record the desired state, wait until it has \
taken effect, and show what they wait for.";

pub(crate) const EXAMPLES: &str = "\
Examples:
  sitegate playground             try sitegate, without any configuration
  sitegate create                 set up a new formation
  sitegate status                 check whether all is well
  sitegate explain db             show why db is where it is
  sitegate history                show what happened
  sitegate grant db --site paris  run db at paris, with automatic failover
  sitegate move db --to lyon      move db to lyon";

pub(crate) const STATUS: &str = "\
Examples:
  sitegate status
  sitegate status db --json
  sitegate status --watch
  sitegate status db --consistent
  sitegate status --member tiebreak.example.net

The first line is the verdict: OK, WARNING or CRITICAL. The problems follow, each with its start time and runbook, and then \
the members and tickets.

The answer is one member's view. It can lag by a few seconds, or by more if that member is cut off. --consistent asks a \
quorum about one ticket, and fails without a quorum.

The exit code is 0 whenever the member answers. For monitoring, use `sitegate health`.";

pub(crate) const HEALTH: &str = "\
Examples:
  sitegate health
  sitegate health --member tiebreak.example.net
  sitegate health --json | jq .problems

Prints the most urgent problem of the whole formation, followed by performance data, in the format that Nagios and Icinga \
expect of a plugin.

Exit codes: 0 OK, 1 WARNING (redundancy is reduced), 2 CRITICAL (a service is down or at risk), 3 UNKNOWN (no answer, or an \
invalid command line).";

pub(crate) const HOLDS: &str = "\
Examples:
  sitegate holds web

In a crontab, put `/usr/sbin/sitegate holds web &&` before the job. Any user may run this. It does not stop a job that is \
running when the ticket moves; a gated timer or `sitegate run` does.";

pub(crate) const EXPLAIN: &str = "\
Example:
  sitegate explain db

Shows the ticket's holder and problems, who granted the ticket, its last move or failover with the cause, and which site \
would take over if the holder failed now.";

pub(crate) const SIMULATE_ABOUT: &str = "\
Forecast failover times and the effect of failures

Runs the real protocol and the fence daemon's deadline logic with your members, tickets and timing. Machines and network are \
simulated, thousands of times faster than real time. Needs no daemon, and changes nothing.";

pub(crate) const SIMULATE: &str = "\
Examples:
  sitegate simulate
  sitegate simulate /etc/sitegate/formation.toml
  sitegate simulate formation.toml --loss 5% --delay 80ms --seconds 2000000
  sitegate simulate formation.toml --json | jq .tickets

The simulation is harsher than a real network: lost packets are never retransmitted, and a failing machine loses power.

Exit codes: 0 success, 5 the formation is invalid, 8 the simulation found a safety violation (please report it).";

pub(crate) const VERIFY_ABOUT: &str = "\
Check the members' journals for split brain

Checks the journals' hash chains, orders the entries by the messages between members, and checks that each holder of a \
ticket had stopped before the next one started. Needs no daemon.";

pub(crate) const VERIFY: &str = "\
Examples:
  sitegate verify paris/journal lyon/journal tiebreak/journal
  sitegate verify paris=paris.jsonl lyon=lyon.jsonl --clock-uncertainty 0s
  sitegate verify */journal --ticket db --json | jq .verdict

Each journal is the directory `journal` in a member's state-dir, or the output of GET /v1/journal or `sitegate history \
--json`. The verdict `proven` means that no two holders overlapped. `consistent` means that no overlap was found, but \
evidence is missing.

Exit codes: 0 proven or consistent, 8 holders overlapped or another check failed, 9 a journal is missing or corrupt.";

pub(crate) const RUN_ABOUT: &str = "\
Run a command while this site holds a ticket

Waits until this site holds the ticket, then runs the command with SITEGATE_TICKET and SITEGATE_TOKEN in its environment. If \
the ticket is revoked or lost, the command gets SIGTERM. The fence daemon kills any remaining processes before another site \
takes over, even if `sitegate run` itself has died.";

pub(crate) const RUN: &str = "\
Examples:
  sitegate run --ticket batch -- /usr/local/bin/nightly --all
  sitegate run --ticket web --again -- /usr/sbin/nginx -g 'daemon off;'
  sitegate run --ticket db -- sh -c 'echo under token $SITEGATE_TOKEN'

Your user must be allowed to join the ticket: set join = { uid = [1000] } under [resource.TICKET] in fenced.toml.

Exit codes: the command's own, or 128 plus the number of the signal that killed it; 124 the ticket was lost, 126 the command \
cannot be executed, 127 the command was not found. Before the command has started: 1, 3, 6 and 7, as listed by `sitegate \
--help`.";

pub(crate) const GRANT_ABOUT: &str = "\
Grant a ticket to a site, with automatic failover

The site runs its checks, gets the votes of a quorum, arms its fence daemon and starts the resources. The grant lasts until \
you revoke it. If the site fails, another site takes over.";

pub(crate) const GRANT: &str = "\
Examples:
  sitegate grant db --site paris --wait-started
  sitegate grant db --site paris --dry-run
  sitegate grant db --site paris --no-wait --reason \"change 4711\"
  sitegate grant 'web/*' mail --site paris

Waits until the site holds the ticket, and warns if the start fails right away. The grant is refused if another site holds \
the ticket (use `sitegate move`), if the ticket is paused, or if the site is on standby or does not meet a prerequisite. \
Several tickets are granted or refused independently.

A manual ticket (`manual = true`) never fails over. The site first asks all other sites whether they hold the ticket. \
--force skips that, and causes split brain if the ticket is running elsewhere.

Exit codes: 0 the site holds the ticket, 1 at least one ticket was refused, 3 no member answers, 4 timed out: the request \
may still take effect. With --wait-started or --wait-commit: 7 the start failed.";

pub(crate) const REVOKE_ABOUT: &str = "\
Revoke a ticket and stop its resources

The holder runs its `stop` hook, runs its fence plan to make sure that nothing is left, and releases the ticket. An \
unreachable holder fences itself when its lease expires, and the command waits that long. One that needs no quorum keeps running.";

pub(crate) const REVOKE: &str = "\
Examples:
  sitegate revoke db
  sitegate revoke db --timeout 10m --reason \"migration\"
  sitegate revoke 'web/*'
  sitegate revoke db --site paris     for a manual ticket that two sites hold

Waits until the resources have stopped and no site can acquire the ticket. The ticket stays revoked until the next grant, \
even if all members restart.

Exit codes: 0 the ticket is revoked, 1 refused, 3 no member answers, 4 timed out: the request may still take effect.";

pub(crate) const ADD_TICKET_ABOUT: &str = "\
Add a ticket, with its fence plan and timers

Derives both from what the ticket gates, as `sitegate create` does. Each site needs the plan in its own files. With --ssh, the command \
sets all sites up. Otherwise run it as root at each site: it names those that are left, and adds the ticket at the last one.";

pub(crate) const ADD_TICKET: &str = "\
Examples:
  sitegate ticket add web --unit nginx --http-check http://localhost/ --ssh
  sitegate ticket add jobs --command '/usr/bin/worker' --failover-within 20s";

pub(crate) const FORGET_ABOUT: &str = "\
Delete the state of a ticket that is no longer configured

First remove the ticket from formation.toml, with `sitegate config apply` or a reload of every member. The holder then \
fences and releases the ticket. This command revokes the ticket, clears its paused state and attributes, and frees its \
registers. A new ticket of the same name starts clean, but never reuses a token.";

pub(crate) const FORGET: &str = "\
Examples:
  sitegate ticket forget old-db
  sitegate ticket forget old-db old-web --reason \"moved to the cloud\"

Exit codes: 0 the ticket is forgotten, 1 refused, 3 no member answers, 4 timed out: the request may still take effect.";

pub(crate) const MOVE_ABOUT: &str = "\
Move a ticket to another site

The new site runs its checks first; if they fail, nothing changes. Then the holder stops and fences the resources and \
releases the ticket, and the new site starts the resources.";

pub(crate) const MOVE: &str = "\
Examples:
  sitegate move db --to lyon --dry-run
  sitegate move db --to lyon --wait-started
  sitegate move 'web/*' mail --to lyon

Waits until the ticket and its followers have started at the new site. If the new site fails during the move, \
any other site may take the ticket.

--dry-run runs the new site's before-acquire check, shows the steps and the expected downtime, and exits with 1 if the move \
would be refused.

Exit codes: 0 the site holds the ticket, 1 at least one ticket was refused, 3 no member answers, 4 timed out: the request \
may still take effect, 7 a start failed.";

pub(crate) const PAUSE_ABOUT: &str = "\
Disable failover of a ticket; the holder keeps it

For maintenance. While a ticket is paused, no site acquires it, not even its last holder. The current holder keeps the \
ticket as long as it can renew the lease. If the lease expires, the holder fences as usual, and the ticket runs nowhere.";

pub(crate) const PAUSE: &str = "\
Examples:
  sitegate pause db --reason \"storage migration\"
  sitegate pause '*'
  sitegate pause db --unmanaged

Waits until no site can acquire the ticket. `sitegate resume` ends the pause.

Exit codes: 0 the ticket is paused, 1 refused, 3 no member answers, 4 timed out: the request may still take effect.";

pub(crate) const RESUME: &str = "\
Example:
  sitegate resume db

Also resumes a ticket that `sitegate recover` has paused, and resets the count for takeover-limit.";

pub(crate) const STANDBY_ABOUT: &str = "\
Move all tickets off a site, and keep them off

The site stops and fences its resources, and other sites take its tickets over. With --keep, the site keeps its tickets and \
only declines new ones.";

pub(crate) const STANDBY: &str = "\
Examples:
  sitegate standby paris
  sitegate standby paris --keep

Waits until the site holds no leased ticket or, with --keep, until it can acquire none. `sitegate online` ends the standby.

Exit codes: 0 the site is on standby, 1 refused, 3 no member answers, 4 timed out: the request may still take effect.";

pub(crate) const ONLINE: &str = "\
Example:
  sitegate online paris

Only tickets with `failback = true` move back automatically.";

pub(crate) const ATTEST_ABOUT: &str = "\
Declare a site dead, so that takeovers need not wait

You confirm that the site's resources have stopped and cannot start again by themselves. Other sites then take over without \
waiting for the site to fence. sitegate cannot check your statement. If it is wrong, two sites run the same service (split \
brain), and data may be lost. Your name and reason are recorded in the history.

The command needs a quorum, and is refused while the site still responds to any member.";

pub(crate) const ATTEST: &str = "\
Examples:
  sitegate attest-dead lyon --reason \"switched off at the rack, seen by Ann\"
  sitegate attest-dead lyon --ticket db --yes-i-have-seen-it-dead \\
      --reason \"power cut off by the PDU\"

Asks for confirmation twice on a terminal. A `confirmed` takeover from a dead site needs this command; a `timed` takeover \
only gets faster. A holder that runs alone, or has a manual ticket, does not stop by itself: silence alone proves nothing.

Exit codes: 0 other sites may take the tickets, 1 refused or not confirmed, 3 no member answers, 4 timed out: the request \
may still take effect.";

pub(crate) const READMIT_ABOUT: &str = "\
Readmit a member that has lost its disk

A member that has lost its state returns with a new identity. The other members quarantine it, because it no longer knows \
its earlier votes. Check that it is the machine that you expect, then readmit it.";

pub(crate) const READMIT: &str = "\
Example:
  sitegate member readmit lyon --reason \"new disk\"

Needs the votes of more than half of all members, without the readmitted one: both others of three, or all three others of \
four. A formation of two cannot readmit. The member votes again once it has recovered the state of its peers and all earlier \
leases have expired. If the lost host has a manual ticket or runs one alone, `sitegate attest-dead` must come first.

Exit codes: 0 the member is readmitted, 1 refused, 3 no member answers, 4 timed out: the request may still take effect.";

pub(crate) const CHECK: &str = "\
Examples:
  sitegate check
  sitegate check ./conf --json

Reads formation.toml, and member.toml and fenced.toml if they exist. Needs no daemon.

Exit codes: 0 the configuration is valid, 5 it is invalid or unsafe.";

pub(crate) const RELOAD: &str = "\
Examples:
  sitegate reload
  sitegate check && sitegate reload

Reloads every sitegate daemon of the host: sitegated or the arbitrator, sitegate-fenced, and sitegate-deputy. Prints each changed key \
with its old and new value. A daemon that finds an error keeps its old configuration.

You can change a fence plan and acquire-after together, in either direction. A shorter plan takes effect before acquire-after \
changes. A longer plan takes effect once the running leases carry an acquire-after that covers it.

After the first `sitegate config apply`, an edited formation.toml is refused: apply it instead.

With --member, the daemons of that member's host are reloaded. Other members, and other nodes of its site, are not.

Exit codes: 0 all changes are in force, 3 no member answers, 4 a change is not in force yet, 5 a daemon refused its files, \
6 permission denied.";

pub(crate) const INIT_ABOUT: &str = "\
Create this member's identity and store

Run this once on every new member, before its daemon first starts. The daemons never create a store themselves: a missing \
store is an error, because a member that has lost its earlier votes must not vote.";

pub(crate) const INIT: &str = "\
Examples:
  sitegate init
  sitegate init --config ./conf

An existing store is never replaced. On an arbitrator without this program, run `sitegate-arbitrator init`. On a further \
node of a site's cluster, run `sitegate site join`.

Exit codes: 0 the store is ready, 1 a damaged or foreign store exists, 5 the configuration is invalid, 7 the store cannot be \
written.";

pub(crate) const PLAYGROUND_ABOUT: &str = "\
Try a whole formation on this machine

Starts two sites, paris and lyon, and an arbitrator, tiebreak, on loopback, with their certificates and configuration in a \
temporary directory. The ticket db gates a process that writes to a shared file. Without --scenario, the playground shows \
live events, and commands to try in a second terminal. Ctrl-C stops the daemons and removes the directory.";

pub(crate) const PLAYGROUND: &str = "\
Examples:
  sitegate playground
  sitegate playground --scenario daemon-killed
  sitegate playground --scenario all --json
  sitegate playground --figures

The lease is 3 s, and acquire-after 2 s. Daemons that you kill stay down. Scenarios are judged by the shared file and the process table, not by the daemons' own reports.

Exit codes: 0 all scenarios passed, 1 a scenario failed, 7 the playground could not run.";

pub(crate) const COMPLETIONS: &str = "\
Examples:
  sitegate completions bash > /etc/bash_completion.d/sitegate
  sitegate completions zsh > ~/.zfunc/_sitegate
  sitegate completions fish > ~/.config/fish/completions/sitegate.fish";

pub(crate) const CREATE_ABOUT: &str = "\
Create a formation's configuration, CA and bundles

Run it on any machine: it needs neither root nor a network. It derives the timers, a fence plan and a health check from what each ticket \
gates. The plan's last level resets the host. On a terminal, the command asks for what is missing.

It writes formation.toml, hosts/NAME/, pki/ and one NAME.bundle per member. A bundle holds the member's private key. Copy each one to its \
host, and run `sitegate join` there. The command can be repeated, and never overwrites a different configuration.";

pub(crate) const CREATE: &str = "\
Examples:
  sitegate create
  sitegate create acme --site paris=192.0.2.1 --site lyon=192.0.2.2 \\
      --arbitrator tiebreak=192.0.2.3 --ticket db --unit mydb.service --ssh
  sitegate create acme --site paris=p1,p2 --site lyon=l1,l2 --arbitrator t=t1 \\
      --ticket db --pacemaker mydb --ticket web --pacemaker www
  sitegate create acme --site paris=p --site lyon=l --arbitrator t=t \\
      --ticket db --postgres /var/lib/postgresql/15/main
  sitegate create acme --site a=a --site b=b --arbitrator t=t \\
      --node-tickets pacemaker.service
  sitegate create acme --site paris=p --site lyon=l --arbitrator t=t \\
      --ticket db --patroni /etc/patroni/config.yml

Exit codes: 0 created, 1 the directory holds another configuration, 2 missing or invalid arguments.";

pub(crate) const JOIN_HOST_ABOUT: &str = "\
Set this host up from a bundle, and start its daemons

Installs the bundle's files, runs `check` and `init`, enables and starts the systemd units, and waits until the member votes. A new \
formation starts voting once all of its members have joined.

The command can be repeated. It keeps configuration files that exist, installs a renewed certificate, and never overwrites another \
formation or member.";

pub(crate) const JOIN_HOST: &str = "\
Examples:
  sitegate join paris.bundle
  sitegate join paris.bundle --no-wait
  ssh root@paris sitegate join - < paris.bundle

Exit codes: 0 joined, 1 refused, 4 timed out while waiting, 5 damaged bundle or invalid configuration, 6 not root, 7 a daemon did not \
start or reload.";

pub(crate) const BUNDLE_ABOUT: &str = "\
Write the bundles again, after you have edited their files

Checks formation.toml and the files in hosts/NAME/, and packs them with each member's certificate. A member without a certificate gets \
one, and a member without files gets those of another member of its role. A bundle holds the member's private key.";

pub(crate) const BUNDLE: &str = "\
Examples:
  sitegate bundle
  sitegate bundle paris --dir acme";

pub(crate) const ADD_ABOUT: &str = "\
Add a site or an arbitrator to the running formation

The new member is a learner until its host has connected and caught up, so a wrong address costs nothing: repeat the command with the \
right one, or run `sitegate member remove`. No ticket moves.

In the directory that `sitegate create` wrote, the command also updates formation.toml and writes NAME.bundle, with the files of another \
member of that role. Run `sitegate join` with it on the new host. Elsewhere, the command prints how to set the host up by hand. It then \
waits until the member votes.";

pub(crate) const ADD: &str = "\
Examples:
  sitegate member add rome --role site --address rome.example.net --ssh
  sitegate member add oslo --role arbitrator --address 192.0.2.7 --no-wait
  sitegate member add paris --node paris3.example.net

Exit codes: 0 the member votes, 1 refused, 3 no member answers, 4 timed out: repeat the command to wait again.";

pub(crate) const REMOVE_ABOUT: &str = "\
Remove a member, dead or alive, from the running formation

Refused if a site still holds tickets, or if the remaining voters would lack a quorum. The member's id is never used again. If the \
member returns, it learns that it was removed and stays out.";

pub(crate) const REMOVE: &str = "\
Examples:
  sitegate standby lyon && sitegate member remove lyon
  sitegate member remove tiebreak --dry-run
  sitegate member remove paris --node paris3.example.net

Exit codes: 0 the member is removed, 1 refused, 3 no member answers, 4 timed out: repeat the command to wait again.";

pub(crate) const REPLACE_ABOUT: &str = "\
Replace a member with a new host of the same name and role

Removes the member, then adds the new host under a new id. Until the new host votes, the formation has one voter fewer. If \
the old host still runs, you can keep the redundancy: add the new host under another name, then remove the old member.";

pub(crate) const REPLACE: &str = "\
Examples:
  sitegate member replace tiebreak --address new.example.net
  sitegate member replace paris --node paris2.example.net

Run it on any other member. For a new disk at the same address, use `sitegate member readmit`.

Exit codes: 0 the new host votes, 1 refused, 3 no member answers, 4 timed out: repeat the command to continue.";

pub(crate) const APPLY_ABOUT: &str = "\
Check a formation.toml on every member, and commit it

Shows a diff, has every reachable member check the file against its own hooks and fence plans, and commits it as a new version. If a \
member finds a problem, nothing is changed. Members that are down catch up when they return. If the file lists other members, they are \
added and removed one by one before the file is committed. A removal must be confirmed, on a terminal or with --yes.";

pub(crate) const APPLY: &str = "\
Examples:
  sitegate config show > formation.toml && $EDITOR formation.toml
  sitegate config apply formation.toml --dry-run
  sitegate config apply formation.toml --reason \"new ticket for mail\"

After the first apply, the formation no longer follows the members' own formation.toml. member.toml and fenced.toml always stay on their \
host. The file may have up to 768 KiB.

Exit codes: 0 the configuration is in force, 1 refused, 2 a removal needs --yes, 3 no member answers, 4 timed out: repeat the command to continue, \
5 the file is invalid.";

pub(crate) const CONFIG_SHOW: &str = "\
Examples:
  sitegate config show > formation.toml
  sitegate config show 3

The output keeps the comments, and always lists the current members.";

pub(crate) const ROLLBACK: &str = "\
Examples:
  sitegate config rollback
  sitegate config rollback 3 --reason \"expire was too short\"

Works like `sitegate config apply`, and makes a new version. It never changes the members. Without VERSION, a second rollback undoes the \
first, so scripts should name the version.";

pub(crate) const RECOVER_ABOUT: &str = "\
Continue after a majority of members is lost for good

You confirm that no gated resource runs at the dead members, and that their daemons will never start again with their old \
state. sitegate cannot tell this from a network partition. If the lost members return and reach only each other, they form a \
quorum of the old formation and grant tickets too. Two sites then run the same service (split brain), and data may be lost.

The survivors wait for the longest lease to expire, then continue alone with much higher tokens. Their state may be stale, \
so every leased ticket is paused, and the command prints each ticket's last known state. This cannot be undone.";

pub(crate) const RECOVER: &str = "\
Examples:
  sitegate recover --dead lyon,tiebreak --reason \"flooded\" --dry-run
  sitegate recover --dead lyon,tiebreak --reason \"flooded, seen by Ann\"

Asks twice on a terminal. Refused while a member named dead is reachable, while a survivor is not, or if the survivors have a quorum: \
then use `sitegate member remove`. Afterwards `sitegate resume` each ticket, and rebuild the formation with `sitegate member add`.

Exit codes: 0 the survivors continue, 1 refused or not confirmed, 3 no member answers, 4 timed out.";

pub(crate) const HAND_BACK_ABOUT: &str = "\
Run a group without sitegate for a while, as for a restore.

The ticket's whole group restarts under the distribution's own units at its holder, where each product's manual then \
applies. No other site can get the tickets, and nothing is copied, until `sitegate ticket adopt`. The load balancer's \
check keeps passing. This command implies --ssh.";

pub(crate) const ADOPT_ABOUT: &str = "\
Resume managing a group, or update its access rules.

After `sitegate ticket hand-back`, the group restarts under sitegate. The standby gets a new copy, and keeps its old \
data aside. A protected group keeps running, and only gets the access rules, keys and certificates that it lacks, as \
after a change of address. This command implies --ssh.";

pub(crate) const HAND_BACK: &str = "\
Examples:
  sitegate ticket hand-back db
  sitegate ticket adopt db
  sitegate ticket adopt db --data-from lyon";
