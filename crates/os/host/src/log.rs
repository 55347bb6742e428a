//! A daemon's log, as text, JSON or journald lines. A separate thread writes it to standard error, so that a
//! hanging disk, pipe or journald does not hang the daemon.

use std::io::{self, Write};
use std::panic::PanicHookInfo;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use serde::Deserialize;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tracing::Level;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, fmt, reload};

use crate::clock::monotonic_us;
use crate::diagnostic::nearest;
use crate::journald::{self, JournalLines};

mod fields;

use fields::PrintableFields;

/// How many lines may wait to be written; more are dropped, and counted.
const LINES_MAX: usize = 8192;
/// How long the last lines may take at the end.
const FLUSH_WITHIN: Duration = Duration::from_secs(1);
/// How long one write may take before the log counts as blocked. A busy journald takes a fraction of this.
const BLOCKED_AFTER: Duration = Duration::from_secs(3);

/// The progress of this process's log, for [`is_blocked`].
static PROGRESS: OnceLock<Arc<Progress>> = OnceLock::new();

/// The log's settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Log {
    /// The log's format.
    pub format: LogFormat,
    /// The events to log: a level, or directives as in `info,sitegate_member=debug`. It has been validated.
    pub filter: String,
}

/// The form of a log, on standard error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LogFormat {
    /// Lines for people.
    Text,
    /// One JSON object a line.
    Json,
    /// For journald: with priorities and without times.
    Journald,
}

impl Default for LogFormat {
    /// [`Self::Journald`] if standard error is connected to the journal, else [`Self::Text`].
    fn default() -> Self {
        if journald::is_stderr() { Self::Journald } else { Self::Text }
    }
}

/// The running log.
#[derive(Debug)]
pub struct Logging {
    lines: Lines,
    filter: LogFilter,
}

/// Lets a reload change the log's filter.
#[derive(Clone, Debug)]
pub struct LogFilter(reload::Handle<Targets, Registry>);

impl LogFilter {
    /// Applies the filter of `log`. The format does not change.
    pub fn change(&self, log: &Log) {
        let warn = |error: &dyn std::error::Error| {
            tracing::warn!("cannot change the log filter; keeping the previous filter: {error}");
        };
        match parse_filter(&log.filter) {
            Ok(filter) => self.0.reload(filter).unwrap_or_else(|error| warn(&error)),
            Err(error) => warn(&error),
        }
    }
}

/// A word in a log filter that should be a level and is none.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("\"{word}\" is not a level")]
pub struct UnknownLevel {
    word: String,
}

/// Reads a filter: a comma-separated list of `LEVEL`, `MODULE=LEVEL` and `MODULE`, which logs everything of
/// that module. Other modules log at `info` unless a `LEVEL` is given.
///
/// # Errors
/// A word that is neither a level nor a module, or that looks like a misspelt level.
pub fn parse_filter(text: &str) -> Result<Targets, UnknownLevel> {
    let level = |word: &str| {
        let level = word.parse::<LevelFilter>().ok().filter(|_| !word.is_empty());
        level.ok_or_else(|| UnknownLevel { word: word.to_owned() })
    };
    let mut parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
    parts.try_fold(Targets::new().with_default(LevelFilter::INFO), |filter, part| {
        match part.split_once('=') {
            Some((module, word)) => Ok(filter.with_target(module.trim(), level(word.trim())?)),
            None if level(part).is_err() && is_module(part) => {
                Ok(filter.with_target(part, LevelFilter::TRACE))
            }
            None => Ok(filter.with_default(level(part)?)),
        }
    })
}

fn is_module(word: &str) -> bool {
    let is_path = word.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | ':' | '-'));
    is_path && nearest(word, ["error", "warn", "warning", "info", "debug", "trace"]).is_none()
}

/// Starts logging, once per process. Panics go to the log from then on.
///
/// # Errors
/// If there is no thread for it, or logging has begun already.
pub fn start(log: &Log) -> io::Result<Logging> {
    let filter = parse_filter(&log.filter).map_err(io::Error::other)?;
    let (filter, handle) = reload::Layer::new(filter);
    let lines = Lines::start(io::stderr(), log.format)?;
    let layer = fmt::layer().with_writer(lines.clone()).with_ansi(false);
    let layer: Box<dyn Layer<_> + Send + Sync> = match log.format {
        LogFormat::Text => layer.fmt_fields(PrintableFields).with_target(false).with_ansi(colours()).boxed(),
        LogFormat::Json => layer.json().flatten_event(true).boxed(),
        LogFormat::Journald => layer.fmt_fields(PrintableFields).event_format(JournalLines).boxed(),
    };
    Registry::default().with(filter).with(layer).try_init().map_err(io::Error::other)?;
    PROGRESS.get_or_init(|| Arc::clone(&lines.progress));
    let panics = lines.clone();
    std::panic::set_hook(Box::new(move |panic| panics.panicked(panic)));
    Ok(Logging { lines, filter: LogFilter(handle) })
}

/// Whether a write to this process's log has been blocked for three seconds. Lines queue up meanwhile, and
/// are dropped once 8192 are waiting. Costs one clock reading at most, so callers may poll.
#[must_use]
pub fn is_blocked() -> bool {
    PROGRESS.get().is_some_and(|progress| progress.is_writing_for(BLOCKED_AFTER))
}

/// Whether to use colours: only on a terminal, and not with `NO_COLOR`.
fn colours() -> bool {
    io::IsTerminal::is_terminal(&io::stderr()) && std::env::var_os("NO_COLOR").is_none()
}

impl Logging {
    /// The handle for changing the filter.
    #[must_use]
    pub fn filter(&self) -> LogFilter {
        self.filter.clone()
    }

    /// Writes the error that ends the process, unformatted and after all earlier lines.
    pub fn say(&self, text: &str) {
        self.lines.push(unformatted(self.lines.format, Level::ERROR, text));
    }

    /// Waits until the logged lines are written, with a time limit.
    pub fn flush(&self) {
        self.lines.flush();
    }
}

#[derive(Clone, Debug)]
struct Lines {
    queue: Sender<Message>,
    format: LogFormat,
    progress: Arc<Progress>,
}

/// How well the writing thread keeps up.
#[derive(Debug, Default)]
struct Progress {
    /// Lines dropped since the last line that was written.
    dropped: AtomicU64,
    /// When the current write began, by [`monotonic_us`]; 0 between writes.
    writing_since_us: AtomicU64,
}

impl Progress {
    fn is_writing_for(&self, time: Duration) -> bool {
        let since_us = self.writing_since_us.load(Ordering::Relaxed);
        since_us != 0 && Duration::from_micros(monotonic_us().saturating_sub(since_us)) >= time
    }
}

#[derive(Debug)]
enum Message {
    Line(Vec<u8>),
    Flush(SyncSender<()>),
}

impl Lines {
    fn start(to: impl Write + Send + 'static, format: LogFormat) -> io::Result<Self> {
        let (queue, messages) = channel(LINES_MAX);
        let progress = Arc::new(Progress::default());
        let shared = Arc::clone(&progress);
        thread::Builder::new()
            .name("log".to_owned())
            .spawn(move || write_lines(to, format, messages, &shared))?;
        Ok(Self { queue, format, progress })
    }

    fn push(&self, line: Vec<u8>) {
        if self.queue.try_send(Message::Line(line)).is_err() {
            self.progress.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn flush(&self) {
        let (done, is_done) = sync_channel(1);
        if self.queue.try_send(Message::Flush(done)).is_ok() {
            // Either way the process ends.
            let _ = is_done.recv_timeout(FLUSH_WITHIN);
        }
    }

    /// Logs a panic. It may be the last message of the process, and must not hang it.
    fn panicked(&self, panic: &PanicHookInfo<'_>) {
        let backtrace = std::backtrace::Backtrace::capture();
        let thread = thread::current();
        let name = thread.name().unwrap_or("<unnamed>");
        self.push(unformatted(self.format, Level::ERROR, &format!("thread '{name}' {panic}\n{backtrace}")));
        self.flush();
    }
}

/// Text that bypasses the formatter and the filter, with its priority if the log is for journald.
fn unformatted(format: LogFormat, level: Level, text: &str) -> Vec<u8> {
    match format {
        LogFormat::Journald => journald::with_priority(level, text).into_bytes(),
        LogFormat::Text | LogFormat::Json => format!("{text}\n").into_bytes(),
    }
}

fn write_lines(mut to: impl Write, format: LogFormat, mut messages: Receiver<Message>, progress: &Progress) {
    while let Some(message) = messages.blocking_recv() {
        match message {
            Message::Line(line) => {
                progress.writing_since_us.store(monotonic_us().max(1), Ordering::Relaxed);
                let lost = progress.dropped.swap(0, Ordering::Relaxed);
                // A failed write cannot be reported anywhere.
                if lost > 0 {
                    let text =
                        format!("{lost} log lines were dropped because the log was blocked or too slow");
                    let _ = to.write_all(&unformatted(format, Level::WARN, &text));
                }
                let _ = to.write_all(&line);
                progress.writing_since_us.store(0, Ordering::Relaxed);
            }
            Message::Flush(done) => {
                let _ = to.flush();
                let _ = done.send(());
            }
        }
    }
}

impl<'a> MakeWriter<'a> for Lines {
    type Writer = &'a Lines;

    fn make_writer(&'a self) -> &'a Lines {
        self
    }
}

/// Each write is a whole line, because the formatter writes one event at a time.
impl Write for &Lines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.push(line.to_vec());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};

    use super::*;

    #[test]
    fn blocked_log_delays_no_caller() {
        let (read, write) = io::pipe().unwrap();
        let lines = Lines::start(write, LogFormat::Journald).unwrap();
        let progress = Arc::clone(&lines.progress);
        assert!(!progress.is_writing_for(Duration::ZERO));
        let line = [b"x".repeat(1000), b"\n".to_vec()].concat();
        // Write more than the pipe and the queue hold, without a reader.
        for _ in 0..LINES_MAX + 1000 {
            (&lines).write_all(&line).unwrap();
        }
        let began = std::time::Instant::now();
        while !progress.is_writing_for(Duration::from_millis(20)) {
            assert!(began.elapsed() < Duration::from_secs(60), "the blocked write is not noticed");
            thread::sleep(Duration::from_millis(5));
        }
        drop(lines);
        let mut written = 0;
        let mut lost = 0;
        for text in BufReader::new(read).lines().map(Result::unwrap) {
            // The loss is reported at its place in the log, once for each time that it happened.
            match text.strip_suffix(" log lines were dropped because the log was blocked or too slow") {
                Some(count) => lost += count.strip_prefix("<4>").unwrap().parse::<u64>().unwrap(),
                None => written += 1,
            }
        }
        assert!(lost > 0);
        assert_eq!(written + lost, LINES_MAX as u64 + 1000);
        assert!(!progress.is_writing_for(Duration::ZERO));
    }

    #[test]
    fn a_bare_module_logs_everything_and_silences_no_other() {
        let filter = parse_filter("sitegate_member::peers,rustls").unwrap();
        assert!(filter.would_enable("sitegate_member::peers::dial", &Level::TRACE));
        assert!(filter.would_enable("rustls", &Level::TRACE));
        assert!(filter.would_enable("sitegate_site", &Level::INFO));
        assert!(!filter.would_enable("sitegate_site", &Level::DEBUG));
        for wrong in ["warning", "debgu", "info debug"] {
            assert!(parse_filter(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_misspelt_level_does_not_silence_the_log() {
        assert_eq!(parse_filter("inof").unwrap_err().to_string(), "\"inof\" is not a level");
        assert!(parse_filter("sitegate_membr=debug,").unwrap().would_enable("sitegate_member", &Level::INFO));
        let filter = parse_filter("warn, sitegate_member=debug").unwrap();
        assert!(filter.would_enable("sitegate_member::event_loop", &Level::DEBUG));
        assert!(filter.would_enable("rustls", &Level::WARN));
        assert!(!filter.would_enable("rustls", &Level::INFO));
    }
}
