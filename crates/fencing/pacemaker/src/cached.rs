//! Readings of the cluster that the routine checks of all tickets share. Fences take their own, and never wait for these.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::cib::{Cib, Version};
use crate::error::ToolError;
use crate::simulation::Simulation;
use crate::tools::Tools;
use crate::view::View;

/// How long a reading is used without asking Pacemaker.
const FRESH_FOR: Duration = Duration::from_secs(1);

/// Each reading is repeated only after the CIB has changed.
#[derive(Debug, Default)]
pub(crate) struct Readings {
    tools: Tools,
    view: Cached<View>,
    cib: Cached<Cib>,
    /// A failure is kept too, because the simulation of a large cluster may run into its limit each time.
    simulation: Cached<Result<Simulation, ToolError>>,
}

impl Readings {
    /// The view at `version`, or at the current version. A view of a busy cluster is not cached.
    pub(crate) async fn view(&self, version: Option<Version>) -> Result<Arc<View>, ToolError> {
        self.view.get(&self.tools, version, |view| view.busy.is_none(), View::take(&self.tools)).await
    }

    pub(crate) async fn cib(&self) -> Result<Arc<Cib>, ToolError> {
        self.cib.get(&self.tools, None, |_| true, self.tools.cib()).await
    }

    pub(crate) async fn simulation(&self) -> Result<Arc<Result<Simulation, ToolError>>, ToolError> {
        self.simulation
            .get(&self.tools, None, |_| true, async { Ok(Simulation::run(&self.tools).await) })
            .await
    }
}

#[derive(Debug)]
struct Cached<T>(Mutex<Option<(Instant, Version, Arc<T>)>>);

impl<T> Default for Cached<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T> Cached<T> {
    async fn get(
        &self,
        tools: &Tools,
        version: Option<Version>,
        lasts: fn(&T) -> bool,
        read: impl Future<Output = Result<T, ToolError>>,
    ) -> Result<Arc<T>, ToolError> {
        let mut cached = self.0.lock().await;
        let version = match (version, &*cached) {
            (Some(version), _) => version,
            (None, Some((at, _, value))) if at.elapsed() < FRESH_FOR => return Ok(Arc::clone(value)),
            (None, _) => tools.version().await?,
        };
        let value = match cached.take() {
            Some((_, seen, value)) if seen == version && lasts(&value) => value,
            _ => Arc::new(read.await?),
        };
        *cached = Some((Instant::now(), version, Arc::clone(&value)));
        Ok(value)
    }
}
