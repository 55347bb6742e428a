//! The settings that a server needs: the one list for `sitegate check`, `--prepare` and the manual.

use crate::error::Result;
use crate::layout::Layout;
use crate::owner::Owner;

/// A setting that does not have a value that will do.
#[derive(Clone, Debug)]
pub struct Unmet {
    /// The setting.
    pub name: &'static str,
    /// A value that will do; `None` if the user has to choose one.
    pub wanted: Option<String>,
    /// The finding and its remedy, as a sentence.
    pub text: String,
    /// Whether the pair cannot work without it. Otherwise it may be intended.
    pub(crate) is_required: bool,
}

/// What decides which settings are needed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Circumstances {
    pub(crate) major: u32,
    pub(crate) is_synchronous: bool,
    /// Whether the cluster has data checksums; `None` before the first base backup.
    pub(crate) has_checksums: Option<bool>,
}

/// A setting, whether a value will do, one that does, and the reason.
type Rule = (&'static str, fn(&str) -> bool, &'static str, &'static str);

const IS_ON: fn(&str) -> bool = |value| value == "on";
const HINTS: &str = "wal_log_hints";
const RULES: [Rule; 12] = [
    ("wal_level", |value| value != "minimal", "replica", ""),
    ("hot_standby", IS_ON, "on", ""),
    ("fsync", IS_ON, "on", ", or a power cut loses commits"),
    ("full_page_writes", IS_ON, "on", ", which pg_rewind needs"),
    ("max_wal_senders", |value| value.parse().is_ok_and(|count: u32| count >= 3), "3", " or more"),
    ("max_replication_slots", |value| value != "0", "10", ""),
    (
        "max_slot_wal_keep_size",
        |value| value != "-1",
        "10GB",
        " or another limit, or a lost standby fills the primary's disk",
    ),
    (
        "unix_socket_directories",
        |value| value.starts_with('/'),
        "",
        "a directory, because sitegate connects through a socket",
    ),
    ("recovery_min_apply_delay", |value| value == "0", "0", ", because a promotion has to replay everything"),
    (
        "synchronous_commit",
        |value| matches!(value, "on" | "remote_apply"),
        "on",
        ", or a failover loses commits",
    ),
    (HINTS, IS_ON, "on", ", which pg_rewind needs without data checksums"),
    ("allow_alter_system", IS_ON, "on", ", because sitegate switches replication with it"),
];

/// Whether replication limits the values of a setting. Any directory will do for the socket.
pub(crate) fn has_rule_for(setting: &str) -> bool {
    ["listen_addresses", "wal_keep_size"].contains(&setting)
        || RULES.iter().any(|rule| rule.0 == setting && !rule.2.is_empty())
}

impl Circumstances {
    fn needs(self, name: &str) -> bool {
        match name {
            "synchronous_commit" => self.is_synchronous,
            HINTS => self.has_checksums != Some(true),
            "allow_alter_system" => self.major >= 17,
            _ => true,
        }
    }

    /// The settings that the configuration files lack.
    pub(crate) async fn unmet(self, layout: &Layout, owner: &Owner) -> Result<Vec<Unmet>> {
        self.judge(&layout.config_file.display().to_string(), async |name| layout.setting(owner, name).await)
            .await
    }

    async fn judge(self, file: &str, setting: impl AsyncFn(&str) -> Result<String>) -> Result<Vec<Unmet>> {
        let mut unmet = Vec::new();
        for (name, is_good, wanted, why) in RULES.into_iter().filter(|rule| self.needs(rule.0)) {
            let value = setting(name).await?;
            unmet.extend((!is_good(&value)).then(|| Unmet {
                name,
                wanted: Some(wanted.to_owned()).filter(|it| !it.is_empty()),
                text: format!("{name} is '{value}' in {file}: set it to {wanted}{why}"),
                is_required: name != HINTS || self.has_checksums.is_some(),
            }));
        }
        let mut advise = |name, wanted: String, text| {
            unmet.push(Unmet { name, wanted: Some(wanted), text, is_required: false });
        };
        // Both sizes are printed in megabytes.
        let needed: u64 = setting("max_wal_size").await?.parse().unwrap_or_default();
        if setting("restore_command").await?.is_empty()
            && setting("wal_keep_size").await?.parse().unwrap_or(0) < needed
        {
            let text = format!(
                "wal_keep_size is less than max_wal_size, so a former primary may need a base backup instead of a rewind: \
                 set it to '{needed}MB', or use a WAL archive"
            );
            advise("wal_keep_size", format!("{needed}MB"), text);
        }
        // A tunnel may let the other site in.
        let addresses = setting("listen_addresses").await?;
        if addresses
            .split(',')
            .all(|address| matches!(address.trim(), "" | "localhost" | "127.0.0.1" | "::1"))
        {
            let text = format!(
                "listen_addresses is '{addresses}', so the other site cannot connect: add this host's address"
            );
            advise("listen_addresses", "*".to_owned(), text);
        }
        Ok(unmet)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn manual_sets_every_required_setting() {
        let default = async |name: &str| {
            Ok(match name {
                "max_wal_senders" | "max_replication_slots" => "10",
                "max_slot_wal_keep_size" => "-1",
                "unix_socket_directories" => "/tmp",
                "recovery_min_apply_delay" | "wal_keep_size" => "0",
                "max_wal_size" => "1024",
                "listen_addresses" => "localhost",
                "restore_command" => "",
                HINTS => "off",
                _ => "on",
            }
            .to_owned())
        };
        let unmet = Circumstances { major: 17, is_synchronous: true, has_checksums: Some(false) }
            .judge("", default)
            .await
            .unwrap();
        let manual = include_str!("../../../../docs/postgresql.md").split("```ini\n").nth(1).unwrap();
        let mut shown = Vec::from_iter(manual.lines().map_while(|line| Some(line.split_once(" = ")?.0)));
        let mut needed = Vec::from_iter(unmet.iter().map(|it| it.name));
        shown.sort_unstable();
        needed.sort_unstable();
        assert_eq!(shown, needed);
    }
}
