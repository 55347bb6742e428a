//! The namespaces in which a recipe is tested, so that it reaches neither this machine's services nor its
//! data.

use sitegate_host::errln;
use tokio::process::Command;

use crate::directory::{MEMBERS, host_of};
use crate::interrupt::interrupted;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The variable that is set when the command runs inside the namespaces.
const INSIDE: &str = "SITEGATE_RECIPE_SANDBOX";
/// Process 1 of the namespaces. `$0` lists the members with their addresses, and the other arguments are the
/// command.
const SET_UP: &str = r#"
set -eu
trap 'exit 7' EXIT
mount --bind "$TMPDIR" "$TMPDIR"
findmnt --raw --noheadings --output TARGET | while read -r point; do
    point=$(printf %b "$point")
    case $point in /proc | /proc/* | /dev | /dev/* | "$TMPDIR") continue ;; esac
    mount -o remount,bind,ro "$point" 2>/dev/null || [ ! -w "$point" ]
done
for directory in /run /var/lib /dev/shm; do mount -t tmpfs -o mode=755 sandbox "$directory"; done
ip link add name switch up type bridge
for member in $0; do
    name=${member%=*}
    ip netns add "$name"
    ip link add name "$name" master switch up type veth peer name eth0 netns "$name"
    printf 'link set lo up\nlink set eth0 up\naddress add %s/24 dev eth0\n' "${member#*=}" | ip -netns "$name" -batch -
done
trap - EXIT
"$@" || exit
"#;

pub(super) fn is_inside() -> bool {
    std::env::var_os(INSIDE).is_some()
}

/// Runs this command again inside the namespaces, and passes its exit code on.
pub(super) async fn run_again(keep: bool) -> Result<(), Failure> {
    if !rustix::process::geteuid().is_root() {
        return Err(
            Failure::new(Exit::Failed, "testing a recipe needs root, to create namespaces").hint("use sudo")
        );
    }
    let failed = |error| Failure::machine("run the test in namespaces of its own", &error);
    let scratch =
        tempfile::Builder::new().prefix("sitegate-").disable_cleanup(keep).tempdir().map_err(failed)?;
    let mut command = Command::new("unshare");
    command.args([
        "--net",
        "--mount",
        "--ipc",
        "--pid",
        "--fork",
        "--kill-child",
        "--mount-proc",
        "bash",
        "-c",
        SET_UP,
    ]);
    command.arg(MEMBERS.map(|member| format!("{member}={}", host_of(member))).join(" "));
    command.arg(std::env::current_exe().map_err(failed)?).args(std::env::args_os().skip(1));
    command.env(INSIDE, "1").env("TMPDIR", scratch.path());
    let mut child = command.spawn().map_err(failed)?;
    let code = tokio::select! {
        status = child.wait() => status.map_err(failed)?.code(),
        _ = interrupted() => child.kill().await.map(|()| None).map_err(failed)?,
    };
    if keep {
        errln!("the logs, and the sites' data or disk images, are in {}", scratch.path().display());
    }
    let exit = match code {
        Some(0) => return Ok(()),
        Some(1) => Exit::Refused,
        None | Some(130) => Exit::Interrupted,
        Some(_) => Exit::Failed,
    };
    // The command has printed its own error.
    Err(Failure::rendered(exit, ""))
}
