//! The site's name, which hooks get in their environment.

use std::path::Path;
use std::sync::Arc;

use sitegate_backend::on_thread;
use sitegate_fence_client::wire::Name;
use sitegate_host::causes::with_causes;
use sitegate_host::durable;
use tokio::sync::Semaphore;
use tracing::warn;

/// The file in the state directory with the site's name from the last client. It serves fences that run
/// before a client has connected.
const FILE_NAME: &str = "site";

#[derive(Debug)]
pub(crate) struct SiteName {
    name: Option<Name>,
    /// One permit, for the thread that writes the file.
    remembering: Arc<Semaphore>,
}

impl SiteName {
    /// The configured name, or else the one that a client sent last.
    pub(crate) fn new(configured: Option<Name>, state_dir: &Path) -> Self {
        let name = configured.or_else(|| remembered(state_dir));
        Self { name, remembering: Arc::new(Semaphore::new(1)) }
    }

    pub(crate) fn get(&self) -> Option<Name> {
        self.name.clone()
    }

    pub(crate) fn set(&mut self, name: Name) {
        self.name = Some(name);
    }

    /// Stores the name in the background. Only a fence between a restart and the next `hello` would miss it.
    /// Does nothing while an earlier write hangs.
    pub(crate) fn remember(&self, state_dir: &Path) {
        let Some(name) = &self.name else { return };
        let Ok(place) = Arc::clone(&self.remembering).try_acquire_owned() else { return };
        let file = state_dir.join(FILE_NAME);
        let text = format!("{name}\n");
        let begun = on_thread("site", move || {
            if let Err(error) = durable::write(&file, text.as_bytes()) {
                warn!("cannot save the site's name: {}", with_causes(&error));
            }
            drop(place);
        });
        if let Err(error) = begun {
            warn!("cannot save the site's name: cannot start a thread: {error}");
        }
    }
}

/// The stored name. An unreadable file counts as no name.
fn remembered(state_dir: &Path) -> Option<Name> {
    let bytes = durable::read(&state_dir.join(FILE_NAME)).ok()??;
    Name::new(String::from_utf8(bytes).ok()?.trim()).ok()
}
