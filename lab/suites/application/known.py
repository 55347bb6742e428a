"""The known failures. An event that is listed here fails the suite once it passes."""

# The load balancer holds no request back during a move, and `health` lags behind the services.
MOVE = {"failed_requests", "health_wrong_s"}
# The wiki stays down until an operator moves the database.
STRANDED = {"longest_wait_s", "operator_acts", "health_wrong_s"}
# The former primary keeps a copy of all files, which an operator has to delete.
KEPT_COPY = {"operator_acts"}
ALWAYS = {"move": MOVE, "reboot-holder": MOVE, "reboot-both": MOVE | STRANDED, "power-cut": KEPT_COPY, "web-server-broken": STRANDED}


def known_failures(database: str, is_real_size: bool) -> dict[str, set[str]]:
    """For each event, the figures that may exceed their limits."""
    return ALWAYS
