//! The node's part of `sitegate fence test --kubernetes`. The canary is armed on this node alone, and no seat
//! knows of it.

use std::path::Path;

use clap::Subcommand;
use sitegate_backend::drivers::kubernetes::CANARY;
use sitegate_backend::leases;
use sitegate_fence_client::Client;
use sitegate_fence_client::status::ResourceState;
use sitegate_fence_client::wire::{Incarnation, Name, Reason, Span, Token};
use sitegate_host::outln;

use super::settings::Settings;
use crate::program::{Fatal, termination};

/// The canary's lease, after which an abandoned test ends by itself.
const LEASE: Span = Span::from_secs(300);

#[derive(Clone, Copy, Debug, Subcommand)]
pub(super) enum Step {
    /// Open the canary's volume
    Start,
    /// Fence the canary, and print the proof
    Fence,
    /// Be the canary: run until SIGTERM
    Sing,
}

pub(super) async fn run(step: Step, config: &Path) -> Result<(), Fatal> {
    if matches!(step, Step::Sing) {
        termination()?.recv().await;
        return Ok(());
    }
    let client = Client::open(&Settings::load(config)?.fence_socket).await?;
    let name = Name::new(CANARY)?;
    let found = client.status().await?.resources.into_iter().find(|resource| resource.name == name);
    let found = found.ok_or_else(|| format!("the nodes' fenced.toml has no [resource.{CANARY}]"))?;
    let token = match found.state {
        ResourceState::Armed { token, .. } => token,
        _ => Token(found.receipt.map_or(0, |receipt| receipt.token.0) + 1),
    };
    if matches!(step, Step::Start) {
        client.arm(name.clone(), token, leases::now().after(LEASE), Incarnation::default()).await?;
        return Ok(client.start(name, token).await??);
    }
    outln!("{}", client.fence(name, token, Reason::new("test")?).await?.proof.what);
    Ok(())
}
