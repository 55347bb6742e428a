//! The syntax of a fence agent's options.

use std::fmt;

use serde::Deserialize;
use serde::de::{self, Deserializer, Visitor};

/// The options that the level sets itself.
const RESERVED: [&str; 2] = ["action", "option"];

/// The value of an option, as the text that the agent gets.
pub(crate) struct WrittenOption(pub(crate) String);

impl<'de> Deserialize<'de> for WrittenOption {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ValueVisitor).map(Self)
    }
}

struct ValueVisitor;

impl Visitor<'_> for ValueVisitor {
    type Value = String;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string, an integer or a boolean")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<String, E> {
        Ok(text.to_owned())
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<String, E> {
        Ok(number.to_string())
    }

    fn visit_bool<E: de::Error>(self, yes: bool) -> Result<String, E> {
        // Agents take 1 and 0 everywhere, and words in newer versions only.
        Ok(u8::from(yes).to_string())
    }
}

/// Why an option cannot be passed to an agent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OptionError {
    /// The option would choose the action.
    #[error("the option `{0}` is reserved: sitegate chooses the action itself")]
    Reserved(String),
    /// The option's name is malformed.
    #[error("an option name may contain only letters, digits, `_` and `-`, with no space before the `=`")]
    Name,
    /// The option's value could inject another option.
    #[error("the value contains a line break or another control character")]
    Value,
}

/// Checks the name of an option.
pub fn usable_name(name: &str) -> Result<(), OptionError> {
    if RESERVED.contains(&name) {
        return Err(OptionError::Reserved(name.to_owned()));
    }
    let usable = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
    if name.is_empty() || !name.chars().all(usable) { Err(OptionError::Name) } else { Ok(()) }
}

/// Checks the value of an option.
pub fn usable_value(value: &str) -> Result<(), OptionError> {
    if value.contains(char::is_control) { Err(OptionError::Value) } else { Ok(()) }
}

/// Whether an option of this name is a secret. Secrets must not be in `fenced.toml`, which gets quoted in
/// diagnostics and copied.
#[must_use]
pub fn secret(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    (name.contains("passw") || name.contains("secret")) && !name.ends_with("script")
}

/// Whether an option of this name is a token, an API key or an SNMP community. In `fenced.toml` these cause
/// only a warning: refusing them would keep a daemon from starting with a file that earlier releases accept.
pub fn credential(name: &str) -> bool {
    let name = name.to_ascii_lowercase().replace(['_', '-'], "");
    ["token", "apikey", "community"].iter().any(|ending| name.ends_with(ending))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn knows_secrets_by_their_names() {
        for name in ["password", "passwd", "snmp_priv_passwd", "secret_key", "Password"] {
            assert!(secret(name), "{name}");
        }
        for name in ["passwd_script", "ip", "username", "identity_file"] {
            assert!(!secret(name), "{name}");
        }
        for name in ["apikey", "api-key", "token", "api_token", "session_token", "community"] {
            assert!(credential(name), "{name}");
        }
        for name in ["token_file", "apikey_file", "key", "tlskey", "api_path"] {
            assert!(!credential(name), "{name}");
        }
    }
}
