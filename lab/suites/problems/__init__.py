"""Every kind of fault raises its problem."""

from lab.rig.monitored import monitoring
from lab.suite import BESIDE, KINDS, Ci, Suite, at_once, option
from lab.suites.problems import main

SUITE = Suite(
    main.run,
    monitoring(main.story),
    options=[
        KINDS,
        BESIDE,
        at_once(main.PARALLEL),
        option("--within", "how soon each problem is expected", type=float, default=10, metavar="SECONDS"),
        option("--healthy", "inject no fault, and expect no problem for so long", type=float, metavar="SECONDS"),
    ],
    # That they appear: times are not judged there.
    ci=[
        Ci("on-call", "problems", "--within 40 --kinds freeze-sitegated,down-arbitrator,log-stuck,log-stuck@fenced,fenced-stalls,disk-full")
    ],
)
