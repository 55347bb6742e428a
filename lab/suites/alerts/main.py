"""`--suite alerts`: real Prometheus and Alertmanager, with the files in conf/prometheus, watch a formation that breaks.

They run on the lab's spare node and listen on its loopback. Only the members' domain differs from the shipped files.
"""

import json
import math
import os
import shutil
import signal
import subprocess
import time
from pathlib import Path
from typing import Any

from lab import ROOT
from lab.judge.verdict import read_verdict
from lab.rig import names
from lab.rig.machine import until
from lab.rig.monitored import HOLDER, OTHER_SITE, Json, MonitoredLab
from lab.rig.network import address, run
from lab.rig.text import replaced

CONF = ROOT / "conf"
# As in the shipped files.
PROMETHEUS, ALERTMANAGER, WEBHOOK_PORT = "127.0.0.1:9090", "127.0.0.1:9093", 5001
EXPECTED = {"holder-unreachable", "service-down", "fencing-fails"}
# Released names whose units promtool objects to. Each has a successor in seconds.
OLD_METRICS = ("sitegate_certificate_days_left", "sitegate_ticket_remaining_milliseconds")
PATIENCE_S = 120
# The exit code of curl when it cannot verify the server's certificate.
UNVERIFIED = 60


class Monitoring:
    """Prometheus, Alertmanager and a webhook receiver. They end with the lab's PID namespace."""

    def __init__(self, lab: MonitoredLab) -> None:
        self.lab, self.began = lab, time.time()
        self.enter: list[str] = lab.network.enter(lab.network.nodes)
        self.etc: Path = lab.formation.ground / "prometheus"
        self.received: Path = lab.directory / "webhook.jsonl"

    def install(self) -> None:
        pki = self.lab.formation.ground / "pki"
        run([self.lab.formation.program("sitegate"), "pki", "issue", "--pki", str(pki), "--viewer", "prometheus"])
        shutil.copytree(CONF / "prometheus", self.etc)
        shutil.copytree(pki / "viewer-prometheus", self.etc / "sitegate")
        configuration = self.etc / "prometheus.yml"
        configuration.write_text(replaced(configuration.read_text(), ".example.net", names.host(""), 3))
        run(["promtool", "check", "config", "--lint-fatal", str(configuration)])
        run(["promtool", "test", "rules", str(self.etc / "sitegate-rules.test.yml")])

    def start(self) -> None:
        self.received.touch()
        names.start_helper(self.lab.network, self.lab.network.nodes, "webhook.py", str(WEBHOOK_PORT), str(self.received))
        self.serve("prometheus-alertmanager", f"--config.file={self.etc}/alertmanager.yml", f"--storage.path={self.etc}/alerts",
                   f"--web.listen-address={ALERTMANAGER}", "--cluster.listen-address=")
        self.serve("prometheus", f"--config.file={self.etc}/prometheus.yml", f"--storage.tsdb.path={self.etc}/data",
                   f"--web.listen-address={PROMETHEUS}")
        until("Prometheus scrapes all members", lambda: len(self.series("up == 1")) == len(self.lab.machines), PATIENCE_S)

    def serve(self, *argv: str) -> None:
        with open(self.lab.directory / f"{argv[0]}.log", "w") as log:
            subprocess.Popen([*self.enter, *argv], stdin=subprocess.DEVNULL, stdout=log, stderr=log, env={"PATH": os.environ["PATH"]})

    def curl(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        line = [*self.enter, "curl", "--silent", "--show-error", "--noproxy", "*", "--max-time", "30", *arguments]
        return subprocess.run(line, capture_output=True, text=True)

    def scrape(self, host: str) -> subprocess.CompletedProcess[str]:
        """Gets the metrics with curl, which verifies the member's certificate."""
        bundle = self.etc / "sitegate"
        return self.curl("--fail", "--cacert", f"{bundle}/ca.pem", "--cert", f"{bundle}/prometheus.pem",
                         "--key", f"{bundle}/prometheus.key", f"https://{host}:{self.lab.formation.port}/metrics")

    def series(self, query: str) -> list[Json]:
        """The result of a query for each second so far; empty while Prometheus starts."""
        parameters = {"query": query, "start": self.began, "end": time.time(), "step": 1}
        done = self.curl(f"http://{PROMETHEUS}/api/v1/query_range",
                         *(word for name, value in parameters.items() for word in ("--data-urlencode", f"{name}={value}")))
        if not done.stdout.startswith("{"):
            return []
        answer = json.loads(done.stdout)
        if answer["status"] != "success":
            raise RuntimeError(f"{query}: {answer['error']}")
        return list(answer["data"]["result"])

    def delivered(self) -> list[Json]:
        whole_lines = self.received.read_text().split("\n")[:-1]
        return [alert for line in whole_lines for alert in json.loads(line)["alerts"] if alert["status"] == "firing"]


def check_metrics(monitoring: Monitoring) -> list[str]:
    complaints = []
    for member in monitoring.lab.machines:
        page = monitoring.scrape(names.host(member))
        if page.returncode != 0:
            raise RuntimeError(f"{member}: {page.stderr.strip()}")
        done = subprocess.run(["promtool", "check", "metrics"], input=page.stdout, capture_output=True, text=True)
        complaints += [f"promtool check metrics at {member}: {line}" for line in (done.stdout + done.stderr).splitlines()
                       if line and not line.startswith(OLD_METRICS)]
    return complaints


def check_renewal(monitoring: Monitoring) -> None:
    """curl refuses an address that the certificate lacks, and accepts it after a renewal and a reload."""
    lab = monitoring.lab
    pki, ip = lab.formation.ground / "pki", address(lab.machines[OTHER_SITE].node)

    until(f"curl rejects {ip}, which the formation does not list", lambda: monitoring.scrape(ip).returncode == UNVERIFIED, PATIENCE_S)
    run([lab.formation.program("sitegate"), "pki", "renew", "--pki", str(pki), str(pki / OTHER_SITE),
         "--formation", str(lab.machines[OTHER_SITE].directory), "--host", ip])
    lab.machines[OTHER_SITE].signal("sitegated", signal.SIGHUP)
    until("curl accepts the renewed certificate", lambda: monitoring.scrape(ip).returncode == 0, PATIENCE_S)


def break_three_things(lab: MonitoredLab) -> None:
    site = lab.machines[OTHER_SITE]
    for mark in site.writers.glob("web.*.pid"):
        site.run("sh", "-c", f"kill -KILL {int(mark.read_text())}")
    (site.writers / "fail-1").touch()
    lab.formation.wish(OTHER_SITE, "revoke", "mail", "--no-wait")
    lab.machines[HOLDER].power_off()


def check_alerts(monitoring: Monitoring) -> list[str]:
    def ids() -> set[str]:
        return {alert["labels"].get("id", alert["labels"]["alertname"]) for alert in monitoring.delivered()}

    try:
        until("the webhook receives the alerts", lambda: EXPECTED <= ids(), PATIENCE_S)
    except TimeoutError as error:
        return [f"{error}: expected {sorted(EXPECTED)}, received {sorted(ids())}"]
    complaints = []
    for problem in EXPECTED:
        alerts = {alert["fingerprint"]: alert for alert in monitoring.delivered() if alert["labels"].get("id") == problem}
        labels = {"alertname": "SitegateCritical", "formation": "lab", "id": problem, "severity": "critical"}
        if [(alert["labels"], alert["annotations"]["runbook"]) for alert in alerts.values()] != [(labels, f"docs/runbooks.md#{problem}")]:
            complaints.append(f"expected one alert with {labels} and its runbook, received {list(alerts.values())}")
    return complaints


def dashboard_queries(monitoring: Monitoring) -> list[str]:
    """The queries of all panels, with the variables filled in as Grafana does when all members are selected."""
    dashboard = json.loads((CONF / "grafana/sitegate.json").read_text())
    values = {"$__rate_interval": "40s", "$__range": "6h"}

    def filled(query: str) -> str:
        for name, value in values.items():
            query = query.replace(name, value)
        return query

    for variable in dashboard["templating"]["list"]:
        if variable["type"] == "query":
            selector, label = variable["query"].removeprefix("label_values(").removesuffix(")").rsplit(", ", 1)
            values["$" + variable["name"]] = "|".join({series["metric"][label] for series in monitoring.series(filled(selector))})
    return [filled(target["expr"]) for panel in dashboard["panels"] for target in panel["targets"]]


def story(lab: MonitoredLab, verdict: Json) -> None:
    lab.start({"db": HOLDER, "web": OTHER_SITE, "mail": OTHER_SITE, "jobs": OTHER_SITE})
    monitoring = Monitoring(lab)
    monitoring.install()
    monitoring.start()
    verdict["why"] += check_metrics(monitoring)
    check_renewal(monitoring)
    # A fence at the site that survives, for the panel of fence times.
    done, said = lab.formation.move("jobs", HOLDER, OTHER_SITE)
    if not done:
        raise RuntimeError(f"jobs does not move: {said}")
    began = time.monotonic()
    break_three_things(lab)
    verdict["why"] += check_alerts(monitoring)
    verdict["delivered_s"] = round(time.monotonic() - began, 1)
    verdict["delivered"] = sorted({alert["annotations"]["summary"] for alert in monitoring.delivered()})
    queries = dashboard_queries(monitoring)
    verdict["queries"] = len(queries)
    for query in queries:
        if not any(math.isfinite(float(value)) for series in monitoring.series(query) for _, value in series["values"]):
            verdict["why"].append(f"a query of the Grafana dashboard returns no number: {query}")


def run_suite(options: Any, directory: Path, spawn: Any, wait: Any, say: Any) -> int:
    say(f"Prometheus and Alertmanager watch a formation, in {directory}")
    ended = wait([spawn(options, directory / "alerts", 3)])
    verdict = read_verdict(directory / "alerts", ended)
    lines = [f"NOT OK: {why}" for why in verdict["why"]] or [
        *verdict["delivered"], f"delivered within {verdict['delivered_s']} s; {verdict['queries']} dashboard queries return data", "ok"]
    print(json.dumps(verdict) if options.json else "\n".join(lines), flush=True)
    return 0 if verdict["ok"] else 1
