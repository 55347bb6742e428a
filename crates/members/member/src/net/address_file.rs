//! The file that keeps the last good addresses of names across restarts.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::net::SocketAddr;
use std::path::Path;

use serde::{Deserialize, Serialize};
use sitegate_host::durable;
use sitegate_host::modes::PRIVATE_FILE;
use tracing::warn;

const FORMAT: u32 = 1;
/// The size limit of the file, far above what the names of 15 members need.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// Addresses by name. Their ports mean nothing; the type is needed for the zones of IPv6.
pub(super) type Known = BTreeMap<String, Vec<SocketAddr>>;

#[derive(Serialize, Deserialize)]
struct Contents {
    format: u32,
    names: Known,
}

/// Reads `file`. It is only a cache, so a file that cannot be used counts as empty.
pub(super) fn load(file: &Path) -> Known {
    let read = || -> io::Result<Contents> {
        let mut bytes = Vec::new();
        File::open(file)?.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
        Ok(serde_json::from_slice(&bytes)?)
    };
    match read() {
        Ok(Contents { format: FORMAT, names }) => return names,
        Ok(Contents { format, .. }) => warn!("ignoring {}: unsupported format {format}", file.display()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => warn!("ignoring {}: {error}", file.display()),
    }
    Known::new()
}

pub(super) fn save(file: &Path, names: Known) {
    let bytes = serde_json::to_vec(&Contents { format: FORMAT, names }).expect("JSON can hold addresses");
    if let Err(error) = durable::write_with_mode(file, &bytes, PRIVATE_FILE) {
        warn!("cannot save {}, so a restart will need DNS: {}", file.display(), error.source);
    }
}
