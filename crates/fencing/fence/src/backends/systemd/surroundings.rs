//! The surroundings of a service's stop commands, for a transient unit that runs them in its place.
//!
//! A command does something else, and may still exit with 0, if a variable, a directory or a privilege
//! differs. So every setting of the service must be reproduced or known not to matter. Any other one is an
//! obstacle, also one that a later systemd adds.

use std::collections::BTreeSet;

use zbus::Variant;

use super::properties::Properties;

/// Settings that are handed on. Each has a property of its name.
const COPIED: &str = "\
    Environment EnvironmentFiles PassEnvironment UnsetEnvironment SetLoginEnvironment ExecSearchPath SuccessExitStatus \
    User Group SupplementaryGroups PAMName UMask KeyringMode Personality \
    AmbientCapabilities CapabilityBoundingSet SecureBits NoNewPrivileges \
    RuntimeDirectory RuntimeDirectoryMode RuntimeDirectoryPreserve StateDirectory StateDirectoryMode CacheDirectory CacheDirectoryMode \
    LogsDirectory LogsDirectoryMode ConfigurationDirectory ConfigurationDirectoryMode \
    RootDirectory RootImage MountAPIVFS MountFlags BindPaths BindReadOnlyPaths TemporaryFileSystem \
    ReadWritePaths ReadOnlyPaths InaccessiblePaths ExecPaths NoExecPaths \
    NetworkNamespacePath IPCNamespacePath PrivateNetwork PrivateIPC PrivateUsers PrivateMounts PrivateDevices \
    ProtectSystem ProtectHome ProtectProc ProcSubset ProtectHostname ProtectClock ProtectControlGroups \
    ProtectKernelTunables ProtectKernelModules ProtectKernelLogs";
/// Settings that are handed on under another name, or in another way.
const TRANSLATED: &str = "\
    EnvironmentFile ReadWriteDirectories ReadOnlyDirectories InaccessibleDirectories WorkingDirectory PermissionsStartOnly PIDFile \
    ExecStop ExecStopPost";
/// Settings that do not change what a stop command acts on: they concern other commands, supervision, logging
/// or resources, or they only make a forbidden call fail. `*` ends a prefix.
const IRRELEVANT: &str = "\
    X-* Type ExitType RemainAfterExit GuessMainPID BusName NotifyAccess Sockets NonBlocking FileDescriptorStore* \
    ExecCondition ExecStart* ExecReload* ReloadSignal Restart* RebootArgument FailureAction StartLimit* Timeout* RuntimeMaxSec \
    RuntimeRandomizedExtraSec Watchdog* Kill* FinalKillSignal SendSIG* IgnoreSIGPIPE RemoveIPC \
    StandardOutput StandardError Syslog* LogLevelMax LogRateLimit* LogExtraFields LogFilterPatterns LogNamespace Utmp* \
    Limit* Nice OOM* ManagedOOM* CPU* IO* BlockIO* Memory* DefaultMemory* Tasks* Startup* Allowed* NUMA* TimerSlackNSec Coredump* \
    Slice Delegate* DisableControllers IPAccounting \
    SystemCall* Restrict* LockPersonality DeviceAllow DevicePolicy IPAddress* SocketBind*";
/// Properties whose effect ends with the unit's run. They count even if its files no longer name them.
const GONE: &str = "\
    PrivateTmp DynamicUser JoinsNamespaceOf LoadCredential LoadCredentialEncrypted SetCredential SetCredentialEncrypted ImportCredential";

pub(super) type Setting = (String, Variant<'static>);

fn is_in(list: &str, key: &str) -> bool {
    list.split(' ').any(|entry| entry.strip_suffix('*').map_or(entry == key, |start| key.starts_with(start)))
}

/// The keys of the `[Service]` sections of a unit file (systemd.syntax(7)). The properties do not show
/// whether a value was set or is the default.
pub(super) fn keys(file: &str) -> BTreeSet<String> {
    let mut keys = BTreeSet::new();
    let mut in_service = false;
    let mut continues = false;
    let lines = file.trim_start_matches('\u{feff}').lines().map(str::trim_start);
    for line in lines.filter(|line| !line.starts_with(['#', ';'])) {
        if !continues && line.starts_with('[') {
            in_service = line.trim_end() == "[Service]";
        } else if !continues && in_service {
            keys.extend(line.split_once('=').map(|(key, _)| key.trim_end().to_owned()));
        }
        continues = (line.len() - line.trim_end_matches('\\').len()) % 2 == 1;
    }
    keys
}

/// The keys that this host's systemd reads in `[Service]`. It ignores all others, such as misspelt ones.
pub(super) fn keys_of_systemd() -> Option<BTreeSet<String>> {
    let dump = |program| crate::helper::command(program).arg("--dump-configuration-items").output().ok();
    let output = ["/usr/lib/systemd/systemd", "/lib/systemd/systemd"].into_iter().find_map(dump)?;
    Some(keys(&String::from_utf8_lossy(&output.stdout)))
        .filter(|keys| output.status.success() && keys.contains("ExecStop"))
}

/// The settings that keep the stop commands of `unit` from running elsewhere. `keys` are those of its files.
pub(super) fn obstacles(unit: &Properties, keys: &BTreeSet<String>) -> BTreeSet<String> {
    let is_known = |key: &str| [COPIED, TRANSLATED, IRRELEVANT].iter().any(|list| is_in(list, key));
    let unknown =
        keys.iter().map(String::as_str).filter(|key| !is_known(key) && unit.is_on(key) != Some(false));
    let is_preserved = unit.text("RuntimeDirectoryPreserve").is_some_and(|it| it == "yes");
    let gone = GONE.split(' ').chain((!is_preserved).then_some("RuntimeDirectory"));
    unknown.chain(gone.filter(|name| unit.is_on(name) == Some(true))).map(str::to_owned).collect()
}

/// The settings that give a transient unit the surroundings of `unit`; `None` if a value cannot be copied.
pub(super) fn settings(unit: &Properties, keys: &BTreeSet<String>) -> Option<Vec<Setting>> {
    // The unit's own `Environment=` follows, and overrides these.
    let mut settings = vec![("Environment".to_owned(), Variant::from(variables(unit)))];
    for name in COPIED.split(' ').filter(|name| unit.is_on(name).unwrap_or_else(|| keys.contains(*name))) {
        // Newer versions have more choices than yes and no, and show them in a second property.
        let extended = format!("{name}Ex");
        let Some((name, value)) = [&extended, name].into_iter().find_map(|it| Some((it, unit.get(it)?)))
        else {
            continue;
        };
        settings.push((name.to_owned(), value.try_clone().ok()?));
    }
    // systemd shows the prefix `-` as `!`.
    if let Some(directory) = unit.text("WorkingDirectory").filter(|directory| !directory.is_empty()) {
        let optional = directory.strip_prefix('!').map(|rest| format!("-{rest}"));
        settings.push(("WorkingDirectory".to_owned(), optional.unwrap_or(directory).into()));
    }
    Some(settings)
}

/// The variables that systemd derives from the unit's run. `$MAINPID` is unset for any unit whose main
/// process has ended.
fn variables(unit: &Properties) -> Vec<String> {
    let (code, status) = unit.main_exit().unzip();
    let all = [
        ("INVOCATION_ID", unit.invocation()),
        ("PIDFILE", unit.text("PIDFile")),
        ("SERVICE_RESULT", unit.text("Result")),
        ("EXIT_CODE", code.map(str::to_owned)),
        ("EXIT_STATUS", status),
    ];
    let assign =
        |(name, value): (_, Option<String>)| Some(format!("{name}={}", value.filter(|it| !it.is_empty())?));
    all.into_iter().filter_map(assign).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unit<const N: usize>(all: [(&str, Variant<'static>); N]) -> Properties {
        Properties(all.map(|(name, value)| (name.to_owned(), value.try_into().unwrap())).into())
    }

    fn found(unit: &Properties, settings: &str) -> Vec<String> {
        obstacles(unit, &keys(&format!("[Service]\n{settings}"))).into_iter().collect()
    }

    #[test]
    fn keys_are_read_as_systemd_reads_them() {
        let file = "\u{feff}[Unit]\r\nAfter=a\r\n[Service]\r\n  User = db\r\n#Group=\\\r\nExecStart=run \\\r\n; note\r\n  --env A=b \\\r\n[x]\r\n\
                    Environment=A=\\\\\r\nNice=1\r\n[Install]\r\nWantedBy=b";
        assert_eq!(Vec::from_iter(keys(file)), ["Environment", "ExecStart", "Nice", "User"]);
    }

    #[test]
    fn a_setting_that_is_neither_reproduced_nor_irrelevant_is_an_obstacle() {
        let set = unit([("AppArmorProfile", (false, "db").into()), ("PrivatePIDs", "no".into())]);
        assert_eq!(
            found(&set, "AppArmorProfile=db\nPrivatePIDs=no\nNewIn300=1"),
            ["AppArmorProfile", "NewIn300"]
        );
        let docker = "Restart=always\nTimeoutStartSec=0\nExecStartPre=-docker rm db\nExecStart=docker run db\nExecStop=docker stop db\n\
                      Delegate=yes\nKillMode=mixed\nEnvironmentFile=/etc/db\nLimitNOFILE=9\nX-Note=1";
        assert_eq!(found(&unit([]), docker), [""; 0]);
    }

    #[test]
    fn state_that_ends_with_the_run_is_always_an_obstacle() {
        let directory = || ("RuntimeDirectory", vec!["db"].into());
        assert_eq!(
            found(&unit([("PrivateTmp", true.into()), directory()]), ""),
            ["PrivateTmp", "RuntimeDirectory"]
        );
        let kept =
            unit([("PrivateTmp", false.into()), directory(), ("RuntimeDirectoryPreserve", "yes".into())]);
        assert_eq!(found(&kept, "PrivateTmp=no\nRuntimeDirectory=db"), [""; 0]);
    }

    #[test]
    fn explicit_settings_are_copied_and_defaults_omitted() {
        let original = unit([
            ("CacheDirectory", vec!["db"].into()),
            ("UMask", 7_u32.into()),
            ("MountFlags", 0_u64.into()),
            ("ProtectHome", "no".into()),
            ("PrivateUsers", true.into()),
            ("PrivateUsersEx", "identity".into()),
            ("InvocationID", vec![1_u8, 255].into()),
            ("Result", "signal".into()),
            ("ExecMainCode", 2.into()),
            ("ExecMainStatus", 9.into()),
        ]);
        let copied = settings(&original, &keys("[Service]\nUMask=7")).unwrap();
        let names: Vec<&str> = copied.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["Environment", "UMask", "CacheDirectory", "PrivateUsersEx"]);
        let told = ["INVOCATION_ID=01ff", "SERVICE_RESULT=signal", "EXIT_CODE=killed", "EXIT_STATUS=KILL"];
        assert_eq!(variables(&original), told);
    }
}
