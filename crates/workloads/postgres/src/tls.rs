//! How the two servers verify each other (docs/postgresql.md, "TLS").
//!
//! A login is bound to its TLS connection (SCRAM-SHA-256-PLUS, RFC 5802). Only a server that knows the password can
//! complete it, and nobody can relay it. So any certificate will do, and no CA is needed.

use std::io;
use std::time::Duration;

use tracing::info;

use crate::binding::{BOUND, allows_binding};
use crate::error::{Error, Result};
use crate::peer::Peer;
use crate::server::Server;
use crate::sql::Session;
use crate::state::{Flag, State};

/// The file with a certificate and its key.
pub const CERTIFICATE_FILE: &str = "sitegate.pem";

/// Whether TLS is off and could be turned on, and whether sitegate's certificate hides one that the user has turned on.
const QUERY: &str = "
    SELECT current_setting('ssl') = 'off' AND current_setting('ssl_library') <> '' AND NOT EXISTS (SELECT FROM pg_settings
            WHERE name IN ('ssl_ca_file', 'ssl_crl_file', 'ssl_dh_params_file') AND setting <> '' AND pg_stat_file(setting, true) IS NULL),
        CASE WHEN (SELECT sourcefile ~ 'postgresql.auto.conf$' AND setting = 'sitegate.pem' FROM pg_settings WHERE name = 'ssl_cert_file')
        THEN (SELECT lower(setting) IN ('on', 'true', 'yes', '1') FROM pg_file_settings
            WHERE lower(name) = 'ssl' AND sourcefile !~ 'postgresql.auto.conf$' ORDER BY seqno DESC LIMIT 1) END";

/// A self-signed certificate with its key, as PEM.
///
/// # Errors
/// The system has no random numbers.
pub fn new_certificate() -> io::Result<String> {
    let made = rcgen::generate_simple_self_signed(["postgres".to_owned()]).map_err(io::Error::other)?;
    Ok(made.cert.pem() + &made.signing_key.serialize_pem())
}

/// Makes a new server bind its logins from the first one. A pair that has replicated without that keeps working until
/// [`tend`] has seen a bound login succeed, because the other site may not be upgraded yet.
pub(crate) fn begin(state: &State) -> Result<()> {
    let has_replicated = state.has(Flag::Replicated) || crate::standing::was_primary(state);
    if has_replicated { Ok(()) } else { state.set(Flag::BindsLogins, true) }
}

/// Makes bound logins possible, and then required. Returns why the other site is not verified yet.
pub(crate) async fn tend(server: &Server, session: &Session) -> Result<Option<String>> {
    if !allows_binding(&server.instance.connection) {
        return Ok(None);
    }
    offer(server, session).await?;
    if server.state.has(Flag::BindsLogins) {
        return Ok(None);
    }
    let (peer, name) = (Peer(server), &server.instance.pair.peer);
    match peer.try_login(BOUND).await {
        Ok(()) => {
            info!("{name} is verified from now on");
            server.state.set(Flag::BindsLogins, true).map(|()| None)
        }
        // A server that is down is reported elsewhere.
        Err(error) => Ok(peer.try_login("").await.ok().map(|()| {
            format!("{name} is not verified: upgrade sitegate there, and see \"TLS\" in docs/postgresql.md: {error}")
        })),
    }
}

/// Gives a server without TLS a certificate, and makes way for the user's own.
///
/// The certificate and its settings are both in the data directory, so every copy of that directory can start.
async fn offer(server: &Server, session: &Session) -> Result<()> {
    let found = session.run(QUERY).await?;
    let (lacks, hides) = (found.is_true(0), found.is_true(1));
    if !lacks && !hides {
        return Ok(());
    }
    let _lock = server.state.lock(Duration::ZERO).await?;
    let settings = [("ssl_cert_file", CERTIFICATE_FILE), ("ssl_key_file", CERTIFICATE_FILE), ("ssl", "on")];
    if lacks {
        info!("turning TLS on, with the certificate {CERTIFICATE_FILE} in the data directory");
        let certificate = new_certificate().map_err(Error::file("create", CERTIFICATE_FILE.as_ref()))?;
        (!server.has_file(CERTIFICATE_FILE))
            .then(|| server.write(CERTIFICATE_FILE, &certificate))
            .transpose()?;
        server.edit(&[], &settings)?;
    } else {
        info!("the configuration turns TLS on, so its certificate replaces {CERTIFICATE_FILE}");
        server.edit(&settings.map(|(name, _)| name), &[])?;
    }
    server.reload()
}
