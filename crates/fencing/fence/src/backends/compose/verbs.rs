//! The operations on a project. None runs `down`, after which anonymous volumes would be lost.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use sitegate_backend::Health;
use sitegate_host::clock::unix_ms;
use sitegate_host::durable;
use sitegate_host::few::few;
use sitegate_host::modes::{PUBLIC_DIRECTORY, PUBLIC_FILE, ensure_directory};

use super::containers::{self, Container};
use super::docker::Docker;
use super::events::{has_ended_by_itself, last_ends};
use super::exiting::{are_only_exiting, has_lost_init, is_exiting};
use super::health::{Memory, judge, may_recover, millis};
use super::model::Model;
use super::project::{Outline, Project};
use super::{needs, relocated, visitors};

const POLL: Duration = Duration::from_millis(100);
const KILL: [&str; 3] = ["stop", "-t", "0"];
/// `docker stop` ends with a kill. A container that survives the kill for this long is waiting for a hung disk, so
/// waiting any longer would only prolong the outage.
const UNKILLABLE_AFTER: Duration = Duration::from_secs(20);

/// Starts the containers, and waits until they are healthy.
pub(super) fn start(docker: Docker, project: &Project) -> io::Result<String> {
    docker.require_original()?;
    // A fence may have left these, and Compose would take them for started.
    while containers::inspect(docker, project)?.iter().any(has_lost_init) {
        thread::sleep(2 * POLL);
    }
    let model = Model::of(docker, project)?;
    relocated::refuse_rivals(docker, &model)?;
    relocated::link_volumes(docker, project, &model)?;
    write_override(project, &model.outline())?;
    let pass = project.pass();
    give_pass(project)?;
    let up = needs::up(docker, &model);
    // Compose gives up on a dependency that Docker may still get running.
    while let Err(error) = project.compose(docker, true, up) {
        if Instant::now() + 30 * POLL > docker.until
            || !containers::inspect(docker, project)?.iter().any(may_recover)
        {
            return Err(error);
        }
        thread::sleep(10 * POLL);
    }
    let all = containers::list(docker, project)?;
    let left_ms =
        u64::try_from(docker.until.saturating_duration_since(Instant::now()).as_millis()).unwrap_or(0);
    remember(project, &Memory::of_start(&all, unix_ms() + left_ms));
    let started = Vec::from_iter(
        model.active().map(|(name, _)| &**name).filter(|name| all.iter().any(|it| it.service == *name)),
    );
    write(&pass, &started.join("\n"))?;
    loop {
        match health(docker, project)? {
            Health::Up => return Ok(format!("started {}", few(started.iter()))),
            Health::Changing(_) if Instant::now() + 10 * POLL < docker.until => thread::sleep(2 * POLL),
            Health::Changing(why) | Health::Down(why) | Health::Ended(why) | Health::Crashed(why) => {
                return Err(io::Error::other(why));
            }
        }
    }
}

/// Lets the containers with the mount start.
pub(super) fn give_pass(project: &Project) -> io::Result<()> {
    let pass = project.pass();
    remove_pass(&pass)?;
    ensure_directory(pass.parent().unwrap_or(&pass), PUBLIC_DIRECTORY)?;
    write(&pass, "")
}

/// Stops the containers in their order, each within its own grace period.
pub(super) fn stop(docker: Docker, project: &Project) -> io::Result<String> {
    let all = containers::list(docker, project)?;
    for name in BTreeSet::from_iter(all.iter().filter(|it| it.runs()).map(|it| &it.project)) {
        // Without a file, Compose finds the containers by their labels. Any that it misses are stopped below.
        drop(docker.run(&["compose", "--project-name", name, "stop"], [""; 0]));
    }
    stop_all(docker, project, &["stop"], UNKILLABLE_AFTER)
        .map(|()| "stopped the project's containers".to_owned())
}

/// Makes certain that no container runs, and that none with the mount can start.
pub(super) fn fence(docker: Docker, project: &Project) -> io::Result<String> {
    remove_pass(&project.pass())?;
    let (sender, stopped) = mpsc::channel();
    let own = Project::at(&project.file);
    thread::Builder::new().spawn(move || sender.send(stop_all(docker, &own, &KILL, Duration::MAX)))?;
    // A later part of the level may need the processes to be gone.
    let mut patience = docker.until.saturating_duration_since(Instant::now()) / 2;
    let file = project.file.display();
    loop {
        match stopped.recv_timeout(patience) {
            Ok(stopped) => {
                return stopped.map(|()| format!("Docker reports that no container of {file} runs"));
            }
            Err(RecvTimeoutError::Timeout) if are_only_exiting(docker, project, &KILL).unwrap_or(false) => {
                return Ok(format!("the last containers of {file} are killed and exiting"));
            }
            Err(RecvTimeoutError::Timeout) => patience = POLL,
            Err(error) => return Err(io::Error::other(error)),
        }
    }
}

/// Repeats `verb` until no container runs. It names the stopped containers too: Docker lists one that is starting
/// as stopped, but lets the verb wait for that start. It gives up once the verb has failed for as long as `patience`.
fn stop_all(docker: Docker, project: &Project, verb: &[&str], patience: Duration) -> io::Result<()> {
    let mut all = containers::list(docker, project)?;
    let mut failing_since = Instant::now();
    while !all.is_empty() {
        let stopped = docker.run(verb, all.iter().map(|it| &it.id));
        if stopped.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::TimedOut) {
            return stopped.map(drop);
        }
        all = containers::list(docker, project)?;
        match (stopped, runs(&all)) {
            (Ok(_), None) => break,
            (Err(error), _) if Instant::now() + 3 * POLL >= docker.until => return Err(error),
            (Err(error), Some(_)) if failing_since.elapsed() >= patience => return Err(error),
            (Ok(_), Some(_)) => failing_since = Instant::now(),
            (Err(_), _) => {}
        }
        thread::sleep(POLL);
    }
    Ok(())
}

/// Names the containers that run, if there are any.
pub(super) fn running(docker: Docker, project: &Project) -> io::Result<Option<String>> {
    if runs(&containers::list(docker, project)?).is_none() {
        return Ok(None);
    }
    let mut all = containers::inspect(docker, project)?;
    all.retain(|it| !is_exiting(it));
    Ok(runs(&all))
}

fn runs(all: &[Container]) -> Option<String> {
    let names = Vec::from_iter(all.iter().filter(|it| it.runs()).map(|it| &it.name));
    (!names.is_empty()).then(|| format!("Docker runs {}", few(names.iter())))
}

pub(super) fn health(docker: Docker, project: &Project) -> io::Result<Health> {
    let Ok(pass) = fs::read_to_string(project.pass()) else {
        return Ok(Health::Down(format!(
            "{} is gone, so no container can restart",
            project.pass().display()
        )));
    };
    let started = pass.lines().map(str::to_owned).collect();
    let mut all = containers::inspect(docker, project)?;
    let before: Memory =
        serde_json::from_slice(&fs::read(memory_file(project)).unwrap_or_default()).unwrap_or_default();
    let mut memory = before.clone();
    let by_itself =
        |it: &Container| has_ended_by_itself(docker, &it.id, millis(&it.details.state.started_at));
    memory.find_loops(&mut all, |id| last_ends(docker, id), unix_ms());
    memory.update(&all, by_itself, unix_ms())?;
    if memory != before {
        remember(project, &memory);
    }
    Ok(judge(&all, &started, project.outline().as_ref(), &memory))
}

/// Like [`health`], but a project that is down for somebody's backup or restore gets no verdict, and so stays at its site.
pub(super) fn monitor(docker: Docker, project: &Project) -> io::Result<Health> {
    let health = health(docker, project)?;
    let is_down = !matches!(health, Health::Up);
    match is_down.then(|| visitors::find(docker, project).ok().flatten()).flatten() {
        Some(name) => Err(io::Error::other(format!(
            "the project is stopped, and the container {name} has used its data since; nothing moves until that ends"
        ))),
        None => Ok(health),
    }
}

fn memory_file(project: &Project) -> std::path::PathBuf {
    project.pass().with_added_extension("seen")
}

/// Without the file, the containers are judged by what Docker still knows.
fn remember(project: &Project, memory: &Memory) {
    let _ = write(&memory_file(project), &serde_json::json!(memory).to_string());
}

/// Fails if a fence would, or a standby's start. Returns why a container could run without the ticket. It also keeps
/// the override up to date with the user's services.
pub(super) fn test(docker: Docker, project: &Project) -> io::Result<Option<String>> {
    let all = containers::inspect(docker, project)?;
    let pass = project.pass();
    let is_holder = pass.is_file();
    match Model::of(docker, project) {
        // A file that is being edited must not keep the holder from giving the ticket up.
        Err(_) if is_holder => {}
        // Until the copy arrives, the snapshots' ticket keeps this site from taking over.
        Err(_) if project.awaits_copy() && runs(&all).is_none() => return Ok(None),
        Err(error) => return Err(error),
        Ok(model) => {
            if project.outline().is_some() {
                write_override(project, &model.outline())?;
            }
            if !is_holder {
                docker.require_original().and_then(|()| needs::require(docker, &model))?;
                relocated::refuse_rivals(docker, &model)?;
            }
        }
    }
    if project.outline().is_none() && !project.is_copy() {
        let file = project.generated.display();
        return Ok(Some(format!(
            "{file} is missing, so new containers would not need the ticket: run `sitegate fence drop-ins`"
        )));
    }
    let unguarded = Vec::from_iter(all.iter().filter(|it| it.is_unguarded(&pass)).map(|it| it.name.as_str()));
    Ok(unguarded.first().map(|first| {
        let cure = if is_holder { project.deploy_command() } else { format!("`docker rm -f {first}`") };
        format!("Docker can start the container {} without it: run {cure}", few(unguarded.iter()))
    }))
}

fn write_override(project: &Project, outline: &Outline) -> io::Result<()> {
    let changes = project.changes(Some(outline));
    changes.iter().try_for_each(|(file, text)| {
        text.as_ref().map_or_else(|| fs::remove_file(file), |text| write(file, text))
    })
}

fn write(file: &Path, text: &str) -> io::Result<()> {
    let written = durable::write_with_mode(file, text.as_bytes(), PUBLIC_FILE);
    written.map_err(|error| io::Error::other(sitegate_host::causes::with_causes(&error)))
}

/// Docker creates a directory in its place for a mount in the short syntax.
fn remove_pass(pass: &Path) -> io::Result<()> {
    match if pass.is_dir() { fs::remove_dir_all(pass) } else { fs::remove_file(pass) } {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(io::Error::other(format!("cannot remove {}: {error}", pass.display())))
        }
        _ => Ok(()),
    }
}
