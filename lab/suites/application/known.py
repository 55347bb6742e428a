"""The known failures. An event that is listed here fails the suite once it passes."""

# The load balancer holds no request back during a move, and `health` lags behind the services.
MOVE = {"failed_requests", "health_wrong_s"}
# The wiki stays down until an operator moves the database.
STRANDED = {"longest_wait_s", "operator_acts", "health_wrong_s"}
ALWAYS = {
    "move": MOVE,
    "reboot-holder": MOVE,
    "reboot-both": MOVE | STRANDED,
    "web-server-broken": STRANDED,
    # A restart of `sitegated` takes the site out of the load balancer.
    "upgrade": {"failed_requests"},
}
# A standby with 100 000 files does not stay within the default, so the set-up raises it as docs/files.md says.
MAX_LAG_AT_REAL_SIZE = "3m"


def known_failures(database: str, is_real_size: bool) -> dict[str, set[str]]:
    """For each event, the figures that may exceed their limits."""
    # These wait for the last copy of the files. A killed MariaDB fails over, although systemd would restart it.
    slow = ["move", "reboot-holder"] * (is_real_size or database == "mariadb") + ["backend-killed"] * (database == "mariadb")
    lagging = {"power-cut": {"lost_uploads"}} if is_real_size else {}
    return ALWAYS | lagging | {name: ALWAYS.get(name, set()) | {"longest_wait_s"} for name in slow}
