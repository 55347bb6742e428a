"""Which files each package holds, and how it describes itself. The formats add only their own metadata."""

import os
import shutil
from pathlib import Path

import man
import notices
from release import PROGRAMS, Release
from tools import HERE, ROOT, run, write

# The root of each package's files, by the package's name.
Trees = dict[str, Path]

BOOTH_NAMES = ("booth", "boothd", "geostore", "booth-keygen")
UNITS = "usr/lib/systemd/system"
ZSH_COMPLETIONS = "usr/share/zsh/site-functions"
COMPLETIONS = {
    "bash": "usr/share/bash-completion/completions/sitegate",
    "fish": "usr/share/fish/vendor_completions.d/sitegate.fish",
    "zsh": f"{ZSH_COMPLETIONS}/_sitegate",
}
PURPOSE = """Sitegate decides which site of a geo cluster runs a service, and makes sure
that a site has stopped the service before another site starts it."""
# The summary and the description.
ABOUT = {
    "sitegate": (
        "Ticket arbiter for geo clusters",
        f"{PURPOSE}\n\nThis package has the command line and all daemons, for a site or an\narbitrator.",
    ),
    "sitegate-arbitrator": (
        "Ticket arbiter for geo clusters (arbitrator only)",
        f"{PURPOSE}\n\nThis package has the command line and the arbitrator, a member that votes\nbut never runs the service.",
    ),
    "sitegate-booth": (
        "Ticket arbiter for geo clusters (front end for booth's users)",
        f"{PURPOSE}\n\nThis package replaces the commands, daemon and resource agents of booth, so\n"
        "that cluster tools and scripts written for booth keep working.",
    ),
}


def stage(release: Release, programs: Path, directory: Path) -> Trees:
    trees = {name: directory / name for name in ABOUT}
    stage_arbitrator(release, programs, trees["sitegate-arbitrator"])
    clone(trees["sitegate-arbitrator"], trees["sitegate"])
    add_site(release, programs, trees["sitegate"])
    stage_booth(release, programs, trees["sitegate-booth"])
    return trees


def clone(tree: Path, to: Path) -> None:
    shutil.copytree(tree, to, symlinks=True, copy_function=os.link, dirs_exist_ok=True)


def install(to: Path, *patterns: str, mode: int = 0o644) -> None:
    for pattern in patterns:
        for file in sorted(ROOT.glob(pattern)) or [ROOT / pattern]:
            write(to / file.name, file.read_bytes(), mode)


def add_programs(release: Release, programs: Path, tree: Path, *names: str) -> None:
    (tree / "usr/sbin").mkdir(parents=True, exist_ok=True)
    for name in names:
        run("strip", "--remove-section=.comment", "-o", tree / "usr/sbin" / name, programs / name)
        (tree / "usr/sbin" / name).chmod(0o755)
        man.install(release, tree, man.of_program(programs / name, name))


def stage_arbitrator(release: Release, programs: Path, tree: Path) -> None:
    add_programs(release, programs, tree, "sitegate", "sitegate-arbitrator")
    install(tree / UNITS, "conf/systemd/sitegate-arbitrator.service")
    run("sh", ROOT / "conf/template-units.sh", tree / UNITS, "sitegate-arbitrator")
    install(tree / "usr/lib/sysusers.d", "conf/sysusers/sitegate.conf")
    install(tree / "usr/lib/firewalld/services", "conf/firewalld/sitegate.xml")
    write(tree / "usr/lib/sitegate/services", (HERE / "services").read_bytes(), 0o755)
    for shell, path in COMPLETIONS.items():
        write(tree / path, run(programs / "sitegate", "completions", shell))
    man.install(release, tree, man.of_reference("formation.toml", "member.toml", "sitegate-configuration", "sitegate-concepts"))
    # The units and the programs' messages refer to this directory, whichever package is installed.
    documents = tree / "usr/share/doc/sitegate"
    install(documents, "docs/*.md", "docs/*.png", "docs/openapi.json", "README.md", "CHANGELOG.md", "SECURITY.md")
    # Labs run where cargo may be missing.
    if not release.is_quick:
        write(documents / notices.FILE, notices.text())
    install(documents / "dev", "docs/dev/*.md")
    install(documents / "examples", "conf/*.toml")
    install(tree / "usr/share/sitegate/prometheus", "conf/prometheus/*")
    install(tree / "usr/share/sitegate/grafana", "conf/grafana/*")
    (tree / "etc/sitegate").mkdir(parents=True)


def add_site(release: Release, programs: Path, tree: Path) -> None:
    add_programs(release, programs, tree, *(name for name in PROGRAMS if not (tree / "usr/sbin" / name).exists()))
    install(tree / UNITS, "conf/systemd/*")
    run("sh", ROOT / "conf/template-units.sh", tree / UNITS)
    install(tree / UNITS / "pacemaker.service.d", "conf/pacemaker/sitegate.conf")
    add_agent(release, tree, "sitegate", "conf/pacemaker/site")
    add_alias(release, programs, tree, "fence_sitegate")
    install(tree / "usr/sbin", "conf/patroni/sitegate-patroni", mode=0o755)
    man.install(release, tree, man.of_program(tree / "usr/sbin/sitegate-patroni", "sitegate-patroni"))
    install(tree / "usr/share/sitegate", "conf/rabbitmq/follow-chair", mode=0o755)
    install(tree / "usr/share/sitegate/recipes", "conf/recipes/*", mode=0o755)
    install(tree / "usr/share/sitegate/postgresql", "conf/postgresql/*")
    man.install(release, tree, man.of_reference("fenced.toml"))


def add_alias(release: Release, programs: Path, tree: Path, name: str) -> None:
    """Another program that `sitegate` is when it is called so."""
    (tree / "usr/sbin" / name).symlink_to("sitegate")
    man.install(release, tree, man.of_program(programs / "sitegate", name))


def add_agent(release: Release, tree: Path, provider: str, file: str) -> None:
    install(tree / "usr/lib/ocf/resource.d" / provider, file, mode=0o755)
    man.install(release, tree, [man.of_agent(provider, ROOT / file)])


def stage_booth(release: Release, programs: Path, tree: Path) -> None:
    (tree / "usr/sbin").mkdir(parents=True)
    for name in BOOTH_NAMES:
        add_alias(release, programs, tree, name)
    man.install(release, tree, man.of_reference("booth.toml"))
    add_agent(release, tree, "pacemaker", "conf/booth/booth-site")
    add_agent(release, tree, "booth", "conf/booth/geostore")
    add_agent(release, tree, "booth", "conf/booth/sharedrsc")
    install(tree / "usr/lib/ocf/lib/booth", "conf/booth/geo_attr.sh")
    install(tree / "usr/share/booth", "conf/booth/service-runnable", mode=0o755)
    install(tree / UNITS, "conf/booth/booth@.service")
    install(tree / "usr/lib/firewalld/services", "conf/firewalld/booth.xml")
    (tree / "etc/booth").mkdir(parents=True)
