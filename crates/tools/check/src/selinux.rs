//! The booleans of SELinux without which clients cannot reach a gated service.

use std::fs;
use std::path::Path;

use sitegate_backend::config::{Config as FenceConfig, Resource};
use sitegate_backend::drivers::postgres::Postgres;
use sitegate_config::Local;

/// The warnings for the host whose files are below `root`. There are none unless SELinux is enforcing.
pub(crate) fn warnings(root: &Path, local: &Local, fence: Option<&FenceConfig>) -> Vec<String> {
    let mut drivers = fence.into_iter().flat_map(|it| it.resources.values()).flat_map(Resource::drivers);
    let has_postgres = drivers.any(|it| it.settings::<Postgres>().is_some());
    of_host(root, fence.is_none() || !local.health_listen.is_empty(), has_postgres)
}

fn of_host(root: &Path, may_balance: bool, has_postgres: bool) -> Vec<String> {
    // A boolean's file has its current value, and then its pending one.
    let is = |file: &str, value| {
        fs::read_to_string(root.join("sys/fs/selinux").join(file)).is_ok_and(|it| it.starts_with(value))
    };
    let has = |program| root.join("usr/sbin").join(program).exists();
    let needs = [
        (
            may_balance && has("haproxy"),
            "haproxy_connect_any",
            "HAProxy cannot reach the sites' health checks",
            "",
        ),
        (
            has_postgres && ["httpd", "nginx", "php-fpm"].into_iter().any(has),
            "httpd_can_network_connect_db",
            "a web server cannot reach PostgreSQL",
            ", and let it connect by TCP to 127.0.0.1 rather than through the socket",
        ),
    ];
    let lacking = needs
        .into_iter()
        .filter(|(applies, name, ..)| *applies && is("enforce", '1') && is(&format!("booleans/{name}"), '0'));
    lacking
        .map(|(_, name, effect, more)| {
            format!("SELinux is enforcing, so {effect}; run `setsebool -P {name} on`{more}")
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_enforcing_host_with_the_program_and_without_the_boolean_gets_a_warning() {
        let root = tempfile::tempdir().unwrap();
        let after = |file: &str, text: &str| {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
            of_host(root.path(), true, true).join("\n")
        };
        assert_eq!(after("usr/sbin/haproxy", ""), "");
        assert_eq!(after("sys/fs/selinux/booleans/haproxy_connect_any", "0 0"), "");
        assert_eq!(after("sys/fs/selinux/booleans/httpd_can_network_connect_db", "0 0"), "");
        assert!(after("sys/fs/selinux/enforce", "1").ends_with("`setsebool -P haproxy_connect_any on`"));
        assert_eq!(after("sys/fs/selinux/booleans/haproxy_connect_any", "1 1"), "");
        assert!(after("usr/sbin/httpd", "").contains("httpd_can_network_connect_db"));
        assert!(of_host(root.path(), true, false).is_empty());
    }
}
