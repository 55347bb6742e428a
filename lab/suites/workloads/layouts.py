"""Rearranges Debian's servers as the packages of RHEL and SUSE lay theirs out. The programs remain Debian's."""

from typing import NamedTuple

from lab.rig.hosts import Host

# What these packages leave in pg_hba.conf.
INITDB = "initdb --locale=C.UTF-8 --auth-local=peer --auth-host=ident"
UNIT = "[Service]\nType=notify\nUser=postgres\nKillMode=mixed\nKillSignal=SIGINT\n{}\n[Install]\nWantedBy=multi-user.target\n"


class Layout(NamedTuple):
    """`{0}` stands for the major version."""

    programs: str
    data: str
    unit: str
    # The unit's lines that name the data directory and start the server.
    start: str
    sysconfig: str = ""

    def of(self, version: str) -> "Layout":
        return Layout(*(text.format(version) for text in self))


# The PostgreSQL project's packages for RHEL.
RHEL = Layout(
    "/usr/pgsql-{0}/bin",
    "/var/lib/pgsql/{0}/data",
    "postgresql-{0}.service",
    "Environment=PGDATA=/var/lib/pgsql/{0}/data/\nExecStart=/usr/pgsql-{0}/bin/postgres -D $PGDATA",
)
SUSE = Layout(
    "/usr/lib/postgresql{0}/bin",
    "/var/lib/pgsql/data",
    "postgresql.service",
    "ExecStart=/usr/lib/postgresql{0}/bin/postgres -D /var/lib/pgsql/data",
    'POSTGRES_DATADIR="~postgres/data"\nPOSTGRES_OPTIONS=""\n',
)


def lay_out_postgres(host: Host, layout: Layout, debians_programs: str, has_cluster: bool) -> None:
    script = f"""systemctl disable --now postgresql
        rm -rf /etc/postgresql /var/lib/postgresql/* /usr/lib/systemd/system/postgresql* /usr/lib/systemd/system-generators/postgresql*
        mkdir -p {layout.programs} /etc/sysconfig; cp -a {debians_programs}/. {layout.programs}; rm -r {debians_programs}
        ln -s "$(dirname {debians_programs})/lib" {layout.programs}/../lib
        install -d -o postgres -g postgres -m 700 /var/lib/pgsql "$(dirname {layout.data})" {layout.data}
        printf %s "$0" >/usr/lib/systemd/system/{layout.unit}; [ -z "$1" ] || printf %s "$1" >/etc/sysconfig/postgresql
        systemctl daemon-reload"""
    host.run("sh", "-ec", script, UNIT.format(layout.start), layout.sysconfig)
    if has_cluster:
        host.run("env", "--chdir=/", "runuser", "-u", "postgres", "--", "sh", "-c", f"{layout.programs}/{INITDB} {layout.data}")
        host.run("systemctl", "enable", "--now", layout.unit)


def lay_out_mariadb(host: Host) -> None:
    """SUSE's server listens only on the loopback address."""
    script = r"""rm -r /etc/mysql/*.cnf /etc/mysql/*.d; mkdir /etc/my.cnf.d
        printf '[mysqld]\nbind-address = 127.0.0.1\n!includedir /etc/my.cnf.d\n' >/etc/my.cnf
        printf '[mysqld]\ndatadir=/var/lib/mysql\n[client-server]\nsocket=/run/mysqld/mysqld.sock\n' >/etc/my.cnf.d/mariadb-server.cnf
        sed -i /debian-start/d /usr/lib/systemd/system/mariadb.service; systemctl daemon-reload; systemctl restart mariadb"""
    host.run("sh", "-ec", script)
