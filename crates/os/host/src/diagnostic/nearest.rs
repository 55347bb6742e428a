//! Suggests the known word that a misspelt one was meant to be.

/// Up to this many wrong letters are a typing error. More suggest that another word was remembered.
const TYPO_EDITS_MAX: usize = 2;

/// The one of `known` that `word` was probably meant to be: at most a third of its letters wrong, or its
/// first part, as `expire` is of `expire-after`.
///
/// Ties go to the earlier one.
pub fn nearest<'k>(word: &str, known: impl IntoIterator<Item = &'k str>) -> Option<&'k str> {
    let length = word.chars().count();
    let plain = letters(word);
    let limit = length.div_ceil(3);
    let rank = |candidate: &str| {
        let is_comparable = length.abs_diff(candidate.chars().count()) <= limit;
        let distance = is_comparable.then(|| edits(word, candidate)).filter(|distance| *distance <= limit);
        let is_first_part = plain.strip_prefix(&letters(candidate)).is_some_and(|rest| rest.starts_with('-'));
        let ranks =
            [distance.map(|distance| (distance, false)), is_first_part.then_some((TYPO_EDITS_MAX, true))];
        ranks.into_iter().flatten().min()
    };
    let ranked = known.into_iter().filter_map(|candidate| Some((rank(candidate)?, candidate)));
    ranked.min_by_key(|(rank, _)| *rank).map(|(_, candidate)| candidate)
}

/// The edit distance from `a` to `b`: insertions, deletions, replacements and swaps of neighbours. Case is
/// ignored, and `_` counts as `-`.
fn edits(a: &str, b: &str) -> usize {
    strsim::osa_distance(&letters(a), &letters(b))
}

fn letters(word: &str) -> String {
    word.to_lowercase().replace('_', "-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_edits() {
        assert_eq!(edits("expire", "expire"), 0);
        assert_eq!(edits("acquire_after", "Acquire-After"), 0);
        assert_eq!(edits("exipre", "expire"), 1);
        assert_eq!(edits("", "abc"), 3);
        assert_eq!(edits("kitten", "sitting"), 3);
    }

    #[test]
    fn only_similar_words_are_suggested() {
        let known = ["expire", "acquire-after", "takeover", "takeover-limit"];
        assert_eq!(nearest("expires", known), Some("expire"));
        assert_eq!(nearest("acquireafter", known), Some("acquire-after"));
        assert_eq!(nearest("take-over", known), Some("takeover"));
        assert_eq!(nearest("expire_after", known), Some("expire"));
        assert_eq!(nearest("takeover-limt", known), Some("takeover-limit"));
        assert_eq!(nearest("renewal-freq", known), None);
        assert_eq!(nearest("", known), None);
    }
}
