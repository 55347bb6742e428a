"""Each folder declares a `SUITE`."""
