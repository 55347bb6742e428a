//! A superuser's session with the local server.

use std::io::ErrorKind;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType, connect, socket_with};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Config, NoTls, SimpleQueryMessage};

use crate::error::{Error, Result};
use crate::owner::Owner;

/// The name of the replication role, of the slot, and of the standby in `synchronous_standby_names`.
pub(crate) const NAME: &str = "sitegate";
/// The slot with which each server keeps the WAL that the pair has not archived.
pub(crate) const ARCHIVE_SLOT: &str = "sitegate_archive";
/// The setting that names the slots for which logical consumers wait.
pub(crate) const AWAITED_SLOTS: &str = "synchronized_standby_slots";
/// How long the server may take to accept a session, or for a statement that does little.
pub(crate) const ANSWER_WITHIN: Duration = Duration::from_secs(4);
/// The options of the agent's sessions. They must work while commits wait for the standby, whatever the
/// database's defaults are.
const OPTIONS: &str = "-c synchronous_commit=local -c search_path=pg_catalog -c statement_timeout=0 -c idle_session_timeout=0 \
                       -c default_transaction_read_only=off -c default_transaction_isolation=read\\ committed -c log_statement=none";

#[derive(Debug)]
pub(crate) struct Session(Client);

/// The values of a row as text.
#[derive(Debug, Default)]
pub(crate) struct Row(Vec<Option<String>>);

impl Session {
    /// Connects to the socket that the text of the pid file names. PostgreSQL's `pidfile.h` lists that file's lines.
    pub(crate) async fn local(owner: &Owner, pid_file: &str) -> Result<Self> {
        Self::in_database(owner, pid_file, "postgres").await
    }

    pub(crate) async fn in_database(owner: &Owner, pid_file: &str, database: &str) -> Result<Self> {
        let [_, _, _, port, directory, _, _, _, ..] = pid_file.lines().collect::<Vec<_>>()[..] else {
            return Err(Error::NotRunning);
        };
        let path = PathBuf::from(directory).join(format!(".s.PGSQL.{}", port.trim()));
        let connected = owner.act(|| {
            // A blocking connect would hang once the backlog of a frozen server is full.
            let socket = socket_with(
                AddressFamily::UNIX,
                SocketType::STREAM,
                SocketFlags::NONBLOCK | SocketFlags::CLOEXEC,
                None,
            )?;
            connect(&socket, &SocketAddrUnix::new(&path)?)?;
            Ok(UnixStream::from(socket))
        });
        match connected.and_then(tokio::net::UnixStream::from_std) {
            Ok(socket) => Self::open(socket, &owner.0.name, database).await,
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused) => {
                Err(Error::NotRunning)
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => Err(Error::Silent("PostgreSQL")),
            Err(error) => Err(Error::file("connect to", &path)(error)),
        }
    }

    pub(crate) async fn open(
        socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        user: &str,
        database: &str,
    ) -> Result<Self> {
        let mut config = Config::new();
        config.user(user).dbname(database).application_name("sitegate-postgres").options(OPTIONS);
        match timeout(ANSWER_WITHIN, config.connect_raw(socket, NoTls)).await {
            Ok(Ok((client, connection))) => {
                tokio::spawn(connection);
                Ok(Self(client))
            }
            Ok(Err(error)) if error.code() == Some(&SqlState::CANNOT_CONNECT_NOW) || is_cut_off(&error) => {
                Err(Error::NotReady)
            }
            Ok(Err(error)) if error.code() == Some(&SqlState::TOO_MANY_CONNECTIONS) => Err(Error::Full),
            Ok(Err(error)) => Err(error.into()),
            Err(_elapsed) => Err(Error::Silent("PostgreSQL")),
        }
    }

    /// Runs statements, and returns their first row, or an empty one.
    pub(crate) async fn run(&self, sql: &str) -> Result<Row> {
        let messages = timeout(ANSWER_WITHIN, self.0.simple_query(sql))
            .await
            .map_err(|_| Error::Silent("PostgreSQL"))??;
        let first = messages.iter().find_map(|message| match message {
            SimpleQueryMessage::Row(row) => {
                Some(Row((0..row.len()).map(|index| row.get(index).map(str::to_owned)).collect()))
            }
            _ => None,
        });
        Ok(first.unwrap_or_default())
    }

    /// Runs a query whose one value is JSON.
    pub(crate) async fn json<T: serde::de::DeserializeOwned>(&self, sql: &str) -> Result<T> {
        let text: String = self.run(sql).await?.require(0)?;
        // The text may hold secrets.
        serde_json::from_str(&text)
            .map_err(|_| Error::Blocked("cannot understand PostgreSQL's answer".to_owned()))
    }

    /// Runs a checkpoint, without a time limit.
    pub(crate) async fn checkpoint(&self) -> Result<()> {
        Ok(self.0.batch_execute("CHECKPOINT").await?)
    }

    pub(crate) async fn is_in_recovery(&self) -> Result<bool> {
        Ok(self.run("SELECT pg_is_in_recovery()").await?.is_true(0))
    }

    /// Whether a standby copies the logical slots of its primary, which it can since version 17.
    pub(crate) async fn copies_slots(&self) -> Result<bool> {
        Ok(self.run("SELECT current_setting('sync_replication_slots', true) = 'on'").await?.is_true(0))
    }

    /// Sets whether commits wait for the standby. The server's processes follow a moment later.
    ///
    /// If the standby copies logical slots, their consumers wait too: they must not get changes that a
    /// failover would undo.
    pub(crate) async fn set_synchronous(&self, is_synchronous: bool) -> Result<()> {
        let names = if is_synchronous { NAME } else { "" };
        self.run(&format!("ALTER SYSTEM SET synchronous_standby_names = '{names}'")).await?;
        if self.copies_slots().await? {
            // Some versions refuse the name of a slot that does not exist.
            self.ensure_slot(NAME).await?;
            self.run(&format!("ALTER SYSTEM SET {AWAITED_SLOTS} = '{names}'")).await?;
        }
        self.run("SELECT pg_reload_conf()").await.map(drop)
    }

    /// Creates a slot if it is missing, and replaces one that has lost its WAL.
    pub(crate) async fn ensure_slot(&self, name: &str) -> Result<()> {
        let own = format!("FROM pg_replication_slots WHERE slot_name = '{name}'");
        self.run(&format!(
            "SELECT pg_drop_replication_slot(slot_name) {own} AND NOT active AND (wal_status = 'lost' OR restart_lsn IS NULL);
             SELECT pg_create_physical_replication_slot('{name}', true) WHERE NOT EXISTS (SELECT {own})"
        ))
        .await
        .map(drop)
    }
}

/// Whether the server has ended the connection because it is stopping. It then drops connections that it has
/// not accepted, and ends sessions that are starting.
fn is_cut_off(error: &tokio_postgres::Error) -> bool {
    error.is_closed()
        || error.code() == Some(&SqlState::ADMIN_SHUTDOWN)
        || std::error::Error::source(error).is_some_and(<dyn std::error::Error>::is::<std::io::Error>)
}

impl Row {
    pub(crate) fn is_true(&self, index: usize) -> bool {
        self.0.get(index).is_some_and(|value| value.as_deref() == Some("t"))
    }

    /// The value in this column; `None` for null.
    pub(crate) fn get<T: FromStr>(&self, index: usize) -> Option<T> {
        self.0.get(index)?.as_ref()?.parse().ok()
    }

    pub(crate) fn require<T: FromStr>(&self, index: usize) -> Result<T> {
        self.get(index)
            .ok_or_else(|| Error::Unexpected { what: "PostgreSQL's answer", text: format!("{:?}", self.0) })
    }
}
