//! The result of a scenario.

use std::fmt;

use serde::Serialize;

use sitegate_verify::{UNCERTAINTY_DEFAULT, read, verify};

/// The verdict on one scenario, with its figures. One line of `--json`; `docs/cli.md` lists the fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Results {
    pub(crate) scenario: String,
    pub(crate) ok: bool,
    pub(crate) grant_ms: Option<u64>,
    pub(crate) failover_ms: Option<u64>,
    pub(crate) gap_ms: Option<i64>,
    pub(crate) overlapping_writes: usize,
    pub(crate) tokens: Vec<u64>,
    /// The verdict on the members' journals; `None` if they could not be checked.
    pub(crate) journals: Option<&'static str>,
    pub(crate) why: Option<String>,
}

impl Results {
    /// Verifies the journals of the stopped members. The scenario fails if they show an overlap or are
    /// unusable.
    pub(crate) fn add_journals(&mut self, journals: &[String]) {
        let problem = match read(journals) {
            Ok(journals) => {
                let found = verify(&journals, UNCERTAINTY_DEFAULT, None);
                self.journals = Some(found.word());
                found.problem()
            }
            Err(error) => Some(error.to_string()),
        };
        if let Some(problem) = problem {
            self.ok = false;
            let before = self.why.take().map(|why| format!("{why}; ")).unwrap_or_default();
            self.why = Some(format!("{before}journal check: {problem}"));
        }
    }
}

impl fmt::Display for Results {
    /// Prints the figures and the verdict, each line with a newline.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = |ms: Option<String>| ms.map_or_else(|| "-".to_owned(), |ms| format!("{ms} ms"));
        let tokens: Vec<String> = self.tokens.iter().map(ToString::to_string).collect();
        writeln!(
            f,
            "  grant to first write {}, failure to first write elsewhere {}, gap {}, overlapping writes {}, tokens {}, journals {}",
            ms(self.grant_ms.map(|ms| ms.to_string())),
            ms(self.failover_ms.map(|ms| ms.to_string())),
            ms(self.gap_ms.map(|ms| ms.to_string())),
            self.overlapping_writes,
            if tokens.is_empty() { "-".to_owned() } else { tokens.join(" ") },
            self.journals.unwrap_or("-"),
        )?;
        match &self.why {
            None => writeln!(f, "  {}: passed", self.scenario),
            Some(why) => writeln!(f, "  {}: FAILED: {why}", self.scenario),
        }
    }
}
