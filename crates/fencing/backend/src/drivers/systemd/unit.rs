//! Names of units, and the units that no ticket may stop.

use std::fmt;

/// The longest name of a unit, in bytes: systemd's `UNIT_NAME_MAX` without the terminator.
const NAME_BYTES_MAX: usize = 255;
/// The kinds of units that a ticket may start and stop: all that can run, and targets.
const KINDS: [&str; 8] = ["service", "target", "socket", "timer", "path", "mount", "automount", "swap"];

/// Units that the machine itself rests on (systemd.special(7)), and sitegate's own. No ticket's loss stops
/// them, whatever depends on what.
const SPECIAL: [&str; 89] = [
    "-.mount",
    "-.slice",
    "basic.target",
    "blockdev@.target",
    "bluetooth.target",
    "boot-complete.target",
    "cryptsetup-pre.target",
    "cryptsetup.target",
    "ctrl-alt-del.target",
    "dbus-broker.service",
    "dbus.service",
    "dbus.socket",
    "default.target",
    "emergency.target",
    "exit.target",
    "factory-reset.target",
    "final.target",
    "first-boot-complete.target",
    "getty-pre.target",
    "getty.target",
    "graphical.target",
    "halt.target",
    "hibernate.target",
    "hybrid-sleep.target",
    "init.scope",
    "initrd-fs.target",
    "initrd-root-device.target",
    "initrd-root-fs.target",
    "initrd-switch-root.target",
    "initrd-usr-fs.target",
    "initrd.target",
    "integritysetup-pre.target",
    "integritysetup.target",
    "kbrequest.target",
    "kexec.target",
    "local-fs-pre.target",
    "local-fs.target",
    "machine.slice",
    "machines.target",
    "multi-user.target",
    "network-online.target",
    "network-pre.target",
    "network.target",
    "nss-lookup.target",
    "nss-user-lookup.target",
    "paths.target",
    "poweroff.target",
    "printer.target",
    "reboot.target",
    "remote-cryptsetup.target",
    "remote-fs-pre.target",
    "remote-fs.target",
    "remote-veritysetup.target",
    "rescue.target",
    "rpcbind.target",
    "shutdown.target",
    "sigpwr.target",
    "sitegate-arbitrator.service",
    "sitegate-deputy.service",
    "sitegate-fenced.service",
    "sitegate-guard.service",
    "sitegate-handover.service",
    "sitegate-postgres.service",
    "sitegate-replica.service",
    "sitegated.service",
    "sleep.target",
    "slices.target",
    "smartcard.target",
    "sockets.target",
    "soft-reboot.target",
    "sound.target",
    "ssh-access.target",
    "storage-target-mode.target",
    "suspend-then-hibernate.target",
    "suspend.target",
    "swap.target",
    "sysinit.target",
    "system-update-pre.target",
    "system-update.target",
    "system.slice",
    "time-set.target",
    "time-sync.target",
    "timers.target",
    "tpm2.target",
    "umount.target",
    "usb-gadget.target",
    "user.slice",
    "veritysetup-pre.target",
    "veritysetup.target",
];

/// The templates with which systemd runs containers and virtual machines.
const WORKLOADS: [&str; 2] = ["systemd-nspawn@", "systemd-vmspawn@"];

/// Whether the machine depends on a unit, so that no ticket may stop it.
pub fn is_special(name: &str) -> bool {
    // Each of sitegate's services also exists as a template, for named instances.
    let template = name.split_once('@').filter(|(stem, _)| stem.starts_with("sitegate"));
    let plain = template.map(|(stem, _)| format!("{stem}.{}", kind(name)));
    SPECIAL.binary_search(&plain.as_deref().unwrap_or(name)).is_ok() || kind(name) == "device"
}

/// Whether a unit is named like a part of systemd, which the machine probably needs.
pub fn is_systemds(name: &str) -> bool {
    name.starts_with("systemd-") && !WORKLOADS.iter().any(|template| name.starts_with(template))
}

/// A unit's kind: the part of its name after the last dot.
pub fn kind(name: &str) -> &str {
    name.rsplit_once('.').map_or("", |(_, kind)| kind)
}

/// `name` as systemctl reads it: a service, unless it ends in a kind of unit.
#[must_use]
pub fn with_kind(name: &str) -> String {
    let has_kind = KINDS.contains(&kind(name)) || ["device", "scope", "slice"].contains(&kind(name));
    if has_kind { name.to_owned() } else { format!("{name}.service") }
}

/// The name of a unit that is allowed in `fenced.toml`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UnitName(String);

impl UnitName {
    /// The name, checked.
    ///
    /// # Errors
    /// [`UnitNameError`].
    pub fn new(name: &str) -> Result<Self, UnitNameError> {
        let unit = Self::of_member(name)?;
        if is_special(name) || is_systemds(name) {
            return Err(UnitNameError::OfMachine(name.to_owned()));
        }
        Ok(unit)
    }

    /// The name of a unit that may belong to a ticket through its dependencies.
    ///
    /// # Errors
    /// [`UnitNameError`].
    pub fn of_member(name: &str) -> Result<Self, UnitNameError> {
        let good = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b':' | b'-' | b'_' | b'.' | b'\\' | b'@');
        let stem = name.rsplit_once('.').map_or("", |(stem, _)| stem);
        if name.len() > NAME_BYTES_MAX || stem.is_empty() || !name.bytes().all(good) {
            return Err(UnitNameError::Malformed(name.to_owned()));
        }
        if !KINDS.contains(&kind(name)) {
            return Err(UnitNameError::WrongKind(name.to_owned()));
        }
        if stem.ends_with('@') {
            return Err(UnitNameError::Template(name.to_owned()));
        }
        Ok(Self(name.to_owned()))
    }

    /// The name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for UnitName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Why a name cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnitNameError {
    /// systemd would not accept the name.
    #[error("\"{}\" is not the name of a unit", .0.escape_debug())]
    Malformed(String),
    /// The unit is a slice, a scope or a device.
    #[error("\"{}\" is not a unit that can be started and stopped with a ticket", .0.escape_debug())]
    WrongKind(String),
    /// The name is that of a template, without an instance.
    #[error("\"{}\" is a template, not a unit", .0.escape_debug())]
    Template(String),
    /// The machine depends on the unit.
    #[error("\"{0}\" is a system unit, and cannot be gated by a ticket")]
    OfMachine(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_units_can_be_looked_up() {
        assert!(SPECIAL.is_sorted());
        for name in SPECIAL.into_iter().chain(["dev-sda.device"]) {
            assert!(is_special(name), "{name}");
        }
        assert!(!is_special("mydb.service"));
    }

    #[test]
    fn no_ticket_stops_a_service_that_sitegate_ships() {
        for file in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../conf/systemd")).unwrap()
        {
            let name = file.unwrap().file_name().into_string().unwrap();
            assert!(kind(&name) != "service" || name.contains('@') || is_special(&name), "{name}");
        }
    }

    #[test]
    fn a_name_is_one_of_a_unit_that_may_be_stopped() {
        for name in ["mydb.service", "sitegate-ticket@my-db.target", "srv-my\\x2ddb.mount", "a.b.timer"] {
            assert_eq!(UnitName::new(name).unwrap().as_str(), name);
        }
        UnitName::new("systemd-nspawn@db.service").unwrap();
        for (name, why) in [
            ("mydb", "not the name"),
            (".service", "not the name"),
            ("my db.service", "not the name"),
            ("../x.service", "not the name"),
            ("mydb.slice", "not a unit that can be"),
            ("mydb@.service", "template"),
            ("multi-user.target", "is a system unit"),
            ("systemd-logind.service", "is a system unit"),
            ("sitegate-fenced.service", "is a system unit"),
            ("sitegate-fenced@second.service", "is a system unit"),
        ] {
            let error = UnitName::new(name).unwrap_err().to_string();
            assert!(error.contains(why), "{name}: {error}");
        }
        assert!(UnitName::new(&format!("{}.service", "x".repeat(NAME_BYTES_MAX))).is_err());
    }
}
