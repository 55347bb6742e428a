//! Lets the `status` hook ask the agent for the role, because the agent's shell answers without starting a program.
//!
//! The agent runs the verb for each request, so no answer is old. Only `primary` counts: the hook confirms every other
//! answer itself. Fencing and promotion never ask.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use sitegate_backend::drivers::replica::BuiltIn;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::{Instant, timeout};
use tracing::debug;

use super::server::{QUICK, Server};
use super::verbs::Role;
use crate::error::Result;
use crate::files;

/// The agent's only answer. Otherwise it closes the connection.
const PRIMARY: u8 = b'P';
/// How long the hook waits for the agent before it also runs the verb itself.
const HEAD_START: Duration = Duration::from_millis(100);

fn path(server: &Server) -> PathBuf {
    server.runtime.join("role.sock")
}

/// Answers the hook. Without a socket, as with a path that is too long for one, the hook runs the verb itself.
pub(super) async fn serve(server: &Server) {
    if BuiltIn::named(&server.options.recipe).is_some_and(|it| it.frequent_verbs.contains(&"role"))
        && let Err(error) = listen(server).await
    {
        debug!("cannot answer the status hook: {error}");
    }
}

async fn listen(server: &Server) -> io::Result<()> {
    files::remove(&path(server)).map_err(io::Error::other)?;
    let listener = UnixListener::bind(path(server))?;
    loop {
        let (mut hook, _) = listener.accept().await?;
        if server.recipe.role(QUICK).await.is_ok_and(|role| role == Role::Primary) {
            // The hook may have its own answer already.
            let _ = hook.write_u8(PRIMARY).await;
        }
    }
}

/// The server's role, from the agent or else from the recipe. A slow agent does not extend `within`.
pub(super) async fn role(server: &Server, within: Duration) -> Result<Role> {
    let began = Instant::now();
    let ask = async { UnixStream::connect(path(server)).await?.read_u8().await };
    let mut confirmed = std::pin::pin!(async { ask.await.is_ok_and(|answer| answer == PRIMARY) });
    let own = async || server.recipe.role(within.saturating_sub(began.elapsed())).await;
    match timeout(HEAD_START.min(within / 10), &mut confirmed).await {
        Ok(true) => Ok(Role::Primary),
        Ok(false) => own().await,
        Err(_) => tokio::select! {
            true = confirmed => Ok(Role::Primary),
            role = own() => role,
        },
    }
}

#[cfg(test)]
mod tests {
    use sitegate_backend::drivers::replica::Options;

    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    /// A server whose every verb runs `script`.
    fn server(runtime: &tempfile::TempDir, script: &str) -> Server {
        let options =
            Options { recipe: "/own".to_owned(), max_lag: None, standby_timeout: LONG, settings: [].into() };
        let mut server = Server::new(runtime.path(), &options);
        server.runtime = runtime.path().to_owned();
        server.recipe.prefix = ["/bin/sh", "-c", script].map(str::to_owned).to_vec();
        server
    }

    #[tokio::test]
    async fn the_hook_accepts_only_primary_from_the_agent() {
        for (agent, hook, expected) in [
            ("echo primary", "sleep 60", Role::Primary),
            ("echo stopped", "echo primary", Role::Primary),
            ("exit 1", "echo standby", Role::Standby),
            ("sleep 60", "echo stopped", Role::Stopped),
        ] {
            let runtime = tempfile::tempdir().unwrap();
            let (at_agent, at_hook) = (server(&runtime, agent), server(&runtime, hook));
            tokio::select! {
                biased;
                ended = listen(&at_agent) => panic!("{ended:?}"),
                found = role(&at_hook, LONG) => assert_eq!(found.unwrap(), expected, "{agent}"),
            }
        }
    }

    #[tokio::test]
    async fn the_hook_needs_no_agent() {
        let runtime = tempfile::tempdir().unwrap();
        assert_eq!(role(&server(&runtime, "echo primary"), LONG).await.unwrap(), Role::Primary);
    }
}
