//! The facts by which two sites are compared (docs/standby.md). They travel only between the sites' daemons, and none
//! holds a secret.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

use crate::client::ClientError;
use crate::findings::read_line;
use crate::site::{Line, Request};
use crate::wire::Name;

/// The most that one back end may report for a ticket, in bytes of JSON.
pub const BYTES_MAX: usize = 256 << 10;

/// Facts by name. Most kinds are compared only with the other site's fact of the same name.
pub type Facts = BTreeMap<String, Fact>;

/// Something on which a failover depends. A `cure` is a clause in the imperative.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
#[non_exhaustive]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum Fact {
    /// Named values that must be equal.
    Values { values: BTreeMap<String, String>, cure: String },
    /// Named digests that must be equal. Only their names are ever shown.
    Digests { digests: BTreeMap<String, String>, cure: String },
    /// Lines that must be equal, and in the same order.
    Rules { lines: Vec<String>, cure: String },
    /// Something that a start uses, on the file system at `mount`. Without it, the start fails if `is_vital`.
    Need { lack: Option<String>, mount: String, is_vital: bool },
    /// Something that a start may need. It counts only if the other site uses it too, and has it.
    Used { lack: Option<String>, mount: String },
    /// Something that the service or its start creates, so that no site needs it beforehand.
    Made,
    /// The libraries that are `installed`, and for each that has failed to load, the name and the text of that fault.
    Libraries { installed: BTreeSet<String>, failed: BTreeMap<String, (String, String)> },
    /// A part of the service has given no facts, so their absence proves nothing.
    Unanswered,
    /// The addresses on which the service listens.
    Listening { addresses: BTreeSet<SocketAddr> },
    /// The addresses on which other programs listen, each with the program's name.
    Taken { addresses: BTreeMap<String, String> },
    /// A fault that needs no comparison, with its cure.
    Defect { text: String },
    /// A part of the service that has been tried here and does not work, with its cure.
    Broken { text: String },
    /// A fault that no deploy explains, with its cure. One about data at `path` ends when a ticket replicates that.
    Hazard { text: String, path: Option<std::path::PathBuf> },
    /// A container's image. Two are the same if their `content` is, or if they share one of their `origins`. Only the
    /// origins can be compared between two `platform`s.
    Image { content: String, origins: BTreeSet<String>, platform: String },
    /// A cluster's resources by their ids: those that need the ticket, and those that run while the site lacks it.
    Cluster { gated: BTreeMap<String, Role>, running: BTreeMap<String, Role> },
    /// A kind of a later release.
    #[serde(other)]
    Unknown,
}

/// The role of a cluster's resource. A promoted resource is started too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Role {
    /// The resource runs.
    Started,
    /// The resource runs, and is promoted.
    Promoted,
}

/// What one site reports for a ticket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Report {
    /// The facts of all back ends.
    pub facts: Facts,
    /// The names in the resource's `accept`.
    pub accepted: BTreeSet<String>,
    /// The site's own names and addresses, which may differ from the other site's.
    pub own_names: BTreeSet<String>,
    /// The differences that the site's own problems name.
    #[serde(default)]
    pub named: BTreeSet<String>,
}

impl Fact {
    /// The facts of a part of the service that does not answer.
    #[must_use]
    pub fn unanswered() -> Facts {
        [("unanswered".to_owned(), Self::Unanswered)].into()
    }
}

impl Report {
    /// Whether all parts of the service have given their facts.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        !self.facts.values().any(|it| *it == Fact::Unanswered)
    }

    /// The addresses on which the service listens.
    pub fn listening(&self) -> impl Iterator<Item = SocketAddr> {
        let lists = self
            .facts
            .values()
            .filter_map(|fact| if let Fact::Listening { addresses } = fact { Some(addresses) } else { None });
        lists.flatten().copied()
    }
}

/// Whether one of the `accepted` names covers `name`. A directory stands for its files.
pub fn is_accepted<'a>(accepted: impl IntoIterator<Item = &'a String>, name: &str) -> bool {
    accepted.into_iter().any(|it| it == name || it.starts_with('/') && Path::new(name).starts_with(it))
}

/// The resources that have facts.
///
/// # Errors
/// The fence daemon does not answer, or is of 0.4.0 or earlier.
pub async fn resources(socket: &Path) -> Result<BTreeSet<Name>, ClientError> {
    ask(socket, Request::ListFacts).await
}

/// The current facts of `resource`, with the programs that listen on `ports`.
///
/// # Errors
/// As for [`resources`].
pub async fn report(socket: &Path, resource: Name, ports: BTreeSet<u16>) -> Result<Report, ClientError> {
    ask(socket, Request::Facts { resource, ports }).await
}

/// Uses a connection of its own, so that a long reply delays no renewal.
pub(crate) async fn ask<T: DeserializeOwned>(socket: &Path, request: Request) -> Result<T, ClientError> {
    let mut stream = UnixStream::connect(socket)
        .await
        .map_err(|source| ClientError::Connect { path: socket.into(), source })?;
    let line = serde_json::to_string(&Line { id: 0, request }).expect("JSON can hold every request") + "\n";
    stream.write_all(line.as_bytes()).await.map_err(|_| ClientError::Closed)?;
    read_line(&mut BufReader::new(stream)).await
}
