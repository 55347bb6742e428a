//! `[notify]` of `member.toml`: where this member sends its events.

use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use hyper::Uri;
use serde::Deserialize;
use sitegate_host::diagnostic::{Diagnostic, Diagnostics, Period, Rejected, Source, Spanned};

use super::hooks::{bounded, resolve_command};
use crate::address::{Address, Host};

const WITHIN_DEFAULT: Period = Period::from_secs(10);
/// The longest limit of an attempt: less than an API client waits for a test.
const WITHIN_MAX: Period = Period::from_secs(30);

/// The receivers of this member's events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Notify {
    /// The absolute path of a program, and its arguments.
    pub command: Option<Vec<String>>,
    /// The receiver of a POST.
    pub webhook: Option<Webhook>,
    /// The time limit of one attempt.
    pub within: Duration,
    /// What the receivers get.
    pub events: Notified,
}

/// The events that receivers get.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Notified {
    /// Each change of a holder, and the beginning and the end of each problem.
    #[default]
    All,
    /// The beginning and the end of each incident.
    Incidents,
}

impl fmt::Display for Notified {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::All => "all",
            Self::Incidents => "incidents",
        })
    }
}

/// A webhook. Its files are read for each attempt, so that secrets can be replaced without a reload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Webhook {
    /// Where to send the request.
    pub target: Target,
    /// The certificates to trust, in place of the system's.
    pub ca: Option<PathBuf>,
    /// A file with a bearer token.
    pub token_file: Option<PathBuf>,
    /// A file with one `Name: value` per line.
    pub headers_file: Option<PathBuf>,
    /// Whether plain HTTP may leave this host.
    pub allow_http: bool,
    /// The shape of the request's body.
    pub format: BodyFormat,
}

/// The body that a webhook expects.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BodyFormat {
    /// The whole event.
    #[default]
    Json,
    /// A message for an incoming webhook of Slack.
    Slack,
    /// An Adaptive Card for a workflow of Microsoft Teams.
    Teams,
    /// A message for a webhook of Google Chat.
    GoogleChat,
}

impl fmt::Display for BodyFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Json => "json",
            Self::Slack => "slack",
            Self::Teams => "teams",
            Self::GoogleChat => "google-chat",
        })
    }
}

/// Where the URL of a webhook is configured.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// In `member.toml`.
    Url(Url),
    /// The URL is in a separate file.
    File(PathBuf),
}

/// The URL of a webhook. Its path and query are often a secret, so it prints without them.
#[derive(Clone, PartialEq, Eq)]
pub struct Url {
    /// Whether the URL begins with `https`.
    pub is_https: bool,
    /// The server.
    pub address: Address,
    /// The value of the `Host` header.
    pub authority: String,
    /// The path and query, which may be secret.
    pub path_and_query: String,
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.is_https { "https" } else { "http" }, self.authority)
    }
}

impl fmt::Debug for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Url(url) => url.fmt(f),
            Self::File(path) => write!(f, "from {}", path.display()),
        }
    }
}

impl FromStr for Url {
    /// The error never quotes the text.
    type Err = Rejected;

    fn from_str(text: &str) -> Result<Self, Rejected> {
        let invalid =
            |cause: &str| Rejected::new(cause, "write a URL such as \"https://alerts.example.net/hook\"");
        let uri: Uri = text.parse().map_err(|_| invalid("the webhook is not a valid URL"))?;
        let (Some(scheme @ ("http" | "https")), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
            return Err(invalid("the webhook's URL must begin with https:// or http://"));
        };
        if authority.as_str().contains('@') {
            let hint = "put an `Authorization` header into `headers-file`, or a token into `token-file`";
            return Err(Rejected::new("the webhook's URL must not contain a user or password", hint));
        }
        let is_https = scheme == "https";
        let default_port = if is_https { ":443" } else { ":80" };
        let address = format!("{authority}{}", if authority == authority.host() { default_port } else { "" });
        Ok(Self {
            is_https,
            address: address.parse().map_err(|_| invalid("the webhook's URL has an invalid host or port"))?,
            authority: authority.to_string(),
            path_and_query: uri
                .query()
                .map_or_else(|| uri.path().to_owned(), |query| format!("{}?{query}", uri.path())),
        })
    }
}

impl Url {
    /// Parses `text`, and refuses plain HTTP to another host unless that is allowed.
    pub fn checked(text: &str, allow_http: bool) -> Result<Self, Rejected> {
        let url: Self = text.parse()?;
        let is_loopback = match &url.address.host {
            Host::Ip(ip) => IpAddr::is_loopback(ip),
            Host::Name(name) => name == "localhost",
        };
        if url.is_https || is_loopback || allow_http {
            return Ok(url);
        }
        let cause = format!("the webhook {url} would send events and tokens unencrypted");
        Err(Rejected::new(cause, "use https, or set `allow-http = true` in [notify]"))
    }
}

/// The table as written.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct NotifySection {
    command: Option<Spanned<Vec<String>>>,
    webhook: Option<Spanned<String>>,
    webhook_file: Option<Spanned<PathBuf>>,
    ca: Option<Spanned<PathBuf>>,
    token_file: Option<Spanned<PathBuf>>,
    headers_file: Option<Spanned<PathBuf>>,
    #[serde(default)]
    allow_http: bool,
    #[serde(default)]
    format: BodyFormat,
    within: Option<Spanned<Period>>,
    #[serde(default)]
    events: Notified,
}

impl NotifySection {
    pub(super) fn resolve(self, source: &Source, diagnostics: &mut Diagnostics) -> Notify {
        let base = source.file().parent().unwrap_or(Path::new(""));
        let path = |written: Option<Spanned<PathBuf>>| written.map(|path| base.join(path.into_inner()));
        let mut refuse =
            |span, cause: &str, hint: &str| diagnostics.add(Diagnostic::at(source, span, cause).hint(hint));
        let target = match (&self.webhook, self.webhook_file) {
            (Some(_), Some(file)) => {
                refuse(file.span(), "both `webhook` and `webhook-file` are set", "remove one of them");
                None
            }
            (Some(url), None) => match Url::checked(url.get_ref(), self.allow_http) {
                Ok(url) => Some(Target::Url(url)),
                Err(rejected) => {
                    diagnostics.add(rejected.at(source, url.span()).without_text());
                    None
                }
            },
            (None, file @ Some(_)) => path(file).map(Target::File),
            (None, None) => {
                for unused in [&self.ca, &self.token_file, &self.headers_file].into_iter().flatten() {
                    refuse(
                        unused.span(),
                        "this key applies only to a webhook",
                        "set `webhook`, or remove the key",
                    );
                }
                None
            }
        };
        let ca = path(self.ca);
        let token_file = path(self.token_file);
        let headers_file = path(self.headers_file);
        Notify {
            command: self.command.map(|command| resolve_command(command, source, diagnostics)),
            webhook: target.map(|target| Webhook {
                target,
                ca,
                token_file,
                headers_file,
                allow_http: self.allow_http,
                format: self.format,
            }),
            within: bounded(self.within.as_ref(), WITHIN_DEFAULT, WITHIN_MAX, source, diagnostics),
            events: self.events,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_taken_apart_and_printed_without_its_secret() {
        for (text, shown, address, path) in [
            ("https://example.net/T0/secret?k=v", "https://example.net", "example.net:443", "/T0/secret?k=v"),
            ("https://example.net?k=v", "https://example.net", "example.net:443", "/?k=v"),
            ("http://localhost", "http://localhost", "localhost:80", "/"),
            ("http://[::1]:9093/secret", "http://[::1]:9093", "[::1]:9093", "/secret"),
        ] {
            let url = Url::checked(text, false).unwrap();
            assert_eq!((format!("{url:?}"), url.address.to_string()), (shown.into(), address.into()));
            assert_eq!(url.path_and_query, path);
        }
    }

    #[test]
    fn a_refused_url_is_not_quoted() {
        for (text, cause) in [
            ("example.net/secret", "valid URL"),
            ("ftp://example.net/secret", "must begin"),
            ("https://ann:secret@example.net/", "user or password"),
            ("https://example.net:99999/secret", "host or port"),
            ("http://example.net/secret", "unencrypted"),
        ] {
            let rejected = Url::checked(text, false).unwrap_err();
            assert!(
                rejected.cause().contains(cause) && !format!("{rejected:?}").contains("secret"),
                "{rejected:?}"
            );
        }
        assert!(Url::checked("http://example.net/secret", true).is_ok());
    }
}
