"""What a fence daemon has published: for what it is armed, and until when (crates/fencing/backend/src/leases.rs has the format)."""

from collections import namedtuple

Lease = namedtuple("Lease", "token deadline_ns")


def cohorts(runtime):
    """The deadlines of cohorts of tickets, in ns of the boot clock."""
    lines = (runtime / "leases").read_text().splitlines()[1:]
    return {line.split()[0]: int(line.split()[1]) for line in lines}


def leases(file, shared):
    """Those in one file, by ticket: with the deadline of the cohort that one belongs to, or its own."""
    found = [line.split() for line in file.read_text().splitlines()]
    return {ticket: Lease(int(token), shared.get(cohort[0], int(boot)) if cohort else int(boot))
            for ticket, token, _, boot, _, _, *cohort in found}


def deadlines(file, shared):
    return [lease.deadline_ns for lease in leases(file, shared).values()]
