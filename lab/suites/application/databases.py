"""What differs between the wiki's two databases."""

from typing import NamedTuple

from lab.suites.workloads.mariadb import MariadbLab
from lab.suites.workloads.postgres.lab import VERSION, PostgresLab


class Database(NamedTuple):
    # It installs the servers, and prepares them as the manual says.
    lab: type[PostgresLab] | type[MariadbLab]
    # MediaWiki's name for it.
    driver: str
    # The option of `sitegate create`.
    option: str
    # Shell lines for the primary's host.
    create: str
    adapt_schema: str
    add_gigabyte: str
    kill_backend: str
    # Changes 500 MB of pages, which stay in the buffers.
    dirty: str
    # For both hosts.
    program: str
    # Leaves the server as its package installs it.
    reinstall: str
    # With the size in megabytes for `{}`.
    enlarge_buffers: str


PSQL = "runuser -u postgres -- psql -v ON_ERROR_STOP=1"
DATABASES = {
    "postgresql": Database(
        PostgresLab,
        "postgres",
        f"--postgres /var/lib/postgresql/{VERSION}/main",
        create=f"""{PSQL} -c "CREATE USER wiki PASSWORD 'wiki'" -c "CREATE DATABASE wiki OWNER wiki" """,
        adapt_schema="true",
        # Old rows were vacuumed long ago. Otherwise autovacuum writes 1 GB of WAL during the first event.
        add_gigabyte=f'{PSQL} wiki -c "CREATE TABLE old_text AS SELECT id, repeat(md5(id::text), 31) FROM generate_series(1, 1000000) id" '
        '-c "VACUUM (FREEZE, ANALYZE) old_text"',
        kill_backend=rf"printf '%s\n' 'SELECT pg_backend_pid() AS pid \gset' '\setenv PID :pid' '\! kill -KILL $PID' | {PSQL}",
        dirty=f'{PSQL} wiki -c "DROP TABLE IF EXISTS dirty; CREATE TABLE dirty (id int) WITH (fillfactor = 10)" '
        '-c "INSERT INTO dirty SELECT generate_series(1, 22 * 64000)"',
        reinstall="version=$(ls /usr/lib/postgresql); pkill -9 postgres || true; rm -rf /etc/postgresql/* /var/lib/postgresql/*; "
        "pg_createcluster $version main --locale=C.UTF-8; systemctl daemon-reload",
        program="/usr/lib/postgresql/*/bin/postgres",
        enlarge_buffers="pg_conftool set shared_buffers {}MB; systemctl restart postgresql",
    ),
    "mariadb": Database(
        MariadbLab,
        "mysql",
        "--mariadb",
        create="""mariadb -e "CREATE DATABASE wiki; GRANT ALL ON wiki.* TO wiki@localhost IDENTIFIED BY 'wiki'" """,
        # With MyISAM, every crash costs a copy of the whole database.
        adapt_schema='mariadb wiki -e "ALTER TABLE searchindex ENGINE = InnoDB"',
        add_gigabyte='mariadb wiki -e "CREATE TABLE old_text (PRIMARY KEY (seq)) SELECT seq, REPEAT(MD5(seq), 31) t FROM seq_1_to_1000000"',
        # Its sessions are threads of one process.
        kill_backend="systemctl kill --signal=KILL mariadb",
        dirty='mariadb wiki -e "CREATE OR REPLACE TABLE dirty (seq int PRIMARY KEY, t varchar(2000));'
        " $(seq 0 49 | sed 's/.*/INSERT INTO dirty SELECT seq + & * 5000, REPEAT(MD5(seq), 62) FROM seq_1_to_5000;/')\"",
        reinstall="systemctl stop mariadb; rm -rf /var/lib/mysql /var/lib/mariadb "
        "/etc/mysql/sitegate* /etc/mysql/*/60-sitegate.cnf; "
        "mariadb-install-db --user=mysql --skip-test-db; systemctl start mariadb",
        program="/usr/sbin/mariadbd",
        enlarge_buffers=r"printf '[mysqld]\ninnodb_buffer_pool_size={}M\n' >/etc/mysql/conf.d/buffers.cnf; systemctl try-restart mariadb",
    ),
}
