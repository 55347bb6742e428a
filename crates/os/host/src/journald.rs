//! Log lines for journald, which reads a service's standard error. Each begins with its priority
//! (sd-daemon(3)) and has no time, since journald records that itself. All fields of an event are in the
//! line, because `journalctl` does not show those of a native entry.

use std::fmt::{self, Write as _};
use std::io;
use std::os::fd::AsFd;

use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// Formats events as lines for journald.
#[derive(Clone, Copy, Debug)]
pub struct JournalLines;

impl<S, N> FormatEvent<S, N> for JournalLines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut text = String::new();
        context.format_fields(Writer::new(&mut text), event)?;
        writer.write_str(&with_priority(*event.metadata().level(), &text))
    }
}

/// Whether standard error is connected to the journal.
pub(crate) fn is_stderr() -> bool {
    std::env::var("JOURNAL_STREAM").is_ok_and(|stream| is_stream(io::stderr(), &stream))
}

/// Whether `file` is the journal's stream. `JOURNAL_STREAM` is `DEVICE:INODE` (systemd.exec(5)). That it is
/// set proves nothing: a redirected child inherits it.
fn is_stream(file: impl AsFd, stream: &str) -> bool {
    rustix::fs::fstat(file).is_ok_and(|stat| stream == format!("{}:{}", stat.st_dev, stat.st_ino))
}

/// Puts the priority before each line, because journald makes an entry of each.
pub(crate) fn with_priority(level: Level, text: &str) -> String {
    text.lines().fold(String::new(), |mut lines, line| {
        let _ = writeln!(lines, "<{}>{line}", priority(level));
        lines
    })
}

/// Gives diagnostics their priorities: a line that begins with `error:` or `warning:` sets the priority of
/// itself and of the lines after it. Lines before the first of these are left at the unit's default.
pub(crate) fn diagnostics_with_priorities(text: &str) -> String {
    let mut level = None;
    let marked = text.lines().map(|line| {
        level = match line.split_once(':') {
            Some(("error", _)) => Some(Level::ERROR),
            Some(("warning", _)) => Some(Level::WARN),
            _ => level,
        };
        level.map_or_else(|| format!("{line}\n"), |level| with_priority(level, line))
    });
    marked.collect()
}

/// The priority as syslog(3) numbers it.
const fn priority(level: Level) -> u8 {
    match level {
        Level::ERROR => 3,
        Level::WARN => 4,
        Level::INFO => 6,
        Level::DEBUG | Level::TRACE => 7,
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::unix::fs::MetadataExt;
    use std::sync::{Arc, Mutex};

    use tracing_subscriber::fmt;
    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    #[derive(Clone, Default)]
    struct Written(Arc<Mutex<Vec<u8>>>);

    impl Write for Written {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn only_the_named_stream_is_the_journal() {
        let journal = tempfile::tempfile().unwrap();
        let other = tempfile::tempfile().unwrap();
        let metadata = journal.metadata().unwrap();
        let stream = format!("{}:{}", metadata.dev(), metadata.ino());
        assert!(is_stream(&journal, &stream));
        assert!(!is_stream(&other, &stream));
        assert!(!is_stream(&journal, ""));
    }

    #[test]
    fn a_diagnostic_keeps_its_priority_on_all_lines() {
        assert_eq!(
            diagnostics_with_priorities("waiting\nwarning: slow\nhint: tune\nerror: no file\n  | x\n"),
            "waiting\n<4>warning: slow\n<4>hint: tune\n<3>error: no file\n<3>  | x\n"
        );
    }

    #[test]
    fn every_line_has_its_priority_and_all_fields() {
        let written = Written::default();
        let to = written.clone();
        let layer = fmt::layer().with_writer(move || to.clone()).with_ansi(false).event_format(JournalLines);
        tracing::subscriber::with_default(tracing_subscriber::registry().with(layer), || {
            tracing::warn!(member = "lyon", lane = "pulse", "disconnected");
            tracing::error!("it ends\nhint: look");
        });
        let text = String::from_utf8(written.0.lock().unwrap().clone()).unwrap();
        assert_eq!(text, "<4>disconnected member=\"lyon\" lane=\"pulse\"\n<3>it ends\n<3>hint: look\n");
    }
}
