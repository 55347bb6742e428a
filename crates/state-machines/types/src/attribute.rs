//! The names of ticket attributes.

/// Whether Pacemaker cannot store a ticket attribute with this name, because Pacemaker or sitegate uses the
/// name in the CIB, or because it is not valid in XML.
#[must_use]
pub fn is_foreign(name: &str) -> bool {
    /// The reserved attributes of a `ticket_state`, apart from those that begin with `sitegate-`.
    const OWN: [&str; 8] =
        ["booth-cfg-name", "expires", "granted", "id", "last-granted", "owner", "standby", "term"];
    let begins = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
    let goes_on = name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    !begins || !goes_on || OWN.contains(&name) || name.starts_with("sitegate-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_clusters_use_are_reserved() {
        for (name, foreign) in [
            ("replica", false),
            ("_x", false),
            ("granted", true),
            ("sitegate-token", true),
            ("1st", true),
            ("x granted=\"true\" y", true),
            ("", true),
        ] {
            assert_eq!(is_foreign(name), foreign, "{name}");
        }
    }
}
