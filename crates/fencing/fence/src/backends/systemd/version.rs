//! The supported versions of systemd (docs/guarantees.md, "Supported versions"). Any other causes only a
//! warning, because distributions backport features.

/// The first version that knows all settings of the shipped units, of which `ProtectProc=` is the newest.
const SYSTEMD_MIN: u32 = 247;

/// A warning unless `version`, a property of systemd's manager, is supported.
pub(super) fn warning_of(version: &str) -> Option<String> {
    let supported = format!("sitegate supports systemd {SYSTEMD_MIN} or newer");
    match version.split(|c: char| !c.is_ascii_digit()).find_map(|digits| digits.parse().ok()) {
        Some(SYSTEMD_MIN..) => None,
        Some(number) => Some(format!(
            "systemd {number} is too old, so it ignores some settings of sitegate's units, and `systemd` levels may fail: {supported}"
        )),
        None => Some(format!("cannot tell systemd's version from {version:?}: {supported}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_of_an_old_systemd() {
        for version in ["247", "252.39-1~deb12u2", "v255.4-1.fc40", "258~rc1"] {
            assert_eq!(warning_of(version), None, "{version}");
        }
        assert!(warning_of("239 (239-82.el8)").unwrap().contains("systemd 239 is too old"));
        assert!(warning_of("unknown").unwrap().contains("cannot tell"));
    }
}
