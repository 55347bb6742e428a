//! Keeps secrets out of reports and diffs.
//!
//! Configuration files are rewritten from an allow-list. Programs may also have printed a secret into a
//! journal or log, so the secrets that the configuration refers to are removed from every file.

use std::collections::BTreeSet;
use std::path::Path;

use sitegate_config::Url;
use sitegate_host::diagnostic::Source;
use toml::{Table, Value};

const REDACTED: &str = "<redacted>";
/// Shorter secrets are not searched for: they would match harmless text.
const SECRET_BYTES_MIN: usize = 6;

/// The secrets that this host's configuration has or refers to.
#[derive(Debug)]
pub struct Secrets {
    found: BTreeSet<String>,
    /// The keys whose values are not secret.
    public: BTreeSet<&'static str>,
}

impl Default for Secrets {
    fn default() -> Self {
        Self { found: BTreeSet::new(), public: crate::keys::public() }
    }
}

impl Secrets {
    /// The TOML file `text` without comments, and with only the values of known keys. Remembers its secrets.
    /// Relative paths start at `directory`. `None` if it is not TOML.
    pub fn configuration(&mut self, text: &str, directory: &Path) -> Option<String> {
        let Ok(mut table) = text.parse::<Table>() else {
            text.lines()
                .filter_map(|line| line.split_once('='))
                .for_each(|(name, value)| self.add_named(name, value));
            return None;
        };
        table.iter_mut().for_each(|(key, value)| self.redact(key, value, directory));
        toml::to_string(&table).ok()
    }

    /// `text` without any known secret.
    pub fn remove(&self, text: &str) -> String {
        let mut found: Vec<&String> = self.found.iter().filter(|secret| text.contains(*secret)).collect();
        // One secret may be part of another.
        found.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        found.into_iter().fold(text.to_owned(), |text, secret| text.replace(secret, REDACTED))
    }

    fn redact(&mut self, key: &str, value: &mut Value, directory: &Path) {
        match (key, value) {
            ("options", Value::Table(options)) => {
                for (name, value) in options {
                    self.add_named(name, &value.as_str().map_or_else(|| value.to_string(), str::to_owned));
                    *value = REDACTED.into();
                }
            }
            (_, Value::Table(table)) => {
                table.iter_mut().for_each(|(key, value)| self.redact(key, value, directory));
            }
            ("command" | "check", Value::Array(words)) => self.command(words),
            (_, Value::Array(all)) => all.iter_mut().for_each(|value| self.redact(key, value, directory)),
            ("webhook", Value::String(url)) => {
                self.add_url(url);
                *url = url
                    .parse::<Url>()
                    .map_or_else(|_| REDACTED.to_owned(), |url| format!("{url}/{REDACTED}"));
            }
            (_, value) => {
                let text = value.as_str().unwrap_or_default();
                self.add_file(key, &directory.join(text));
                let is_public = self.public.contains(key);
                // A key or URL may have been pasted in place of a path.
                if !is_public || ["\n", "-----", "://"].iter().any(|sign| text.contains(sign)) {
                    self.add_named(key, text);
                    *value = REDACTED.into();
                }
            }
        }
    }

    /// Keeps only the program.
    fn command(&mut self, words: &mut [Value]) {
        let texts: Vec<String> =
            words.iter().map(|word| word.as_str().unwrap_or_default().to_owned()).collect();
        let mut before = "";
        for word in texts.iter().flat_map(|text| text.split_whitespace()) {
            let word = word.trim_matches(['"', '\'']);
            // Finds secrets as in `-u user:password`, `Authorization: Bearer token` and other headers.
            let is_account = ["-u", "-U", "--user", "--proxy-user"].contains(&before);
            let is_credential = ["bearer", "basic", "token"].iter().any(|it| before.eq_ignore_ascii_case(it));
            match word.split_once('=') {
                _ if word.contains("://") => self.add_url(word),
                _ if is_credential => self.add(word),
                Some(("--user" | "--proxy-user", account)) => self.add_account(account),
                _ if is_account => self.add_account(word),
                _ if before.starts_with('-') || before.ends_with(':') => self.add_named(before, word),
                _ => {}
            }
            match (word.split_at_checked(2), word.split_once(['=', ':'])) {
                (Some(("-p", password)), _) => self.add(password),
                (Some(("-u", account)), _) => self.add_account(account),
                (_, Some((name, value))) => self.add_named(name, value),
                _ => {}
            }
            before = word;
        }
        let is_program =
            |index: usize| index == 0 && texts[0].starts_with('/') && !texts[0].contains(char::is_whitespace);
        words
            .iter_mut()
            .enumerate()
            .filter(|(index, _)| !is_program(*index))
            .for_each(|(_, word)| *word = REDACTED.into());
    }

    /// Remembers the secrets in the file that `key` names. A file that cannot be read stays unknown.
    fn add_file(&mut self, key: &str, file: &Path) {
        let Some(source) = key.ends_with("-file").then(|| Source::read(file).ok()).flatten() else { return };
        if key == "key-file" {
            // A TSIG key. The first quoted string may be its name, which is usually a word that the report
            // needs.
            let after = source.text().split("secret").skip(1);
            let secrets = after.filter_map(|rest| rest.split(';').next());
            return secrets.for_each(|secret| self.add(secret));
        }
        for line in source.text().lines().map(str::trim) {
            match key {
                "webhook-file" => self.add_url(line),
                "token-file" | "password-file" => self.add(line),
                "headers-file" => {
                    let named =
                        line.split_once(':').filter(|(name, _)| !name.eq_ignore_ascii_case("content-type"));
                    named
                        .and_then(|(_, value)| value.split(' ').next_back())
                        .into_iter()
                        .for_each(|value| self.add(value));
                }
                _ => line.split_once('=').into_iter().for_each(|(name, value)| self.add_named(name, value)),
            }
        }
    }

    fn add_named(&mut self, name: &str, value: &str) {
        let name = name.trim().to_lowercase();
        if value.contains("://") {
            self.add_url(value.trim().trim_matches(['"', '\'']));
        } else if name.ends_with("proxy") {
            value.rsplit_once('@').into_iter().for_each(|(account, _)| self.add_account(account));
        }
        if name == "-p"
            || ["pass", "secret", "token", "key", "community", "auth", "credential", "pwd"]
                .iter()
                .any(|word| name.contains(word))
        {
            self.add(value);
        }
    }

    /// Remembers the password in `USER:PASSWORD`.
    fn add_account(&mut self, account: &str) {
        account.split_once(':').into_iter().for_each(|(_, password)| self.add(password));
    }

    fn add_url(&mut self, url: &str) {
        let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
        let (authority, path) = rest.split_once(['/', '?']).unwrap_or((rest, ""));
        // A short path is a word such as `alerts`, which the report needs elsewhere.
        if path.len() >= 2 * SECRET_BYTES_MIN {
            self.add(path);
        }
        path.split(['?', '&'])
            .filter_map(|pair| pair.split_once('='))
            .for_each(|(name, value)| self.add_named(name, value));
        authority
            .rsplit_once('@')
            .and_then(|(user, _)| user.rsplit(':').next())
            .into_iter()
            .for_each(|secret| self.add(secret));
    }

    fn add(&mut self, secret: &str) {
        let secret = secret.trim().trim_matches(['"', '\'']);
        if secret.len() >= SECRET_BYTES_MIN {
            let in_json = serde_json::Value::from(secret).to_string();
            self.found.extend([secret.to_owned(), in_json[1..in_json.len() - 1].to_owned()]);
        }
    }
}

/// A log without the lines that errors quote from configuration files, and with URLs cut down to their hosts.
pub fn log(text: &str) -> String {
    let is_quote =
        |before: &str| before.rsplit([' ', 'n']).next().is_some_and(|number| number.parse::<u32>().is_ok());
    let word = |word: &str| match word.split_once("://").filter(|(scheme, _)| !scheme.ends_with("sitegate")) {
        Some((scheme, rest)) => {
            let host = rest
                .rsplit('@')
                .next()
                .and_then(|rest| rest.split(['/', '?', '#']).next())
                .unwrap_or_default();
            if host == rest { word.to_owned() } else { format!("{scheme}://{host}/{REDACTED}") }
        }
        None => word.to_owned(),
    };
    let line = |line: &str| {
        let quote = line.match_indices(" | ").map(|(at, _)| &line[..at]).find(|before| is_quote(before));
        let line = quote.map_or_else(|| line.to_owned(), |before| format!("{before} | {REDACTED}"));
        line.split(' ').map(word).collect::<Vec<_>>().join(" ") + "\n"
    };
    text.lines().map(line).collect()
}

/// The journal without the entries of the PostgreSQL agent's unit. The server logs there too, including
/// statements and row values.
pub fn without_postgres(text: &str) -> String {
    let mut is_dropped = false;
    let is_kept = |line: &&str| {
        // journalctl indents the further lines of an entry. The first has the time, the host, and
        // PROGRAM[PID].
        if !line.starts_with(char::is_whitespace) {
            let program = line.split(' ').nth(2).and_then(|word| word.split(['[', ':']).next());
            is_dropped = matches!(program, Some("sitegate-postgres" | "postgres"));
        }
        !is_dropped
    };
    text.split_inclusive('\n').filter(is_kept).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_in_arguments_and_named_files_are_found() {
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in [
            ("password", "s3cret=a\n"),
            ("key", "key \"sitegate\" {\n algorithm hmac-sha256;\n secret \"s3cret/b==\";\n};\n"),
            (
                "env",
                "https_proxy=http://bob:s3cret-c@proxy:3128\nALL_PROXY=bob:s3cret-d@proxy\nPGPASSWORD=s3cret-e\n",
            ),
        ] {
            std::fs::write(directory.path().join(name), text).unwrap();
        }
        let text = r#"
            password-file = "password"
            key-file = "key"
            environment-file = "env"
            health-listen = "127.0.0.1:8008"
            command = ["/bin/x", "-u", "bob:s3cret-f", "--user=bob:s3cret-g", "-ubob:s3cret-h", "-ps3cret-i", "--unit", "sitegate"]
            check = ["/bin/sh", "-c", "curl -H 'Authorization: Bearer s3cret-j==' -H 'X-Api-Key: s3cret-k' --password s3cret=l"]
        "#;
        let mut secrets = Secrets::default();
        assert!(secrets.configuration(text, directory.path()).unwrap().contains("127.0.0.1:8008"));
        let printed = "sitegate s3cret=a s3cret/b== s3cret-c s3cret-d s3cret-e s3cret-f s3cret-g s3cret-h s3cret-i s3cret-j== s3cret-k s3cret=l";
        assert_eq!(secrets.remove(printed), format!("sitegate{}", " <redacted>".repeat(12)));
    }

    #[test]
    fn the_log_of_a_postgres_server_is_left_out() {
        let ours = "2030-01-01T00:00:01+0000 paris sitegated[7]: held db\n    more\n";
        let theirs =
            "2030-01-01T00:00:00+0000 paris sitegate-postgres[9]: STATEMENT: insert\n     values (1)\n";
        assert_eq!(without_postgres(&[theirs, ours, theirs].concat()), ours);
    }
}
