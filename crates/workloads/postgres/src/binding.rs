//! Whether a login at the other site is bound to its TLS connection.

use crate::server::Server;
use crate::state::Flag;

/// The libpq parameters for a bound login. Encryption by Kerberos would be preferred, and has no such binding.
pub(crate) const BOUND: &str = "sslmode=require channel_binding=require gssencmode=disable";
/// The parameters with which a user chooses another way to secure the connection.
const OWN_CHOICES: [&str; 6] =
    ["sslmode", "channel_binding", "gssencmode", "sslcert", "require_auth", "service"];

/// Whether the user's `connection` leaves the login to be bound. `sslmode=require` alone verifies nothing, and agrees
/// with a binding.
pub(crate) fn allows_binding(connection: &str) -> bool {
    let text = connection.replace(['=', '\''], " ");
    let words = Vec::from_iter(text.split_whitespace());
    !words.windows(2).any(|pair| OWN_CHOICES.contains(&pair[0]) && pair != ["sslmode", "require"])
}

/// Whether this site binds its logins.
pub(crate) fn is_required(server: &Server) -> bool {
    allows_binding(&server.instance.connection) && server.state.has(Flag::BindsLogins)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_choice_of_security_replaces_the_binding() {
        for connection in ["", "host=10.0.0.2 port=5433", "port=5433 sslmode = 'require'"] {
            assert!(allows_binding(connection), "{connection}");
        }
        for connection in [
            "sslmode=verify-full",
            "port=1 sslmode = disable",
            "sslmode=require channel_binding=prefer",
            "sslcert='/a b'",
        ] {
            assert!(!allows_binding(connection), "{connection}");
        }
    }
}
