"""The role's decisions and files, without hosts. Needs ansible-core, and `sitegate` in PATH. The lab's suite `ansible` has real hosts."""

import copy
import os
import re
import sys
import tempfile
import tomllib
import unittest
from pathlib import Path
from unittest import mock

import yaml

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from plugins.module_utils.cli import Failure
from plugins.module_utils.host import DAEMONS
from plugins.modules.role_pacemaker import Cib, missing_constraints
from plugins.modules.ticket import state_of, steps
from plugins.plugin_utils import toml
from plugins.plugin_utils.bundles import converge
from plugins.plugin_utils.inventory import Inventory
from plugins.plugin_utils.plan import plan

ROLE = Path(__file__).resolve().parent.parent / "roles/sitegate"
MANUAL = Path(__file__).resolve().parents[2] / "docs/ansible.md"
ARBITRATOR = {"sitegate_role": "arbitrator"}
OLDER_SITEGATE = """#!/bin/sh
sitegate "$@" || exit
[ "$1" = create ] || exit 0
for word; do case $word in --dir=*) cd "${word#--dir=}";; esac; done
sed -i -e /^without-quorum/d -e 's/^failover-after.*/failover-after = "44s"/' formation.toml hosts/*/fenced.toml
"""
BARE_HOST = {
    "packaging": {"manager": "dnf", "architecture": "x86_64", "installed": {}},
    "daemons": {name: {"active": False, "enabled": False, "outdated": False} for name in DAEMONS},
    "fenced": "",
    **dict.fromkeys(("has_store", "has_certificates", "has_site_resource"), False),
    **dict.fromkeys(("view", "node", "directory")),
}


class Formation(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.hosts = {"paris": {}, "lyon": {}, "tiebreak": ARBITRATOR}
        self.surveys, self.packages = {}, ""
        self.options = {
            "formation": "acme",
            "tickets": {"db": {"unit": "mydb.service"}},
            "group": "sitegate",
            "program": "sitegate",
            "directory": str(self.directory),
            "formation_settings": {},
            "allow_removal": "true",
            "derive_again": "false",
            "renew_days": "90",
            "certificate_days": 0,
            **dict.fromkeys(("failover_within", "expire", "fence_within"), ""),
            **dict.fromkeys(("operators", "viewers", "revoked_users", "readmit"), []),
        }

    def inventory(self, limit=None):
        play = limit or list(self.hosts)
        settings = {"packages": self.packages, "member": {}, "fenced": {}}
        hostvars = {
            name: {
                "inventory_hostname_short": name,
                "sitegate_survey": self.surveys.get(name, BARE_HOST),
                "sitegate_host_settings": settings,
                **own,
            }
            for name, own in self.hosts.items()
        }
        variables = {
            "groups": {"sitegate": list(self.hosts)},
            "hostvars": hostvars,
            "ansible_play_hosts_all": play,
            "ansible_play_batch": play,
        }
        return Inventory.read(self.options, variables)

    def start(self, dead=()):
        """Creates the formation's files, and gives the hosts the surveys of a formation in which paris holds db."""
        converge(self.inventory(), check_mode=False)
        text = (self.directory / "formation.toml").read_text()
        members = [{**member, "reachable": member["name"] not in dead} for member in tomllib.loads(text)["member"]]
        for name in self.hosts:
            view = {"formation": "acme", "member": name, "standing": "voting", "members": members, "held": {"db": ["paris"]}}
            view |= {"config_version": 1, "config": {"version": 1, "text": text}}
            self.surveys[name] = {**copy.deepcopy(BARE_HOST), "has_store": True, "view": view}
            for daemon in self.surveys[name]["daemons"].values():
                daemon["active"] = True

    def test_a_second_run_changes_nothing_with_many_tickets(self):
        self.options["tickets"] = {f"web/{number}": {"unit": f"web{number}.service"} for number in range(100)}
        self.start()
        result = converge(self.inventory(), check_mode=False)
        self.assertEqual((result["changed"], result["transition"], result["formation"]), (False, None, None))

    def use_older_sitegate(self):
        """It derives no `without-quorum`, and another `failover-after`."""
        program = Path(self.enterContext(tempfile.TemporaryDirectory()), "sitegate")
        program.write_text(OLDER_SITEGATE)
        program.chmod(0o755)
        self.options["program"] = str(program)

    def failover_after(self):
        resources = tomllib.loads((self.directory / "hosts/paris/fenced.toml").read_text())["resource"]
        return {name: table["failover-after"] for name, table in resources.items()}

    def test_an_upgrade_changes_nothing_until_the_inventory_does(self):
        for has_record in (True, False):
            self.setUp()
            self.options["tickets"] = {"job": {"command": "/bin/job"}, "own": {"command": "/bin/own", "fenced": {"failover-after": "7s"}}}
            self.use_older_sitegate()
            self.start()
            if not has_record:
                (self.directory / ".derived.json").unlink()
            self.options["program"] = "sitegate"
            self.assertFalse(converge(self.inventory(), check_mode=False)["changed"])
            self.options["tickets"] = {"job": {"command": "/bin/job"}, "own": {"command": "/bin/other"}, "new": {"command": "/bin/new"}}
            self.assertNotIn("without-quorum", converge(self.inventory(), check_mode=False)["formation"])
            self.assertEqual(self.failover_after(), {"job": "44s", "own": "1s", "new": "1s"})
            self.options["derive_again"] = "true"
            self.assertIn("without-quorum", converge(self.inventory(), check_mode=False)["formation"])
            self.assertEqual(self.failover_after()["job"], "1s")

    def test_a_new_formation_is_quick_and_a_running_one_keeps_its_lease(self):
        def lease():
            text = converge(self.inventory(), check_mode=False)["formation"] or (self.directory / "formation.toml").read_text()
            return tomllib.loads(text)["ticket-defaults"]["expire"]

        self.assertEqual(lease(), "12s")
        self.options["formation_settings"] = {"heartbeat": "2s"}
        self.start()
        self.options["formation_settings"] = {}
        self.options["tickets"] = {**self.options["tickets"], "new": {"command": "/bin/new"}}
        self.assertEqual(lease(), "1m")
        self.options["derive_again"] = "true"
        self.assertEqual(lease(), "12s")

    def test_a_run_leaves_the_remembered_formation_alone(self):
        home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        with mock.patch.dict(os.environ, XDG_CONFIG_HOME=str(home)):
            self.start()
        self.assertEqual(list(home.iterdir()), [])

    def test_a_webhook_is_neither_shown_nor_readable_by_others(self):
        settings = {"packages": "", "member": {"notify": {"webhook": "https://hooks.example.net/services/s3cret"}}, "fenced": {}}
        self.hosts["paris"] = {"sitegate_host_settings": settings}
        for check_mode in (True, False):
            shown = str(converge(self.inventory(), check_mode))
            self.assertIn("hooks.example.net/<hidden ", shown)
            self.assertNotIn("s3cret", shown)
        self.assertEqual((self.directory / "hosts/paris/member.toml").stat().st_mode & 0o777, 0o600)

    def test_the_examples_of_the_manual_are_valid(self):
        blocks = [yaml.safe_load(block) for block in re.findall(r"```yaml\n(sitegate.*?)```", MANUAL.read_text(), re.DOTALL)]
        self.assertTrue(blocks)
        for block in blocks:
            group = block.get("sitegate", {"vars": block, "hosts": self.hosts})
            self.hosts = {name.partition(".")[0]: own or {} for name, own in group["hosts"].items()}
            self.options["tickets"] = group["vars"]["sitegate_tickets"]
            self.assertTrue(converge(self.inventory(), check_mode=True)["changed"])

    def test_a_ticket_can_be_manual_or_have_only_its_own_plan(self):
        plan_of_its_own = {"fence": [{"driver": "reboot"}]}
        self.options["tickets"] = {"db": {"unit": "mydb.service", "formation": {"manual": True}}, "own": {"fenced": plan_of_its_own}}
        self.start()
        self.assertEqual(tomllib.loads((self.directory / "hosts/paris/fenced.toml").read_text())["resource"]["own"], plan_of_its_own)

    def test_a_running_ticket_can_declare_that_a_kill_is_enough(self):
        self.start()
        self.options["tickets"]["db"]["kill_is_enough"] = ["mydb.service"]
        converge(self.inventory(), check_mode=False)
        levels = tomllib.loads((self.directory / "hosts/lyon/fenced.toml").read_text())["resource"]["db"]["fence"]
        self.assertEqual([level.get("kill-is-enough") for level in levels], [["mydb.service"], None])

    def test_the_transition_fits_the_old_and_the_new_plans(self):
        def with_timers(**seconds):
            return {name: {"unit": f"{name}.service", "formation": {"acquire-after": f"{each}s"}} for name, each in seconds.items()}

        self.options["tickets"] = with_timers(db=60, shorter=90, dropped=60)
        self.start()
        self.options["tickets"] = with_timers(db=90, shorter=60, added=60)
        self.options["tickets"]["db"]["formation"]["never"] = "lyon"
        between = tomllib.loads(converge(self.inventory(), check_mode=False)["transition"])["ticket"]
        self.assertEqual(between, {"db": {"acquire-after": "90s", "never": ["lyon"]}, "shorter": {"acquire-after": "90s"}})
        self.assertNotIn("resource.db", (self.directory / "hosts/lyon/fenced.toml").read_text())

    def test_a_held_ticket_does_not_become_manual_when_the_arbitrator_leaves(self):
        self.start()
        del self.hosts["tiebreak"]
        with self.assertRaisesRegex(Failure, "between manual and leased"):
            converge(self.inventory(), check_mode=True)

    def test_a_plan_that_does_not_fit_writes_nothing(self):
        self.options["tickets"]["db"]["formation"] = {"acquire-after": "1s"}
        with self.assertRaisesRegex(Failure, "invalid configuration"):
            converge(self.inventory(), check_mode=False)
        self.assertEqual(list(self.directory.iterdir()), [])

    def test_only_a_dead_member_leaves_before_its_successor_votes(self):
        for dead, leaving in (((), []), (("lyon",), [{"name": "lyon", "vacate": False}])):
            self.setUp()
            self.start(dead)
            self.hosts = {"paris": {}, "rome": {}, "tiebreak": ARBITRATOR}
            self.assertEqual(plan(self.inventory())["leaving"], leaving)

    def test_a_limit_removes_nobody_and_creates_no_formation(self):
        with self.assertRaisesRegex(Failure, "Missing from the play: lyon, tiebreak"):
            plan(self.inventory(["paris"]))
        self.start()
        self.assertEqual(plan(self.inventory(["paris"]))["leaving"], [])

    def test_a_ticket_is_new_only_if_the_formation_is_known_to_lack_it(self):
        self.assertEqual(plan(self.inventory())["new_tickets"], ["db"])
        self.start()
        self.options["tickets"]["web"] = {"unit": "web.service"}
        self.assertEqual(plan(self.inventory())["new_tickets"], ["web"])
        for survey in self.surveys.values():
            del survey["view"]["config"]
        self.assertEqual(plan(self.inventory())["new_tickets"], [], "a release that does not tell its configuration")
        for survey in self.surveys.values():
            survey["view"] = None
        self.assertEqual(plan(self.inventory())["new_tickets"], [], "all daemons are down")

    def test_the_holder_is_upgraded_last_and_each_host_gets_its_rpm(self):
        self.start()
        self.packages = str(self.directory)
        for name in ("sitegate-0.2.0+git1.ab-1.x86_64", "sitegate-0.2.0-1.aarch64", "sitegate-arbitrator-0.2.0-1.x86_64"):
            (self.directory / f"{name}.rpm").touch()
        self.surveys["lyon"]["packaging"]["installed"] = {"sitegate": "0.2.0+git1.ab-1"}
        planned = plan(self.inventory())
        self.assertEqual((planned["order"], planned["outdated"]), (["tiebreak", "lyon", "paris"], ["tiebreak", "paris"]))
        self.assertEqual(planned["hosts"]["tiebreak"]["packages"], [f"{self.directory}/sitegate-arbitrator-0.2.0-1.x86_64.rpm"])
        (self.directory / "sitegate-0.3.0-1.x86_64.rpm").touch()
        with self.assertRaisesRegex(Failure, "exactly one"):
            plan(self.inventory())


class Parts(unittest.TestCase):
    def test_the_specification_has_the_manuals_variables_and_the_defaults(self):
        specified = yaml.safe_load((ROLE / "meta/argument_specs.yml").read_text())["argument_specs"]["main"]["options"]
        self.assertLessEqual(set(re.findall(r"sitegate_\w+", MANUAL.read_text())), set(specified))
        for name, default in yaml.safe_load((ROLE / "defaults/main.yml").read_text()).items():
            self.assertEqual(specified[name].get("default", default), default, name)

    def test_text_stays_text_in_toml(self):
        odd = 'a "b" \\ \n\t\x1b\x7f é 😀 {{ x }}'
        document = {"name": odd, "tls": {"on": True}, "ticket": {"a.b/c": {"check": {"command": [odd], odd: 3}}}, "member": [{"id": 1}]}
        self.assertEqual(tomllib.loads(toml.text(document)), document)

    def test_a_ticket_moves_only_on_request(self):
        held, revoked = {"state": "granted", "holders": ["paris"], "paused": False}, {"state": "revoked", "holders": [], "paused": True}
        grant = {"state": "granted", "site": "lyon", "move": False, "once": False, "paused": None}
        self.assertEqual(steps(held, grant)[0], [])
        self.assertEqual(steps(held, grant | {"move": True})[0], ["move"])
        self.assertEqual(steps(revoked, grant | {"paused": False})[0], ["resume", "grant"])
        self.assertEqual(steps(revoked, grant | {"once": True})[0], [])
        manual = state_of({"wanted": "manual", "holder": None, "token": None, "paused": False})
        self.assertEqual((steps(manual, grant)[0], steps(manual, grant | {"once": True})[0]), (["grant"], []))

    def test_constraints_on_groups_and_tags_count(self):
        cib = Cib("""<configuration>
            <resources><group id="g"><primitive id="db"/></group><primitive id="web"/></resources>
            <tags><tag id="all"><obj_ref id="g"/></tag></tags>
            <constraints>
              <rsc_ticket id="web-needs-b" ticket="a"><resource_set><resource_ref id="all"/></resource_set></rsc_ticket>
            </constraints>
            </configuration>""")
        gates = {"a": {"resource": "db", "promoted": False}, "b": {"resource": "web", "promoted": True}}
        gates["c"] = {"resource": "elsewhere", "promoted": False, "optional": True}
        wanted = {"id": "web-needs-b-2", "rsc": "web", "ticket": "b", "rsc-role": "Promoted", "loss-policy": "demote"}
        self.assertEqual([constraint.attrib for constraint in missing_constraints(cib, gates, clustered=False)], [wanted])
