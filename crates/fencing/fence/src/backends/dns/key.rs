//! The TSIG key, from a file as BIND's `tsig-keygen` writes it.

use std::path::Path;

use domain::dep::octseq::array::Array;
use domain::tsig::{Algorithm, Key, KeyName};
use domain::utils::base64;

use super::error::DnsError;
use crate::backends::secret_file;

/// The longest secret, in bytes: far more than the block of any HMAC.
const SECRET_BYTES_MAX: usize = 1024;

pub(super) fn read(file: &Path) -> Result<Key, DnsError> {
    parse(&secret_file::read(file)?).map_err(|why| DnsError::Key { file: file.to_path_buf(), why })
}

/// The error continues a sentence that begins with the file's name, and quotes nothing.
fn parse(text: &str) -> Result<Key, &'static str> {
    let (["key", name, "algorithm", algorithm, "secret", secret]
    | ["key", name, "secret", secret, "algorithm", algorithm]) = words(text)[..]
    else {
        return Err("must hold one key, as key \"NAME\" { algorithm hmac-sha256; secret \"BASE64\"; };");
    };
    let name: KeyName = name.parse().map_err(|_| "has an invalid key name")?;
    let algorithm: Algorithm = (algorithm.to_ascii_lowercase().parse())
        .map_err(|_| "has an algorithm other than hmac-sha1, hmac-sha256, hmac-sha384 and hmac-sha512")?;
    let secret: String = secret.split_whitespace().collect();
    let secret = base64::decode::<Array<SECRET_BYTES_MAX>>(&secret).ok().filter(|_| !secret.is_empty());
    let secret = secret.ok_or("has a secret that is not base64")?;
    Key::new(algorithm, secret.as_slice(), name, None, None).map_err(|_| "has an invalid key")
}

/// The words and quoted strings of named.conf syntax, without punctuation and comments.
fn words(mut text: &str) -> Vec<&str> {
    let is_gap = |c: char| c.is_whitespace() || matches!(c, '{' | '}' | ';' | '\u{feff}');
    let mut words = Vec::new();
    loop {
        text = text.trim_start_matches(is_gap);
        if text.is_empty() {
            return words;
        }
        let comment =
            [("#", "\n"), ("//", "\n"), ("/*", "*/")].into_iter().find(|(open, _)| text.starts_with(open));
        if let Some((_, close)) = comment {
            text = text.split_once(close).map_or("", |(_, rest)| rest);
            continue;
        }
        let (word, rest) = match text.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"').unwrap_or((quoted, "")),
            None => text.split_at(text.find(|c| is_gap(c) || c == '"').unwrap_or(text.len())),
        };
        words.push(word);
        text = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_parsed_in_any_layout() {
        for text in [
            "key \"db\" {\n\talgorithm hmac-sha256;\n\tsecret \"//8=\";\n};\n",
            "\u{feff}# for db\r\nkey db. { // first\r\n secret \"// 8=\"; /* then */ algorithm \"HMAC-SHA256\"; };",
        ] {
            let key = parse(text).unwrap();
            assert_eq!(
                (key.name().to_string().as_str(), key.algorithm()),
                ("db", Algorithm::Sha256),
                "{text}"
            );
        }
    }

    #[test]
    fn anything_else_is_refused_with_its_cause() {
        let key = |algorithm, secret| format!("key db {{ algorithm {algorithm}; secret \"{secret}\"; }};");
        for (text, cause) in [
            (String::new(), "one key"),
            ("hmac-sha256:db:AAAA".to_owned(), "one key"),
            (key("hmac-sha256", "AAAA").repeat(2), "one key"),
            (key("hmac-md5", "AAAA"), "algorithm"),
            (key("hmac-sha256", "not base64!"), "base64"),
            (key("hmac-sha256", ""), "base64"),
        ] {
            assert!(parse(&text).unwrap_err().contains(cause), "{text}");
        }
    }
}
