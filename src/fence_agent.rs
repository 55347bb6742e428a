//! `fence_sitegate`: a fence agent that revokes a node's ticket (docs/clusters.md).

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use sitegate_host::errln;

use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::print;

mod args;
mod condemn;
mod metadata;
mod nodes;
mod power;

use args::{Action, Args, NAME};
use nodes::Nodes;

// The exit codes of the fence agent API.
const SUCCESS: u8 = 0;
const FAILED: u8 = 1;
const IS_OFF: u8 = 2;

/// Whether the program was called as the agent.
pub(crate) fn is_called(name: &Path) -> bool {
    name.file_name().is_some_and(|name| name == NAME)
}

/// Runs the agent. It reads its options from standard input if `arguments` has only the program's name.
pub(crate) fn main(version: &'static str, arguments: Vec<OsString>) -> ExitCode {
    let result = Args::read(version, arguments).and_then(|args| {
        let Some(args) = args else { return Ok(SUCCESS) };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.map_err(|error| Failure::machine("start", &error))?.block_on(act(&args))
    });
    let code = result.unwrap_or_else(|failure| {
        errln!("{}", failure.printed());
        FAILED
    });
    code.into()
}

async fn act(args: &Args) -> Result<u8, Failure> {
    let nodes = || Nodes::ask(args);
    let text = match args.action {
        Action::Metadata => metadata::xml(),
        // Tools validate before the daemon runs.
        Action::ValidateAll => String::new(),
        Action::List => nodes().await?.all.iter().map(|node| node.name.clone() + ",\n").collect(),
        Action::Monitor => nodes().await?.own_lease().await.map(|_| String::new())?,
        Action::Status => {
            let nodes = nodes().await?;
            let is_off = power::is_off(&nodes, nodes.target(args)?).await?;
            print(if is_off { "Status: OFF\n" } else { "Status: ON\n" })?;
            return Ok(if is_off { IS_OFF } else { SUCCESS });
        }
        Action::On => {
            let nodes = nodes().await?;
            let node = nodes.target(args)?;
            power::on(&nodes, node).await?;
            format!("Success: {} may start\n", node.name)
        }
        Action::Off | Action::Reboot => {
            let nodes = nodes().await?;
            let node = nodes.target(args)?;
            let how = power::off(&nodes, node, args).await?;
            // The caller needs the fence. Other agents, too, do not fail a reboot because the node stays off.
            if args.action == Action::Reboot
                && let Err(failure) = power::on(&nodes, node).await
            {
                errln!("warning: {} stays off: {}", node.name, failure.text());
            }
            format!("Success: {} {how}\n", node.name)
        }
    };
    print(&text).map(|()| SUCCESS)
}
