//! `adopt` (docs/fencing.md, "Adopt a running process"): a process tree that predates the ticket, and is
//! killed with it.

use std::fs;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};
use sitegate_fence_client::wire::{Incarnation, Token};

use crate::contained;
use crate::site::*;

/// A server with a worker. It starts a second worker on SIGUSR1, as a standby does when it is promoted.
struct Server(Child);

impl Server {
    async fn start(site: &Site) -> Self {
        let script = site.script(
            "server",
            "trap 'trap \"\" USR1; sleep 1000 & echo $! > $D/later.pid' USR1; sleep 1000 & echo $! > $D/worker.pid\n\
             echo $$ > $D/server.pid; while [ -d $D ]; do sleep 1000 & wait $!; done",
        );
        let server = Self(Command::new(script).stdin(Stdio::null()).process_group(0).spawn().unwrap());
        eventually("the server runs", || site.pid("server.pid").is_some()).await;
        server
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.0), Signal::KILL);
        let _ = self.0.wait();
    }
}

fn configure(site: &Site) {
    let promote = site.script("promote", "kill -USR1 $(cat $D/server.pid); touch $D/promoted");
    let resource = |name| {
        format!(
            "[resource.{name}]\nfence = []\nunfenced = true\n\
             start = {{ command = [\"{promote}\"], adopt = \"server.pid\", within = \"60s\" }}\n"
        )
    };
    site.configure(&["db", "web"].map(resource).concat());
}

fn alive(site: &Site) -> [bool; 3] {
    ["server.pid", "worker.pid", "later.pid"].map(|file| is_alive(site.pid(file).unwrap()))
}

contained! {
    async fn an_adopted_tree_dies_at_the_deadline_also_after_a_restart_of_the_daemon(site) {
        let mut site = site;
        configure(&site);
        let _server = Server::start(&site).await;
        let (client, _events) = site.running(Token(1)).await;
        eventually("the second worker runs", || site.pid("later.pid").is_some()).await;
        for file in ["server.pid", "worker.pid", "later.pid"] {
            let group = fs::read_to_string(format!("/proc/{}/cgroup", site.pid(file).unwrap())).unwrap();
            assert_eq!(group.contains("/db/adopted"), site.containment() == "cgroup", "{file}: {group}");
        }
        client.stop(db(), Token(1)).await.unwrap().unwrap();
        client.start(db(), Token(1)).await.unwrap().unwrap();
        client.arm(name("web"), Token(1), ahead(FAR_MS), Incarnation(1)).await.unwrap();
        let refused = client.start(name("web"), Token(1)).await.unwrap().unwrap_err();
        assert!(refused.contains("already belongs to db"), "{refused}");
        client.fence(name("web"), Token(1), revoked()).await.unwrap();
        assert!(is_alive(site.pid("server.pid").unwrap()), "neither a stop nor another ticket's fence ends it");

        site.crash();
        let (client, mut events) = site.up().await;
        extend(&client, Token(1), 50).await;
        receipt(&mut events).await;
        assert_eq!(alive(&site), [false; 3]);
    }
}

#[tokio::test]
async fn the_command_does_not_run_unless_the_tree_was_adopted() {
    let mut site = Site::new();
    configure(&site);
    let (client, _events) = site.up().await;
    client.arm(db(), Token(1), ahead(FAR_MS), Incarnation(1)).await.unwrap();
    for (pid, cause) in [(i32::MAX, "does not name a running process"), (site.daemon_pid(), "killed with it")]
    {
        fs::write(site.path("server.pid"), format!("{pid}\n")).unwrap();
        let refused = client.start(db(), Token(1)).await.unwrap().unwrap_err();
        assert!(refused.contains(cause), "{refused}");
    }
    assert!(!site.path("promoted").exists());
}
