#!/usr/bin/env python3
"""A client that openapi-python-client generates from docs/openapi.json reads a live member: tests/generated_client.py PROGRAMS

It installs the generator from PyPI into a temporary directory.
"""

import json
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT))

from lab.rig.crowd import Crowd  # noqa: E402
from lab.rig.loopback import MEMBERS  # noqa: E402
from lab.rig.machine import until  # noqa: E402
from lab.rig.ready import is_ready  # noqa: E402

PATIENCE_S = 60
READ = """
import sys, httpx
from sitegate_client import Client
from sitegate_client.api.default import get_v1_explain_ticket, get_v1_members, get_v1_status

client = Client("http://localhost", httpx_args={"transport": httpx.HTTPTransport(uds=sys.argv[1])})
status = get_v1_status.sync(client=client)
assert (status.standing, status.tickets[0].holder, status.problems[0].id) == ("voting", "paris", "no-failover-target"), status
assert [it.role for it in get_v1_members.sync(client=client).members] == ["site", "site", "arbitrator"]
assert "paris" in get_v1_explain_ticket.sync("db", client=client).headline
"""


def main(programs):
    with tempfile.TemporaryDirectory(prefix="sitegate-client.") as scratch:
        tools, ground = Path(scratch, "tools/bin"), Path(scratch, "formation")
        subprocess.run([sys.executable, "-m", "venv", tools.parent], check=True)
        subprocess.run([tools / "pip", "install", "--quiet", "openapi-python-client==0.29.1"], check=True)
        generate = [tools / "openapi-python-client", "generate", "--path", ROOT / "docs/openapi.json", "--meta", "none"]
        subprocess.run(generate, check=True, cwd=scratch, env={"PATH": tools})
        ground.mkdir()
        crowd = Crowd(programs, ground, ["db"], 500, 20, 5)
        try:
            crowd.prepare()
            crowd.start()
            until("paris is ready", lambda: is_ready(json.loads(crowd.get("paris", "/v1/status"))), PATIENCE_S)
            for command in (["grant", "db", "--site", "paris"], ["standby", "lyon"]):
                crowd.run("sitegate", *command, "--socket", crowd.socket("paris"))
            until("there is a problem", lambda: json.loads(crowd.get("paris", "/v1/status"))["problems"], PATIENCE_S)
            subprocess.run([tools / "python", "-c", READ, crowd.socket("paris")], check=True, cwd=scratch)
        finally:
            crowd.end(list(MEMBERS))
            crowd.remove()
    print("the generated client has read the status, the members and an explanation")


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve())
