"""One formation under a nemesis: lays everything out, hurts it, and records what happens."""

import random
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor

from lab.judge.picture import draw
from lab.judge import checker
from lab.faults import kinds as faults
from lab.rig import names, scene
from lab.faults import scenarios
from lab.rig.booth import BoothFormation
from lab.rig.etcd import EtcdFormation
from lab.rig.formation import COMMAND_S_MAX, Formation
from lab.judge.history import Log, Tail, read_events, read_writes, writers_of
from lab.rig.idle import Idle
from lab.rig.machine import until
from lab.faults.nemesis import Nemesis
from lab.rig.network import Network, run
from lab.rig.watchdog import StandIn

# On top of what docs/configuration.md bounds: one duel of candidates (a lease more), and what starts on a busy machine.
DUELS, SLACK_S = 1, 3.0
# And what a thousand hooks take that two cores start, one after the other.
MANY_S, MANY_UP_S = 60.0, 300.0
COMMANDS_AT_ONCE = 8
LOOK_EVERY_S = 0.25
# A thousand writers make a long process table.
LOOK_AT_MANY_EVERY_S = 5.0
# How far a machine's clocks may be ahead of the lab's: some months.
AHEAD_S_MAX = 10_000_000
SYSTEMS = {"sitegate": Formation, "booth": BoothFormation, "etcd": EtcdFormation}


class Lab:
    """`ground` is in memory and vanishes with the lab; `directory` is what is kept."""

    # Places on the network beside those of the first members.
    spare_nodes = 1

    def __init__(self, options, ground, directory, say, system=None):
        self.options, self.directory, self.say = options, directory, say
        self.chance = random.Random(f"{options.seed} {options.members}")
        self.writes = directory / "writes"
        self.writes.touch()
        self.writes.chmod(0o666)
        self.starts = directory / "writes.starts"
        self.starts.touch()
        self.starts.chmod(0o666)
        self.log = Log(directory / "history.jsonl")
        clock = ground / "clock"
        clock.touch()
        run(["mount", "--bind", "/proc/self/ns/time", str(clock)])
        self.network = Network("lab", options.members + self.spare_nodes)
        self.network.make()
        self.formation = (system or SYSTEMS[options.sut])(options, self.network, ground, directory / "logs", self.writes, clock)
        self.machines, self.sites = self.formation.machines, self.formation.sites
        self.tickets = self.formation.tickets
        self.idle = Idle(self, getattr(self.formation, "idle", frozenset()))
        self.kinds = set(options.kinds.split(",")) if options.kinds else set(faults.KINDS)
        self.tail = Tail(self.writes, checker.PAUSE_S)
        self.looked = 0.0
        self.movers = []
        times = options.times
        self.failover_s = times.failover_s(len(self.sites))
        self.bound_s = self.failover_s + DUELS * times.lease_s + SLACK_S + (MANY_S if options.many else 0)

    def offsets(self):
        """Of CLOCK_BOOTTIME and CLOCK_MONOTONIC, in whole seconds; a machine's clocks are never below zero."""
        if self.options.scenario or self.options.latency or self.options.fencing:
            # To compare, nobody has anything to overcome but the scenario.
            return [0, 0]
        behind_max = int(time.monotonic()) - 10
        return [self.chance.randint(-behind_max, AHEAD_S_MAX) for _ in range(2)]

    # A run.

    def played(self, work):
        """The verdict, also of a run that has failed, and its picture."""
        try:
            work()
        except Exception:
            traceback.print_exc()
            self.verdict["ok"] = False
        verdict = {"members": self.options.members, **self.verdict}
        draw(self.directory, verdict)
        return verdict

    def chaos(self):
        """Returns the verdict."""
        def work():
            names.serve(self.network, {name: machine.node for name, machine in self.machines.items()}, self.formation.ground)
            self.formation.has_names = True
            self.formation.lone_tickets = self.tickets[1::2]
            self.bring_up(lambda index: self.sites[index % len(self.sites)])
            self.log("plan", faults=self.options.faults, seed=self.options.seed, members=self.options.members,
                     roles=self.formation.roles, failover_s=self.failover_s + self.options.times.expire_s / 2)
            Nemesis(self, self.chance, self.options.faults, self.say).run()
            self.end()
        return self.judged(work)

    def scenario(self):
        """One of those that compare systems; returns the verdict, of which only what writers wrote counts."""
        def work():
            self.bring_up(lambda _: scenarios.HOLDER)
            # Any phase of the renewals.
            scenarios.hold(self, self.options.times.expire_s / 2 + self.chance.uniform(0, self.options.times.expire_s / 2))
            at = self.log("begin", kind=self.options.scenario, id="scenario", member=scenarios.HOLDER)
            scenarios.SCENARIOS[self.options.scenario](self)
            self.log("heal", kind=self.options.scenario, id="scenario")
            self.log("revoking")
            self.began = at
        return self.judged(work)

    @scene.setting()
    def bring_up(self, place):
        self.formation.prepare()
        if self.options.watched:
            self.watchdogs = {name: StandIn(self, self.machines[name]) for name in self.sites}
            for watchdog in self.watchdogs.values():
                watchdog.start()
        self.formation.start(self.offsets)
        places = {ticket: place(index) for index, ticket in enumerate(self.tickets)}

        def grant(ticket):
            done, said = self.formation.grant(ticket, places[ticket])
            if not done:
                raise RuntimeError(f"{ticket} is not granted: {said}")
        self.for_all(grant)
        if self.options.many:
            until("all tickets are written", self.all_written, MANY_UP_S)
        else:
            until("all tickets are written", self.all_steady(time.monotonic(), 0.2))
        self.idle.start()
        self.log("running")

    def judged(self, work):
        try:
            work()
        except Exception as error:
            self.log("failed", what=repr(error))
            raise
        finally:
            self.verdict = checker.judge(read_writes(self.writes), read_events(self.directory / "history.jsonl"),
                                         self.tickets, self.bound_s)
            # No judgement, but the first thing to look at if something overlaps: a plan that failed kept no promise.
            self.verdict["fence_failures"] = sum(
                log.read_text(errors="replace").count("FENCE FAILED") for log in self.directory.glob("logs/*/sitegate-fenced.log"))
        return self.verdict

    def end(self):
        """Revokes everything: then nothing may run any more."""
        self.log("revoking")

        def revoke(ticket):
            done, said = self.formation.revoke(ticket, self.sites[0])
            if not done:
                self.hung(f"{ticket} is not revoked: {said}")
        self.for_all(revoke)
        self.idle.end()
        self.tail.read_on()
        try:
            until("the last writer ends", lambda: not writers_of(str(self.writes)), self.failover_s)
        except TimeoutError:
            for ticket, site, token in writers_of(str(self.writes)):
                self.hung(f"a writer of {ticket} at {site}, token {token}, is left after the revoke")
        self.log("ended", starts=read_events(self.starts))

    def for_all(self, command):
        """Some at a time; raises what the first raised."""
        with ThreadPoolExecutor(COMMANDS_AT_ONCE) as pool:
            list(pool.map(command, self.tickets))

    def hung(self, what):
        self.log("hung", what=what)
        self.say(f"HUNG: {what}")

    # What the nemesis asks for.

    def look(self):
        now = time.monotonic()
        self.tail.read_on()
        if now > self.looked + (LOOK_AT_MANY_EVERY_S if self.options.many else LOOK_EVERY_S):
            self.looked = now
            self.log("processes", writers=writers_of(str(self.writes)))

    def holders(self):
        self.tail.read_on()
        return sorted({write.site for write in self.tail.last.values()})

    def tokens(self):
        """Under which token each ticket was last written, or may run."""
        self.tail.read_on()
        return {**{ticket: write.token for ticket, write in self.tail.last.items()}, **self.idle.tokens()}

    def expect_kept(self, before):
        for ticket in sorted(t for t, token in self.tokens().items() if token != before.get(t)):
            self.hung(f"{ticket} was lost, and no fault explains it")

    def grant_again(self, site):
        """Has a site give up its tickets for longer than E/4, and keep them for two leases when it has them again."""
        mine = [ticket for ticket, write in self.tail.last.items() if write.site == site]
        expire_s = self.options.times.expire_s
        for ticket in mine:
            self.log("revoke", ticket=ticket)
            done, said = self.formation.revoke(ticket, site)
            if not done:
                self.hung(f"{ticket} is not revoked: {said}")
        self.watch_for(expire_s / 2)
        for ticket in mine:
            began = self.log("move", ticket=ticket, to=site)
            done, said = self.formation.grant(ticket, site)
            self.log("moved", ticket=ticket, to=site, began=began, done=done, said=said[-200:])
            if not done:
                self.hung(f"{ticket} is not granted again: {said}")
        until("all tickets are written", self.all_steady(time.monotonic(), 0.2), self.bound_s)
        tokens = self.tokens()
        self.watch_for(2 * expire_s)
        self.expect_kept(tokens)

    def watch_for(self, seconds):
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self.look()
            time.sleep(0.05)

    def all_written(self):
        self.look()
        return all(ticket in self.tail.last for ticket in self.tickets)

    def all_steady(self, after, for_s):
        def steady():
            self.look()
            return all(self.tail.is_steady(ticket, after, for_s) for ticket in self.tickets)
        return steady

    def recover(self, healed):
        """Waits until everything is as before; says how long it took."""
        try:
            until("all tickets are held", self.all_steady(healed, checker.STEADY_S), self.bound_s + checker.STEADY_S)
        except TimeoutError as error:
            self.say(f"HUNG: {error}")
        took = time.monotonic() - healed - checker.STEADY_S
        try:
            until("tickets with nothing to run are held", self.idle.all_held, self.bound_s)
        except TimeoutError as error:
            self.hung(str(error))
        for name in self.machines:
            try:
                until(f"{name} is well", lambda: self.formation.is_well(name), self.bound_s)
            except TimeoutError as error:
                self.hung(str(error))
        return f"recovered within {max(0.0, took):.1f} s"

    def move_something(self, chance, at):
        ticket, site = chance.choice(self.tickets), chance.choice(self.sites)
        through = chance.choice(self.sites)

        def mover():
            time.sleep(max(0.0, at - time.monotonic()))
            began = self.log("move", ticket=ticket, to=site)
            done, said = self.formation.move(ticket, site, through)
            self.log("moved", ticket=ticket, to=site, began=began, done=done, said=said[-200:])

        self.movers.append(threading.Thread(target=mover, daemon=True))
        self.movers[-1].start()

    def finish_moves(self):
        """A command ends, done or not, and what it moved is written, before the next round."""
        for mover in self.movers:
            mover.join(2 * COMMAND_S_MAX)
            if mover.is_alive():
                self.hung("a move does not return")
        if self.movers:
            try:
                until("what was moved is written", self.all_steady(time.monotonic(), 0.2), self.bound_s)
            except TimeoutError as error:
                self.hung(str(error))
        self.movers = []
