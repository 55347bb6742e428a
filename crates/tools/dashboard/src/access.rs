//! Who may use the dashboard: a browser on loopback that has the token, on behalf of the dashboard's own
//! page.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header::{self, HeaderName, HeaderValue};
use axum::http::uri::Authority;
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use subtle::ConstantTimeEq;

use crate::refusal::RequestError;

/// The headers of every response. Trusted Types make the browser refuse any string that is assigned as HTML.
const HEADERS: [(HeaderName, &str); 5] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
    ),
    (header::REFERRER_POLICY, "no-referrer"),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::CACHE_CONTROL, "no-store"),
    (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
];

/// 128 random bits in hexadecimal, the first segment of every path. A cookie would also go to every other
/// server on loopback. There is no `Debug`, so that no log can show it.
pub(crate) struct Token(String);

impl Token {
    pub(crate) fn random() -> Result<Self, getrandom::Error> {
        let mut bytes = [0; 16];
        getrandom::fill(&mut bytes)?;
        Ok(Self(format!("{:032x}", u128::from_be_bytes(bytes))))
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    fn admit(&self, request: &Request) -> Result<(), RequestError> {
        let forbidden = |error, hint| Err(RequestError::new(StatusCode::FORBIDDEN, error).hint(hint));
        let host = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
        let Some(host) = host.filter(|host| is_loopback(host)) else {
            return forbidden(
                "the Host header does not name a loopback address",
                "use 127.0.0.1 or localhost; from another machine, forward the port with `ssh -L`",
            );
        };
        let is_own_page = match request.headers().get(header::ORIGIN) {
            Some(origin) => *origin == format!("http://{host}"),
            None => matches!(*request.method(), Method::GET | Method::HEAD),
        };
        if !is_own_page {
            return forbidden(
                "the Origin header does not name the dashboard",
                "use the dashboard's own page",
            );
        }
        let given = request.uri().path().split('/').nth(1).unwrap_or_default();
        if bool::from(given.as_bytes().ct_eq(self.0.as_bytes())) {
            return Ok(());
        }
        Err(RequestError::new(StatusCode::UNAUTHORIZED, "the token in the URL is missing or wrong")
            .hint("open the URL that `sitegate dashboard` printed; it changes with every start"))
    }
}

/// The middleware in front of all routing, so that only `Token::admit` ever sees a wrong token.
pub(crate) async fn guard(State(token): State<Arc<Token>>, request: Request, next: Next) -> Response {
    let mut response = match token.admit(&request) {
        Ok(()) => next.run(request).await,
        Err(refusal) if request.headers().get("sec-fetch-mode").is_some_and(|it| it == "navigate") => {
            refusal.into_page()
        }
        Err(refusal) => refusal.into_response(),
    };
    response.headers_mut().extend(HEADERS.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}

/// Whether the `Host` header names loopback. Any other name could be a web site that resolves to loopback
/// (DNS rebinding). Any port passes, because `ssh -L` changes it.
fn is_loopback(host: &str) -> bool {
    let Ok(authority) = host.parse::<Authority>() else { return false };
    let name = authority.host();
    let address = name.trim_matches(['[', ']']).parse::<IpAddr>();
    !host.contains('@')
        && (name.eq_ignore_ascii_case("localhost") || address.is_ok_and(|ip| ip.is_loopback()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_names_pass_with_any_port() {
        for host in ["localhost", "LOCALHOST:8080", "127.0.0.1:1", "127.0.0.2", "[::1]:9000"] {
            assert!(is_loopback(host), "{host}");
        }
        for host in ["", "a.example", "localhost.example:80", "127.0.0.1.example", "a@localhost", "0.0.0.0"] {
            assert!(!is_loopback(host), "{host}");
        }
    }
}
