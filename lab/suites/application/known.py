"""The known failures. An event that is listed here fails the suite once it passes."""

# A standby with 100 000 files does not stay within the default, so the set-up raises it as docs/files.md says.
MAX_LAG_AT_REAL_SIZE = "3m"


def known_failures(database: str, is_real_size: bool) -> dict[str, set[str]]:
    """For each event, the figures that may exceed their limits."""
    # A killed MariaDB fails over, although systemd would restart it.
    slow = {"backend-killed": {"longest_wait_s"}} if database == "mariadb" else {}
    return slow | ({"power-cut": {"lost_uploads"}} if is_real_size else {})
