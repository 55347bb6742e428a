//! Hooks and levels that run as another user (docs/fencing.md, "Hooks").

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use rustix::process::geteuid;
use sitegate_fence_client::wire::{Incarnation, Token};
use sitegate_host::process;
use sitegate_host::user::User;

use crate::contained;
use crate::site::*;

contained! {
    async fn programs_run_as_their_user_and_are_fenced_like_any_other(site) {
        let mut site = site;
        fs::set_permissions(site.dir.path(), Permissions::from_mode(0o777)).unwrap();
        let start = site.script("start", "set -e; echo as $USER > /dev/stderr; sleep 1000 & echo $! > $D/pid");
        let level = site.script("level", "echo $(id -un) $HOME $SITEGATE_TICKET > $D/who");
        site.configure(&format!(
            "[resource.db]\nlast-level-may-fail = true\n\
             start = {{ command = [\"{start}\"], user = \"daemon\", within = \"60s\" }}\n\
             fence = [{{ driver = \"command\", command = [\"{level}\"], user = \"daemon\", within = \"60s\" }}]\n"
        ));
        let (client, _events) = site.up().await;
        client.arm(db(), Token(1), ahead(FAR_MS), Incarnation(1)).await.unwrap();
        let started = client.start(db(), Token(1)).await.unwrap();
        if !geteuid().is_root() {
            assert!(started.unwrap_err().contains("must run as root"));
            return assert_eq!(site.pid("pid"), None, "it must not run as the daemon's user instead");
        }
        started.unwrap();
        let user = User::find("daemon").unwrap();
        let pid = site.pid("pid").unwrap();
        assert_eq!(process::user(pid), Some(user.uid));
        site.logged("as daemon").await;
        client.fence(db(), Token(1), revoked()).await.unwrap();
        assert!(!is_alive(pid));
        assert_eq!(site.text("who"), format!("daemon {} db\n", user.home.display()));
    }
}
