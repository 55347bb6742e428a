//! The texts of long names, each kept once in a process.
//!
//! A ticket's name comes in with every message about it, and stays in a dozen tables. Sharing saves memory and nothing else depends on
//! it: whoever finds another thread at work here does not wait, and keeps a copy of its own.

use alloc::sync::Arc;
use alloc::vec::Vec;

use indexmap::IndexSet;
use rustc_hash::FxBuildHasher;
use spin::mutex::SpinMutex;

/// The longest name of a resource, in bytes: it becomes part of file names and of environment variables.
pub const NAME_BYTES_MAX: usize = 64;

/// A name, padded with zeros.
pub(super) type Text = [u8; NAME_BYTES_MAX];

/// Texts that nobody uses any more are kept while there are no more than so many.
const UNUSED_MAX: usize = 256;
/// So many are allocated at a time at most, side by side. One by one they would lie all over what the parser of a configuration leaves
/// behind, and keep megabytes of that from being given back.
const BLANKS_MAX: usize = 1024;

static TEXTS: SpinMutex<Texts> = SpinMutex::new(Texts::new());

/// `text`, shared with all who have the same.
pub(super) fn intern(text: &Text) -> Arc<Text> {
    TEXTS.try_lock().map_or_else(|| Arc::new(*text), |mut texts| texts.intern(text))
}

struct Texts {
    known: IndexSet<Arc<Text>, FxBuildHasher>,
    /// How many were in use when that was last looked at.
    used: usize,
    blanks: Vec<Arc<Text>>,
}

impl Texts {
    const fn new() -> Self {
        Self { known: IndexSet::with_hasher(FxBuildHasher), used: 0, blanks: Vec::new() }
    }

    fn intern(&mut self, text: &Text) -> Arc<Text> {
        if let Some(known) = self.known.get(text) {
            return Arc::clone(known);
        }
        // Any client can ask about names that mean nothing.
        if self.known.len() >= 2 * self.used + UNUSED_MAX {
            self.known.retain(|known| Arc::strong_count(known) > 1);
            self.used = self.known.len();
        }
        let mut new = self.blank();
        *Arc::make_mut(&mut new) = *text;
        self.known.insert(Arc::clone(&new));
        new
    }

    fn blank(&mut self) -> Arc<Text> {
        let blank = || Arc::new([0; NAME_BYTES_MAX]);
        if self.blanks.is_empty() {
            self.blanks.resize_with(self.used.min(BLANKS_MAX), blank);
        }
        self.blanks.pop().unwrap_or_else(blank)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_used_is_shared_and_the_rest_is_forgotten() {
        let mut texts = Texts::new();
        let text = |number: u32| core::array::from_fn(|place| number.to_le_bytes()[place % 4]);
        let used = texts.intern(&text(0));
        for number in 1..10_000 {
            drop(texts.intern(&text(number)));
            assert!(texts.known.len() <= 2 + UNUSED_MAX);
        }
        assert!(Arc::ptr_eq(&used, &texts.intern(&text(0))));
    }
}
