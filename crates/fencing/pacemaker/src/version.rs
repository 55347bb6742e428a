//! The supported versions of Pacemaker (docs/guarantees.md, "Supported versions").
//!
//! Any other version causes only a warning: distributions backport features, and output that a driver does
//! not understand is never a proof. The kernel is tested by its system calls instead, in
//! `sitegate_host::spawn::check_kernel`.

use std::ops::RangeInclusive;

/// Major and minor version. 2.1 introduced the promoted role and the XML output of `crm_simulate`. A series
/// after 3.0 may remove `cibadmin --node`, which every grant and proof needs.
const PACEMAKER: RangeInclusive<(u32, u32)> = (2, 1)..=(3, 0);

/// A warning unless `output`, of `cibadmin --version`, names a supported version.
pub(crate) fn warning_of(output: &str) -> Option<String> {
    let line = output.lines().next().unwrap_or_default().escape_debug().to_string();
    let mut numbers = numbers(&line);
    let oldest = PACEMAKER.start();
    let newest = PACEMAKER.end();
    let supported =
        format!("sitegate supports Pacemaker {}.{} to {}.{}", oldest.0, oldest.1, newest.0, newest.1);
    match numbers.next().zip(numbers.next()) {
        Some(version) if PACEMAKER.contains(&version) => None,
        Some(version) if version < *oldest => {
            Some(format!("{line} is too old, so grants and fences may fail: {supported}. Upgrade Pacemaker"))
        }
        Some(_) => Some(format!(
            "{line} is untested, so grants and fences may fail: {supported}. Upgrade sitegate, or rehearse a failover"
        )),
        None => Some(format!("cannot tell Pacemaker's version from \"{line}\": {supported}")),
    }
}

fn numbers(text: &str) -> impl Iterator<Item = u32> {
    text.split(|c: char| !c.is_ascii_digit()).filter_map(|digits| digits.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_of_a_pacemaker_outside_the_supported_range() {
        for version in ["2.1.0", "2.1.10-1.el9", "2.1.7+20231219.0f7f88312-150600.6.3.1", "3.0.2"] {
            assert_eq!(warning_of(&format!("Pacemaker {version}\nWritten by …\n")), None, "{version}");
        }
        for (output, why) in [
            ("Pacemaker 2.0.5\n", "Pacemaker 2.0.5 is too old"),
            ("Pacemaker 1.1.23-1.el7\n", "too old"),
            ("Pacemaker 3.1.0\n", "untested"),
            ("Pacemaker 10.0.0\n", "untested"),
            ("", "cannot tell"),
        ] {
            let warning = warning_of(output).unwrap();
            assert!(warning.contains(why) && warning.contains("2.1 to 3.0"), "{warning}");
        }
    }
}
