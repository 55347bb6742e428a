"""MediaWiki with its database, its uploads and a load balancer, judged by its clients."""

from lab.suite import HOST_NEEDS, HOST_ROOT, PACKAGE, SSH_NEEDS, Ci, Suite, in_parts, option, path, switch
from lab.suites.application import databases, events, main, procedures

ORDINARY = [name for name in events.EVENTS if name != "upgrade" and name not in events.BLACKOUTS]
PARTS = (
    *in_parts(events.EVENTS, 3),
    *in_parts(procedures.PROCEDURES, 3),
    "--failed-adoptions --scenarios move",
    "--scenarios two-faults --runs 20 --seed {seed}",
    *in_parts(ORDINARY, 3, "--real-size"),
    "--real-size --scenarios upgrade",
    "--real-size --snapshots --scenarios move,quick-move,move-large-upload,move-dirty-buffers,reboot-holder",
)
IN_CI = "--scenarios move,reboot-holder,power-cut"
# On the oldest and the newest Debian.
AT_BOTH_ENDS = [
    f"--host-root {{{root}}} {part}"
    for root in ("debian_12", "debian_unstable")
    for part in (
        *(f"--database {name} --scenarios move,quick-move,power-cut" for name in databases.DATABASES),
        "--snapshots --scenarios move,quick-move",
    )
]

SUITE = Suite(
    main.run,
    main.inside,
    main.EVENTS,
    [
        HOST_ROOT,
        PACKAGE,
        path("--previous", "the .deb that `upgrade` begins with, if not one built from the last release"),
        option("--runs", "how often each event happens", type=int, default=1),
        option("--database", "the wiki's database", choices=list(databases.DATABASES), default="postgresql"),
        switch("--failed-adoptions", "begin with a start that fails, and with commands that are killed while the wiki is down"),
        switch("--real-size", "1 GB in the database, 100 000 files, and a round trip of 30 ms between the sites"),
        switch("--snapshots", "keep the uploads on btrfs; for moves and reboots only"),
    ],
    HOST_NEEDS | SSH_NEEDS | {"mmdebstrap": "mmdebstrap", "chromium": "chromium"},
    [Ci("application", "application", IN_CI + " --package {package} --host-root {scratch}/debian")],
    whole=[f"--host-root {{debian}} --database {name} {part}" for part in PARTS for name in databases.DATABASES] + AT_BOTH_ENDS,
)
