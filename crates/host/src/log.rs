//! The log of a daemon, written to standard error by a thread of its own: a log that hangs, with its disk, its pipe or a journald that
//! is stopped, must not hang the daemon. Lines for people, JSON, or journald.

use std::io::{self, Write};
use std::panic::PanicHookInfo;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use serde::Deserialize;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, fmt, reload};

use crate::diagnostic::nearest;
use crate::journald::JournalLines;

mod fields;

use fields::PrintableFields;

/// How many lines may wait to be written; more are dropped, and counted.
const LINES_MAX: usize = 8192;
/// How long the last lines may take at the end.
const FLUSH_WITHIN: Duration = Duration::from_secs(1);

/// What is logged, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Log {
    /// Its form.
    pub format: LogFormat,
    /// Which events are logged: a level, or directives as in `info,sitegate_member=debug`; known to parse.
    pub filter: String,
}

/// The form of a log, on standard error.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LogFormat {
    /// Lines for people.
    #[default]
    Text,
    /// One JSON object a line.
    Json,
    /// For journald: with priorities and without times.
    Journald,
}

/// Logging that has begun.
#[derive(Debug)]
pub struct Logging {
    lines: Lines,
    filter: LogFilter,
}

/// Lets a reload change what is logged.
#[derive(Clone, Debug)]
pub struct LogFilter(reload::Handle<Targets, Registry>);

impl LogFilter {
    /// Logs from now on what `log` says. Its format stays what it was.
    pub fn change(&self, log: &Log) {
        let warn =
            |error: &dyn std::error::Error| tracing::warn!("the log's filter stays what it was: {error}");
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

/// Reads a filter: a comma-separated list of `LEVEL`, `MODULE=LEVEL` and `MODULE`, which logs everything of that module. Other
/// modules log at `info` unless a `LEVEL` is given.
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
    let lines = Lines::start(io::stderr())?;
    let layer = fmt::layer().with_writer(lines.clone()).with_ansi(false);
    let layer: Box<dyn Layer<_> + Send + Sync> = match log.format {
        LogFormat::Text => layer.fmt_fields(PrintableFields).with_target(false).with_ansi(colours()).boxed(),
        LogFormat::Json => layer.json().flatten_event(true).boxed(),
        LogFormat::Journald => layer.fmt_fields(PrintableFields).event_format(JournalLines).boxed(),
    };
    Registry::default().with(filter).with(layer).try_init().map_err(io::Error::other)?;
    let panics = lines.clone();
    std::panic::set_hook(Box::new(move |panic| panics.panicked(panic)));
    Ok(Logging { lines, filter: LogFilter(handle) })
}

/// Colours are for terminals, and for those who did not decline.
fn colours() -> bool {
    io::IsTerminal::is_terminal(&io::stderr()) && std::env::var_os("NO_COLOR").is_none()
}

impl Logging {
    /// What can be changed of it.
    #[must_use]
    pub fn filter(&self) -> LogFilter {
        self.filter.clone()
    }

    /// Says something as it is, after all that was logged: why a process ends.
    pub fn say(&self, text: &str) {
        self.lines.push(format!("{text}\n").into_bytes());
    }

    /// Waits until what was logged is written, with a bound.
    pub fn flush(&self) {
        self.lines.flush();
    }
}

#[derive(Clone, Debug)]
struct Lines {
    queue: Sender<Message>,
    dropped: Arc<AtomicU64>,
}

#[derive(Debug)]
enum Message {
    Line(Vec<u8>),
    Flush(SyncSender<()>),
}

impl Lines {
    fn start(to: impl Write + Send + 'static) -> io::Result<Self> {
        let (queue, messages) = channel(LINES_MAX);
        let dropped = Arc::new(AtomicU64::new(0));
        let lost = Arc::clone(&dropped);
        thread::Builder::new().name("log".to_owned()).spawn(move || write_lines(to, messages, &lost))?;
        Ok(Self { queue, dropped })
    }

    fn push(&self, line: Vec<u8>) {
        if self.queue.try_send(Message::Line(line)).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn flush(&self) {
        let (done, is_done) = sync_channel(1);
        if self.queue.try_send(Message::Flush(done)).is_ok() {
            // Either way the process ends.
            let _ = is_done.recv_timeout(FLUSH_WITHIN);
        }
    }

    /// A panic may be the last that is heard of the process; its message must not hang it either.
    fn panicked(&self, panic: &PanicHookInfo<'_>) {
        let backtrace = std::backtrace::Backtrace::capture();
        let thread = thread::current();
        let name = thread.name().unwrap_or("<unnamed>");
        self.push(format!("thread '{name}' {panic}\n{backtrace}\n").into_bytes());
        self.flush();
    }
}

fn write_lines(mut to: impl Write, mut messages: Receiver<Message>, dropped: &AtomicU64) {
    while let Some(message) = messages.blocking_recv() {
        match message {
            Message::Line(line) => {
                let lost = dropped.swap(0, Ordering::Relaxed);
                // There is nowhere left to complain to.
                if lost > 0 {
                    let _ = writeln!(
                        to,
                        "{lost} lines are missing here: they came faster than they could be written"
                    );
                }
                let _ = to.write_all(&line);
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

/// Each write is a whole line: that is how events come.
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
    fn a_log_that_hangs_holds_up_nobody() {
        let (read, write) = io::pipe().unwrap();
        let lines = Lines::start(write).unwrap();
        let line = [b"x".repeat(1000), b"\n".to_vec()].concat();
        // More than the pipe and the queue hold, and nobody reads.
        for _ in 0..LINES_MAX + 1000 {
            (&lines).write_all(&line).unwrap();
        }
        assert!(lines.dropped.load(Ordering::Relaxed) > 0);
        drop(lines);
        let (mut written, mut lost) = (0, 0);
        for text in BufReader::new(read).lines().map(Result::unwrap) {
            // Told where it happened, and more than once if it happened more than once.
            match text.strip_suffix(" lines are missing here: they came faster than they could be written") {
                Some(count) => lost += count.parse::<u64>().unwrap(),
                None => written += 1,
            }
        }
        assert!(lost > 0);
        assert_eq!(written + lost, LINES_MAX as u64 + 1000);
    }

    #[test]
    fn a_bare_module_logs_everything_and_silences_no_other() {
        let filter = parse_filter("sitegate_member::peers,rustls").unwrap();
        assert!(filter.would_enable("sitegate_member::peers::dial", &tracing::Level::TRACE));
        assert!(filter.would_enable("rustls", &tracing::Level::TRACE));
        assert!(filter.would_enable("sitegate_site", &tracing::Level::INFO));
        assert!(!filter.would_enable("sitegate_site", &tracing::Level::DEBUG));
        for wrong in ["warning", "debgu", "info debug"] {
            assert!(parse_filter(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_misspelt_level_does_not_silence_the_log() {
        assert_eq!(parse_filter("inof").unwrap_err().to_string(), "\"inof\" is not a level");
        assert!(
            parse_filter("sitegate_membr=debug,")
                .unwrap()
                .would_enable("sitegate_member", &tracing::Level::INFO)
        );
        let filter = parse_filter("warn, sitegate_member=debug").unwrap();
        assert!(filter.would_enable("sitegate_member::driver", &tracing::Level::DEBUG));
        assert!(filter.would_enable("rustls", &tracing::Level::WARN));
        assert!(!filter.would_enable("rustls", &tracing::Level::INFO));
    }
}
