//! The newest major versions of other programs that the lab has run (docs/install.md, "Platforms").

/// A program, and its newest major version that has run with sitegate.
#[derive(Clone, Copy, Debug)]
pub struct Tested(&'static str, u32);

#[allow(missing_docs, reason = "each names its program")]
impl Tested {
    pub const MARIADB: Self = Self("MariaDB", 11);
    pub const POSTGRESQL: Self = Self("PostgreSQL", 18);

    /// A note if the first number in `version` is newer. That refuses nothing.
    #[must_use]
    pub fn note(self, version: &str) -> Option<String> {
        let Self(program, newest) = self;
        let major: u32 =
            version.split(|c: char| !c.is_ascii_digit()).find_map(|digits| digits.parse().ok())?;
        (major > newest).then(|| {
            format!("{program} {major} is newer than any that sitegate has run with ({newest}): rehearse a move and a failover")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_newer_major_version_gets_a_note() {
        let is_noted = |version| Tested::POSTGRESQL.note(version).is_some();
        assert_eq!(
            ["15.3", "18.9", "postgres (PostgreSQL) 19beta1", "100"].map(is_noted),
            [false, false, true, true]
        );
    }
}
