//! Runs Pacemaker's tools, each as a process with a time limit. A tool that hangs is killed, and delays
//! nothing else.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{MemfdFlags, memfd_create};
use sitegate_backend::on_thread;
use sitegate_backend::program::OWN_PROGRAM;
use sitegate_host::spawn::{Running, SpawnError, base_environment, input};
use tokio::runtime::Handle;
use tokio::time::timeout;

use crate::cib::{Cib, Tickets, Version, parse_tickets, parse_version};
use crate::error::ToolError;
use crate::while_armed::{Armed, TIMED_OUT};

/// The tools' directory in Debian, RHEL and SLES.
pub(crate) const DIRECTORY: &str = "/usr/sbin";
/// The directory for copies of the CIB. A unit with `ProtectSystem=strict` can write to nothing else.
pub(crate) const SCRATCH: &str = "/dev/shm";
/// The time limit of a tool. They usually take about 20 ms, but hang if the CIB manager or the DC is frozen.
const WITHIN: Duration = Duration::from_secs(5);
/// The most output of a tool, in bytes.
const BYTES_MAX: u64 = 256 * 1024 * 1024;
/// The exit code of `cibadmin` if the XPath matches nothing (`CRM_EX_NOSUCH`).
pub(crate) const NO_SUCH: i32 = 105;

#[derive(Clone, Debug)]
pub(crate) struct Tools {
    directory: PathBuf,
    within: Duration,
}

/// A tool's output and exit status.
#[derive(Debug)]
pub(crate) struct Output {
    pub(crate) code: Option<i32>,
    out: String,
    errors: String,
}

impl Default for Tools {
    fn default() -> Self {
        Self { directory: DIRECTORY.into(), within: WITHIN }
    }
}

impl Tools {
    pub(crate) fn with_limit(&self, within: Duration) -> Self {
        Self { within, ..self.clone() }
    }

    /// The whole CIB, from this node's copy.
    pub(crate) async fn cib(&self) -> Result<Cib, ToolError> {
        parse_on_thread(self.stdout("cibadmin", &["-Q"]).await?, Cib::parse).await
    }

    /// The whole CIB, from the DC's copy, which is the only one that has any effect.
    ///
    /// Pacemaker 3.0.2 deprecates `-N` without a replacement, which is why `check` warns of later series.
    pub(crate) async fn cib_of(&self, dc: &str) -> Result<Cib, ToolError> {
        parse_on_thread(self.stdout("cibadmin", &["-Q", "-N", dc]).await?, Cib::parse).await
    }

    /// The name of this node.
    pub(crate) async fn node(&self) -> Result<String, ToolError> {
        Ok(self.stdout("crm_node", &["-n"]).await?.trim().to_owned())
    }

    /// The version of this node's copy of the CIB, which every change raises.
    pub(crate) async fn version(&self) -> Result<Version, ToolError> {
        parse_version(&self.stdout("cibadmin", &["-Q", "-n"]).await?)
    }

    /// The states of all tickets, from this node's copy.
    pub(crate) async fn tickets(&self) -> Result<Tickets, ToolError> {
        let output = self.run("cibadmin", &["-Q", "-A", "/cib/status/tickets"], "").await?;
        match output.code {
            Some(NO_SUCH) => Ok(Tickets::new()),
            _ => parse_on_thread(output.success("cibadmin")?, parse_tickets).await,
        }
    }

    /// Merges `xml` into the element that `xpath` matches, as long as the resources in `armed` are armed.
    /// False if nothing matches.
    pub(crate) async fn modify(
        &self,
        xpath: &str,
        xml: &str,
        armed: Option<&Armed>,
    ) -> Result<bool, ToolError> {
        let tool = "cibadmin";
        let arguments = ["-M", "-A", xpath, "-p"];
        let output = match armed {
            None => self.run(tool, &arguments, xml).await?,
            Some(armed) => {
                let program = self.directory.join(tool).into_os_string();
                let mut argv = vec!["sitegate-fenced".into()];
                argv.extend(armed.arguments().into_iter().chain([program]).chain(arguments.map(Into::into)));
                self.execute(tool, OWN_PROGRAM.into(), argv, xml).await?
            }
        };
        match output.code {
            Some(NO_SUCH) => Ok(false),
            Some(TIMED_OUT) if armed.is_some() => Err(ToolError::LeaseOver(tool)),
            _ => output.success("cibadmin").map(|_| true),
        }
    }

    /// The standard output of a tool that has to succeed.
    pub(crate) async fn stdout(&self, tool: &'static str, arguments: &[&str]) -> Result<String, ToolError> {
        self.run(tool, arguments, "").await?.success(tool)
    }

    pub(crate) async fn run(
        &self,
        tool: &'static str,
        arguments: &[&str],
        stdin: &str,
    ) -> Result<Output, ToolError> {
        let argv = [tool].iter().chain(arguments).map(Into::into).collect();
        self.execute(tool, self.directory.join(tool), argv, stdin).await
    }

    /// Runs a tool. Dropping the future kills it.
    async fn execute(
        &self,
        tool: &'static str,
        program: PathBuf,
        argv: Vec<OsString>,
        stdin: &str,
    ) -> Result<Output, ToolError> {
        let stdin = stdin.to_owned();
        let runtime = Handle::current();
        // On a thread, because exec may wait for the disk, and deadlines must not.
        let begun = on_thread("pacemaker", move || {
            let _runtime = runtime.enter();
            begin(&program, &argv, &stdin)
        });
        let begun = begun.map_err(ToolError::thread)?;
        let output = timeout(self.within, begun).await;
        let output = output.map_err(|_| ToolError::DiskHangs(tool))?;
        let output = output.unwrap_or(Err(ToolError::Bug("a tool was not started")))?;
        output.end(tool, self.within).await
    }
}

impl Output {
    pub(crate) fn success(self, tool: &'static str) -> Result<String, ToolError> {
        match self.code {
            Some(0) => Ok(self.out),
            Some(code) => Err(ToolError::Exited { tool, code, message: self.why().to_owned() }),
            None => Err(ToolError::Killed(tool)),
        }
    }

    fn why(&self) -> &str {
        let written = if self.errors.trim().is_empty() { &self.out } else { &self.errors };
        written.lines().rfind(|line| !line.trim().is_empty()).unwrap_or("no error message").trim()
    }
}

/// A running tool. It writes into memory, so that it never waits for a reader.
struct ToolRun {
    /// The process; `None` once it has ended.
    running: Option<Running>,
    runtime: Handle,
    out: File,
    errors: File,
}

fn begin(program: &Path, argv: &[OsString], stdin: &str) -> Result<ToolRun, ToolError> {
    let machine = |error: io::Error| ToolError::host(format!("{} cannot be run", program.display()), error);
    let memory = || Ok(File::from(memfd_create("output", MemfdFlags::CLOEXEC)?));
    let out = memory().map_err(machine)?;
    let errors = memory().map_err(machine)?;
    let for_out = out.try_clone().map_err(machine)?;
    let for_errors = errors.try_clone().map_err(machine)?;
    let mut environment = base_environment();
    environment.insert("LC_ALL".to_owned(), "C".to_owned());
    // crm_simulate copies the CIB there.
    environment.insert("CIB_shadow_dir".to_owned(), SCRATCH.to_owned());
    let stdin = input(stdin.as_bytes()).map_err(machine)?;
    let running = Running::spawn(program, argv, environment, stdin, for_out.into(), for_errors.into());
    let running = running.map_err(|error| match error {
        SpawnError::Missing(program) => ToolError::NotInstalled(program),
        error => ToolError::Spawn(error.into()),
    })?;
    Ok(ToolRun { running: Some(running), runtime: Handle::current(), out, errors })
}

impl ToolRun {
    async fn end(mut self, tool: &'static str, within: Duration) -> Result<Output, ToolError> {
        if let Some(running) = &self.running
            && timeout(within, running.ended()).await.is_err()
        {
            return Err(ToolError::TimedOut { tool, within });
        }
        let status = self.running.take().map(Running::reap).transpose();
        let status = status.map_err(|error| ToolError::host(tool, error))?;
        let code = status.and_then(|status| status.code());
        Ok(Output { code, out: read(&mut self.out, tool)?, errors: read(&mut self.errors, tool)? })
    }
}

impl Drop for ToolRun {
    fn drop(&mut self) {
        if let Some(running) = self.running.take() {
            running.kill_group();
            self.runtime.spawn(running.reap_when_ended());
        }
    }
}

fn read(from: &mut File, tool: &'static str) -> Result<String, ToolError> {
    let wrong = |error: io::Error| ToolError::host(format!("cannot read the output of {tool}"), error);
    let length = from.metadata().map_err(wrong)?.len();
    if length > BYTES_MAX {
        return Err(ToolError::TooLong { tool, bytes_max: BYTES_MAX });
    }
    from.rewind().map_err(wrong)?;
    let mut text = String::new();
    from.read_to_string(&mut text).map_err(wrong)?;
    Ok(text)
}

/// Runs `work` to its end on a separate thread, since the caller's may belong to a runtime.
pub(crate) fn blocking<T: Send>(
    work: impl AsyncFnOnce(Tools) -> Result<T, ToolError> + Send,
) -> Result<T, ToolError> {
    let run = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime
            .map_err(|error| ToolError::host("cannot create the async runtime", error))?
            .block_on(work(Tools::default()))
    };
    std::thread::scope(|scope| scope.spawn(run).join())
        .unwrap_or(Err(ToolError::Bug("a query of Pacemaker panicked")))
}

/// Parses a tool's output on a separate thread. For a large cluster that takes tens of milliseconds, which
/// must not delay a deadline.
pub(crate) async fn parse_on_thread<T: Send + 'static>(
    output: String,
    parse: fn(&str) -> Result<T, ToolError>,
) -> Result<T, ToolError> {
    let parsed = on_thread("pacemaker", move || parse(&output)).map_err(ToolError::thread)?;
    parsed.await.unwrap_or(Err(ToolError::Bug("the parser of Pacemaker's output panicked")))
}

#[cfg(test)]
mod tests {
    use sitegate_test_support::programs;

    use super::*;

    /// Runs a fake `cibadmin`. The lab uses the real tools, which fail in these ways only on a broken
    /// cluster.
    async fn tickets(body: &str) -> Result<Tickets, ToolError> {
        let dir = tempfile::tempdir().unwrap();
        programs::script(&dir.path().join("cibadmin"), body);
        let tools = Tools { directory: dir.path().to_path_buf(), within: Duration::from_secs(30) };
        tools.tickets().await
    }

    #[tokio::test]
    async fn failing_tool_reports_its_cause() {
        assert_eq!(tickets("exit 105").await.unwrap(), Tickets::new());
        assert!(tickets("echo '<tickets>'").await.is_err());
        let refused =
            tickets("echo first; echo 'Connection refused' >&2; exit 102").await.unwrap_err().to_string();
        assert_eq!(refused, "cibadmin exited with code 102: Connection refused");
        assert_eq!(tickets("kill -9 $$").await.unwrap_err().to_string(), "cibadmin was killed");
        let nowhere = Tools { directory: "/nowhere".into(), within: WITHIN };
        assert!(nowhere.cib().await.unwrap_err().to_string().contains("install"));
    }

    #[tokio::test]
    async fn a_tool_that_hangs_is_killed() {
        let dir = tempfile::tempdir().unwrap();
        let pid = dir.path().join("pid");
        programs::script(&dir.path().join("cibadmin"), &format!("echo $$ > {}; sleep 1000", pid.display()));
        let tools = Tools { directory: dir.path().to_path_buf(), within: Duration::from_secs(1) };
        assert!(tools.cib().await.unwrap_err().to_string().contains("did not answer within 1000 ms"));
        let pid: u32 = std::fs::read_to_string(&pid).unwrap().trim().parse().unwrap();
        let ended = async {
            while std::path::Path::new(&format!("/proc/{pid}")).exists() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(Duration::from_secs(30), ended).await.unwrap();
    }
}
