"""Random faults of networks, processes, power and disks."""

from lab.suite import BESIDE, FAULTS, KINDS, PRETEND, Ci, Suite, option, path, switch
from lab.suites.chaos import main

SUITE = Suite(
    main.run,
    main.inside,
    options=[
        FAULTS,
        KINDS,
        BESIDE,
        PRETEND,
        option("--members", "the sizes of the formations", default="3,4,5"),
        switch("--default-timers", "use the timers that `create` writes, which takes longer"),
        path("--judge", "judge an earlier run again, and run nothing"),
    ],
    ci=[
        Ci("chaos", "chaos", "--faults {faults} --seed {seed}"),
        # Faults that must cost no ticket, alone: a loop that waits for its log, or for an answer that it lost count of, loses some here.
        Ci("chaos", "stalls", "--kinds log-stuck,fenced-stalls --faults 6 --members 3 --seed {seed}"),
    ],
    whole=["--seed {seed}", "--seed {seed} --default-timers --faults 60"],
)
