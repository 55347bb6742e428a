"""What programs can see of a version: flags, exit codes, routes, JSON fields, metrics, the fence socket and the hooks' variables.

Each function returns a set of facts. Every fact of the old version must also be one of the new version.
"""

import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from builds import LAST_RELEASE, PROGRAMS, ROOT, git
from formation import DAEMONS, MANUAL, Formation, expect
from upgrades import JOURNALS

# The fields that say which kind of object this is. Each kind has its own fields.
TAGS = ("kind", "event", "reply", "found")
# Whether these are set depends on the moment, so only their names are compared.
MOMENTARY = {"round", "parked", "next", "warnings", "guard_remaining_ms", "heard_ago_ms", "problem", "refusal", "bar", "cohort"}
# The kinds that every run of this story produces. Others depend on timing.
KINDS = {"started", "command", "intent", "candidate", "acquired", "held", "relinquishing", "receipt", "fenced", "released"}
EVENTS = {"accepted", "done", "refused", "armed", "started", "stopped", "fencing", "receipt"}

COMMANDS = (
    "grant db --site lyon --wait-commit",
    "move db --to paris --wait-commit",
    "move db --to lyon --wait-commit",
    "move db --to paris --wait-commit --reason back",
    "grant db --site lyon",
    "grant db --site tiebreak",
    "grant db --site nowhere",
    "grant nothing --site paris",
    "grant p* shop/* --site paris --wait-commit",
    "pause paused",
    "move paused --to lyon",
    "resume paused",
    "pause paused --unmanaged",
    "resume paused --reason repaired",
    "grant revoked --site paris",
    "revoke revoked --token 1",
    "revoke revoked --no-stop",
    "revoke revoked",
    f"grant {MANUAL} --site paris --wait-commit",
    "attr set db replica current",
    "attr set db other 1",
    "attr delete db other",
    "standby lyon --keep",
    "online lyon",
    "member readmit lyon",
    "ticket forget db",
    "attr set db replica current --if-version 0",
    "move db --to lyon --dry-run",
    "move db --to lyon --dry-run --force",
    "config apply paris/formation.toml --dry-run",
    "config rollback",
    "member remove lyon --dry-run",
    "attest-dead paris --reason test --yes-i-have-seen-it-dead",
    "reload",
)
# Each is run with and without --json.
QUESTIONS = (
    "status",
    "status db --consistent",
    "status --all",
    "status --holder paris",
    "status nothing",
    "status --socket nowhere",
    "explain db",
    "explain nothing",
    "history --limit 1000",
    "attr list db",
    "attr get db replica --consistent",
    "health",
    "member list",
    "config show",
    "config history",
    "fence status",
    "fence history",
    "fence test",
    "check paris",
    "check nowhere",
    "pki show pki/paris",
    f"verify {' '.join(f'stored/{journal}' for journal in JOURNALS)}",
    "verify nowhere",
)
WITHOUT_JSON = ("attr get db replica", "run --ticket paused -- false", "run --ticket paused -- /nowhere", "init --config none", "unknown")
QUERIES = (
    "/v1/status?consistent=db",
    "/v1/status?ticket=d*&holder=paris&state=held&after=a&limit=1",
    "/v1/status?unknown=1",
    "/v1/watch?ticket=db",
    "/v1/explain/nothing",
    "/v1/history?ticket=db&limit=1000",
    "/v1/fence/history?ticket=db&limit=100",
    "/metrics?unknown=1",
    "/metrics/tickets?ticket=db&holder=paris",
    "/nothing",
)
POSTS = (
    {"command": "grant", "ticket": "revoked", "site": "paris", "reason": "again", "request": 7, "timeout_ms": 20_000, "force": False},
    {"command": "revoke", "tickets": ["revoked"], "member": None, "keep": False},
    {"command": "set-attribute", "ticket": "db", "attribute": "lag", "value": "0"},
    {"command": "unknown"},
)


def fields(value: object, path: str) -> Iterator[str]:
    if isinstance(value, list):
        for item in value:
            yield from fields(item, f"{path}[]")
    elif isinstance(value, dict):
        tags = {tag: value[tag] for tag in TAGS if isinstance(value.get(tag), str)}
        if ("kind" in tags and "hash" in value and tags["kind"] not in KINDS) or tags.get("event", "done") not in EVENTS:
            return
        path += "".join(f"<{tag}>" for tag in tags.values())
        for name, inner in value.items():
            yield f"{path}.{name}"
            if name == "code":
                yield f"{path}.code is {inner}"
            if name not in MOMENTARY:
                yield from fields(inner, f"{path}.{name}")
    elif value is not None:
        yield f"{path} is {'a number' if type(value) in (int, float) else 'a boolean' if type(value) is bool else 'a string'}"


def json_fields(text: str, source: str) -> Iterator[str]:
    """Of one document, or of one on each line."""
    try:
        documents = [json.loads(text)]
    except ValueError:
        documents = [json.loads(line) for line in text.splitlines() if line.startswith("{")]
        # Only a slow refusal is preceded by `accepted`.
        if documents and documents[-1].get("event") == "refused":
            documents = documents[-1:]
    for document in documents:
        yield from fields(document, f"{source}: field ")


def flags(programs: Path) -> set[str]:
    facts, commands = set(), [[program] for program in PROGRAMS]
    for command in commands:
        text = subprocess.run([programs / command[0], *command[1:], "--help"], capture_output=True, text=True, check=True).stdout
        name = f"`{' '.join(command)}`"
        facts.add(f"command {name}")
        for option, description in re.findall(r"^ +((?:-\w, )?--[\w-]+)(.*(?:\n(?! +-|\S).*)*)", text, re.MULTILINE):
            facts |= {f"{name} has {flag}" for flag in option.split(", ")}
            # A default of several words is prose.
            for kind, value in re.findall(r"\[(default|env):\s+([^\s\]=]+)[\]=]", description):
                facts.add(f"{name} has {option.split()[-1]} with {kind} {value}")
        facts |= {f"{name} lists exit code {code}" for code in re.findall(r"^ +(\d+)  \w", text, re.MULTILINE)}
        for listing in re.findall(r"^(?:[\w ]+ c|C)ommands:\n((?:  .*\n)+)", text, re.MULTILINE):
            commands += [[*command, word] for word in re.findall(r"^  (\S+)", listing, re.MULTILINE) if word != "help"]
    return facts


def command_line(formation: Formation, daemons: Path, programs: Path) -> set[str]:
    """Plays a story with the command line in `programs`."""
    formation.start(dict.fromkeys(DAEMONS, daemons))
    # What `verify` reports of journals that are being written depends on the moment.
    (formation.directory / "stored").symlink_to(ROOT / "tests/stored/3b42b4c")
    facts = set()
    lines = [f"{line} --json" for line in COMMANDS + QUESTIONS]
    for line in (*lines, *QUESTIONS, *WITHOUT_JSON):
        done = formation.sitegate(line, programs=programs, check=False)
        facts.add(f"`sitegate {line}` exits with {done.returncode}")
        if line.endswith("--json"):
            facts.update(json_fields(done.stdout, f"`sitegate {line}`"))
    formation.expect_no_accident()
    return facts


def api(formation: Formation) -> set[str]:
    """Needs the state that `command_line` leaves. Asks for every route in the last release's source."""
    routes = re.findall(r'"(.*)"', git("grep", "-ho", r'\.route("[^"]*"', LAST_RELEASE, "--", "crates/*/src/*"))
    # The others belong to the web page and the Kubernetes driver, which have sockets of their own.
    routes = [route for route in routes if route.startswith(("/v1/", "/healthz", "/metrics"))]
    expect("/v1/status" in routes, "cannot find the routes in the source of the last release")
    paths = [route.replace("{ticket}", "db") for route in routes] + list(QUERIES)
    requests = [(member, path, None) for member in ("paris", "tiebreak") for path in paths]
    facts = set()
    for member, path, body in (*requests, ("paris", "/v1/reload", {}), *(("paris", "/v1/commands", body) for body in POSTS)):
        code, text = formation.http(member, path, body)
        name = f"GET {path} at {member}" if body is None else f"POST {path} {json.dumps(body)}"
        facts |= {f"{name} gives {code}", *json_fields(text, name)}
        if path.startswith("/metrics"):
            facts |= {f"{name}: metric {metric}" for metric in re.findall(r"^# TYPE (.*)", text, re.MULTILINE)}
            facts |= {f"{name}: series {series}" for series in re.findall(r"^\w+(?:\{.*\})?", re.sub(r'="[^"]*"', "", text), re.MULTILINE)}
    return facts


def fence_socket(formation: Formation) -> set[str]:
    """Takes a resource that is no ticket through its life, as a program of a user's would."""
    now = formation.ask_fence_daemon("paris", op="status")["now"]
    deadline = {clock: ns + 60 * 10**9 for clock, ns in now.items()}
    resource: dict[str, object] = {"resource": "no-ticket"}
    token = resource | {"token": 5}
    requests: list[tuple[str, dict[str, object]]] = [
        ("hello", {"watch": False}),
        ("quiet", {}),
        ("start", token),
        ("arm", token | {"deadline": deadline, "incarnation": 1}),
        ("extend", {"incarnation": 1, "set": [{"deadline": deadline, "resources": [["no-ticket", 5], ["nothing", 1]], "together": True}]}),
        ("start", token),
        ("watch", resource),
        ("say", resource | {"attributes": {"lag": "0"}}),
        ("status", {}),
        ("deadlines", {}),
        ("stop", token),
        ("fence", token | {"reason": "test"}),
        ("arm", token | {"deadline": deadline}),
        ("join", resource),
        ("history", resource | {"limit": 20}),
        ("test", {"resource": "db"}),
        ("unknown", {}),
    ]
    facts: set[str] = set()
    for number, (op, rest) in enumerate(requests):
        reply = formation.ask_fence_daemon("paris", id=number, op=op, **rest)
        facts.update(fields(reply, f"request {number} on the fence socket, `{op}`: field "))
    return facts


def everything(formation: Formation, programs: Path) -> set[str]:
    facts = command_line(formation, programs, programs) | api(formation) | fence_socket(formation)
    for hook in ("before-acquire", "start", "stop", "fence"):
        variables = re.findall(r"^SITEGATE_\w+", (formation.directory / f"environment-{hook}").read_text(), re.MULTILINE)
        facts |= {f"the {hook} hook gets {variable}" for variable in variables}
    return facts


def expect_kept(old: set[str], new: set[str]) -> None:
    lost = sorted(old - new)
    listed = "".join(f"\n    {fact}" for fact in lost[:20])
    expect(not lost, f"{len(lost)} of {len(old)} facts of the last release no longer hold:{listed}")
