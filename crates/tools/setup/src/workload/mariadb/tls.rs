//! MariaDB's certificates. A server keeps its own, and the other site is told how to verify it.

use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use std::{fs, io};

use sitegate_backend::drivers::replica::Options;
use sitegate_host::modes::{PRIVATE_FILE, PUBLIC_FILE};

use super::server::{Values, as_root};
use crate::changes::host_file::HostFile;
use crate::changes::message::MariadbFacts;
use crate::changes::plan::Plan;
use crate::changes::programs::output;
use crate::changes::record::Phase;
use crate::rollout::installed::public_part;

/// The CA that the sites share, its key, and the server's certificate with its key.
pub(super) const FILES: [&str; 3] = ["sitegate.pem", "sitegate.key", "sitegate-host.pem"];
const PEER_FILE: &str = "sitegate-peer.pem";
/// The trusted CAs of Debian, RHEL and SUSE.
const SYSTEM_BUNDLES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem"];
const VALID_DAYS: &str = "7300";

/// Gives the server a certificate unless it has one, and returns the settings for that. The sites share the CA, which is
/// the manual's certificate if they were set up by hand.
pub(super) fn certify(
    plan: &mut Plan<'_>,
    directory: &Path,
    configured: &Values,
    data_dir: &Path,
    options: &Options,
) -> io::Result<Vec<String>> {
    let [ca, ca_key, own] = FILES.map(|name| HostFile::of_root(directory.join(name)));
    let has_ca = ca.path.exists() && ca_key.path.exists();
    let both = plan.shared("the CA of MariaDB", has_ca.then_some(ca_key.text()? + &ca.text()?), || {
        let scratch = tempfile::tempdir()?;
        let certificate = request(scratch.path(), "/CN=mariadb", &["-x509", "-days", VALID_DAYS])?;
        Ok(fs::read_to_string(scratch.path().join("key"))? + &certificate)
    })?;
    let (key, authority) = both.split_at(both.find("-----BEGIN CERTIFICATE").unwrap_or_default());
    let mut trusted = configured.get("ssl_ca").map(|file| public_part(&data_dir.join(file)));
    let mut settings = Vec::new();
    if !configured.contains_key("ssl_cert") && !plan.is_gated {
        settings.extend(trusted.is_none().then(|| format!("ssl_ca = {}", ca.path.display())));
        settings.extend(["cert", "key"].map(|name| format!("ssl_{name} = {}", own.path.display())));
        trusted.get_or_insert_with(|| authority.to_owned());
        plan.write(Phase::Configure, "write the key of a CA to", ca_key, key.to_owned(), PRIVATE_FILE)?;
        plan.write(Phase::Configure, "write that CA to", ca, authority.to_owned(), PUBLIC_FILE)?;
    }
    let is_used =
        !settings.is_empty() || (has_ca && configured.get("ssl_cert").is_some_and(|file| own.path == *file));
    let mut hosts =
        plan.sites().iter().filter(|site| site.name == plan.request.site).flat_map(|site| &site.hosts);
    if is_used && (!has_ca || hosts.any(|host| verify(&public_part(&own.path), host, authority).is_err())) {
        issue(
            plan,
            HostFile::of(&data_dir.metadata()?.uid().to_string(), own.path),
            both.clone(),
            configured.get("socket").cloned(),
        );
        // The other site is to trust the CA, and not the certificate that this one replaces.
        plan.service().mariadb.iter_mut().for_each(|facts| facts.certificate.clear());
    }
    let is_waived = options.settings.get("ca-file").is_some_and(|it| it == "none");
    trust_peer(plan, directory, &trusted.unwrap_or_default(), authority, is_waived)?;
    Ok(settings)
}

fn issue(plan: &mut Plan<'_>, file: HostFile, ca: String, socket: Option<String>) {
    let is_gated = plan.is_gated;
    let hosts =
        plan.sites().iter().filter(|site| site.name == plan.request.site).flat_map(|site| &site.hosts);
    let names =
        hosts.map(|host| format!("{}:{host}", if host.parse::<IpAddr>().is_ok() { "IP" } else { "DNS" }));
    let extension = format!("subjectAltName={}\n", Vec::from_iter(names).join(","));
    plan.step(
        Phase::Configure,
        format!("write a certificate and its key to {}", file.path.display()),
        move |host| {
            let scratch = tempfile::tempdir()?;
            let path = |name| scratch.path().join(name);
            fs::write(path("extension"), extension)?;
            fs::write(path("ca"), ca)?;
            fs::write(path("request"), request(scratch.path(), "/CN=mariadb server", &[])?)?;
            let signing = "x509 -req -in request -CA ca -CAkey ca -CAcreateserial -extfile extension -days";
            let signed = openssl(scratch.path(), signing, &[VALID_DAYS])?;
            host.write(&file, (signed + &fs::read_to_string(path("key"))?).as_bytes(), PRIVATE_FILE)?;
            if is_gated && let Err(error) = as_root(socket.as_deref(), "FLUSH LOCAL SSL") {
                sitegate_host::errln!(
                    "warning: MariaDB uses its new certificate only after a restart: {error}"
                );
            }
            Ok(())
        },
    );
}

/// Sets `ca-file`, unless the certificates that are `trusted` through `ssl_ca` verify the other server. A server without a
/// certificate gets one from the `shared` CA. Only the user can waive the verification.
fn trust_peer(
    plan: &mut Plan<'_>,
    directory: &Path,
    trusted: &str,
    shared: &str,
    is_waived: bool,
) -> io::Result<()> {
    let found =
        plan.peers().find_map(|site| Some((site, site.facts.services.get(&plan.ticket)?.mariadb.as_ref()?)));
    let Some((peer, MariadbFacts { certificate, authority, .. })) = found else { return Ok(()) };
    let host = peer.hosts.first().map_or("", String::as_str);
    let verifies = |ca: &str| {
        if certificate.is_empty() {
            ca.contains(shared.trim())
        } else {
            verify(certificate, host, ca).is_ok()
        }
    };
    if verifies(trusted) {
        return Ok(());
    }
    // A CA outlasts the renewal of a certificate, so try the system's CAs first.
    if let Some(bundle) = SYSTEM_BUNDLES.iter().find(|file| verifies(&public_part(file.as_ref()))) {
        plan.set_key("ca-file", bundle);
    } else if let Some(text) = [shared, authority, certificate].into_iter().find(|ca| verifies(ca)) {
        let file = HostFile::of_root(directory.join(PEER_FILE));
        plan.set_key("ca-file", &file.path.display());
        if text == certificate {
            plan.note(format!(
                "when you renew MariaDB's certificate at {}, copy it to {} at {}",
                peer.name,
                file.path.display(),
                plan.request.site
            ));
        }
        plan.write(
            Phase::Configure,
            &format!("trust the certificate of {}, with", peer.name),
            file,
            text.to_owned(),
            PUBLIC_FILE,
        )?;
    } else if !is_waived {
        plan.obstacle(format!(
            "MariaDB's certificate at {} is not valid for {host}, or its CA is unknown, so this site could not verify that server. Add \
             the address to the certificate, and set ssl_ca; or remove ssl_cert there, and sitegate issues one",
            peer.name
        ));
    }
    Ok(())
}

fn verify(chain: &str, host: &str, ca: &str) -> io::Result<String> {
    let scratch = tempfile::tempdir()?;
    fs::write(scratch.path().join("chain"), chain)?;
    fs::write(scratch.path().join("ca"), ca)?;
    let name = if host.parse::<IpAddr>().is_ok() { "-verify_ip" } else { "-verify_hostname" };
    openssl(scratch.path(), "verify -purpose sslserver -trusted ca -untrusted chain", &[name, host, "chain"])
}

/// Writes a new key to the file `key`, and returns its request or certificate.
fn request(directory: &Path, subject: &str, more: &[&str]) -> io::Result<String> {
    openssl(directory, "req -newkey rsa:2048 -nodes -keyout key -subj", &[&[subject], more].concat())
}

fn openssl(directory: &Path, words: &str, more: &[&str]) -> io::Result<String> {
    output(Command::new("openssl").args(words.split(' ')).args(more).current_dir(directory))
}
