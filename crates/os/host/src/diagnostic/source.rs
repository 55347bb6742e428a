//! One configuration file: its name and its text.

use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

/// A configuration file that was read. Clones share the text.
#[derive(Clone)]
pub struct Source(Arc<Contents>);

struct Contents {
    file: PathBuf,
    text: String,
    /// The offsets of all line feeds, found when the first diagnostic is shown.
    line_feeds: OnceLock<Vec<usize>>,
}

impl Source {
    /// A source from text in memory. `file` is the name that diagnostics show.
    pub fn new(file: impl Into<PathBuf>, text: impl Into<String>) -> Self {
        Self(Arc::new(Contents { file: file.into(), text: text.into(), line_feeds: OnceLock::new() }))
    }

    /// The name of the file.
    pub fn file(&self) -> &Path {
        &self.0.file
    }

    /// The file's text.
    pub fn text(&self) -> &str {
        &self.0.text
    }

    /// This file with Unix line ends. A script in a multi-line string would otherwise keep its carriage
    /// returns.
    #[must_use]
    pub fn with_line_feeds(&self) -> Self {
        if self.text().contains("\r\n") {
            Self::new(self.file(), self.text().replace("\r\n", "\n"))
        } else {
            self.clone()
        }
    }

    /// The line that contains `offset`: its number, from 1, and its bytes without the line feed.
    pub(super) fn line_at(&self, offset: usize) -> (usize, Range<usize>) {
        let text = self.text();
        let feeds = self.0.line_feeds.get_or_init(|| text.match_indices('\n').map(|(at, _)| at).collect());
        let before = feeds.partition_point(|feed| *feed < offset);
        let start = before.checked_sub(1).map_or(0, |previous| feeds[previous] + 1);
        (before + 1, start..feeds.get(before).copied().unwrap_or(text.len()))
    }
}

impl fmt::Debug for Source {
    /// Omits the text, which may contain passwords.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Source").field(&self.file()).finish()
    }
}
