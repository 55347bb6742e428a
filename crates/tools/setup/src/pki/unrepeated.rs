//! Finds revocations from before 0.3.0 that have not been repeated. Such a revocation lists one serial number
//! and no name, so the certificates that a renewal had replaced are still accepted.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::authority::{Authority, SERIAL_BYTES};
use super::revoke::SECOND;
use super::show::{entries, rfc3339};

const RISK: &str = "so any earlier certificate of that name still works";

impl Authority {
    /// A warning with its remedy for each revocation that has to be repeated.
    pub(super) fn unrepeated_revocations(&self) -> Vec<String> {
        let listed = self.read_list().unwrap_or_default().entries;
        if listed.is_empty() {
            return Vec::new();
        }
        let revoke = format!("sitegate pki revoke --pki {}", self.pki().display());
        let mut warnings = Vec::new();
        let mut explained = BTreeSet::new();
        for file in certificate_files(self.pki()) {
            let (Ok(signed), Ok((who, _))) = (self.signed(&file), self.names_in(&file)) else { continue };
            if !listed.contains_key(&signed.serial) || !explained.insert(signed.serial) {
                continue;
            }
            let name = self.serial_of_name(&who);
            // The entry ends a second early if it spares a successor that was issued in the same second.
            if listed.get(&name).is_none_or(|up_to| *up_to + SECOND < signed.not_before) {
                warnings.push(format!(
                    "warning: {who} was revoked before version 0.3.0, {RISK}\n\
                     hint: repeat the revocation: `{revoke} {} --ssh`",
                    file.display()
                ));
            } else if file == self.current_file(&who) {
                explained.insert(name);
            }
        }
        // Without its file, a serial number cannot be traced to a name. Any name that is left may be its own.
        let rest = || listed.iter().filter(|(serial, _)| !explained.contains(*serial));
        if rest().all(|(serial, _)| serial.len() <= SERIAL_BYTES) {
            warnings.extend(rest().map(|(_, date)| {
                format!(
                    "warning: a certificate that is not in this directory was revoked at {}, probably before \
                     version 0.3.0, {RISK}\n\
                     hint: repeat the revocation: `{revoke} --operator NAME --ssh`, or with --viewer",
                    rfc3339(*date)
                )
            }));
        }
        warnings
    }
}

/// The current and the replaced certificates in the directories of `pki`.
fn certificate_files(pki: &Path) -> impl Iterator<Item = PathBuf> {
    let list = |directory: &Path| entries(directory).unwrap_or_default();
    let files = list(pki).into_iter().flat_map(move |directory| list(&directory));
    files.filter(|file| [".pem", ".pem.old"].iter().any(|end| file.to_string_lossy().ends_with(end)))
}
