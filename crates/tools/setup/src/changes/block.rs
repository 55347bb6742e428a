//! The one marked block that sitegate keeps in a file of another program. The rest may have any encoding.

const BEGIN: &str = "# BEGIN sitegate";
const END: &str = "# END sitegate";

/// The text before the block, the block's lines, and the text after it. Without a block, the first part is the whole
/// text.
fn split(text: &[u8]) -> (Vec<u8>, Option<Vec<String>>, Vec<u8>) {
    let all = Vec::from_iter(text.split_inclusive(|byte| *byte == b'\n'));
    let find = |mark: &str, from: usize| {
        Some(from + all[from..].iter().position(|line| line.trim_ascii() == mark.as_bytes())?)
    };
    let begin = all.iter().rposition(|line| line.trim_ascii() == BEGIN.as_bytes());
    let Some((begin, end)) = begin.and_then(|begin| Some((begin, find(END, begin)?))) else {
        return (text.to_vec(), None, Vec::new());
    };
    let lines =
        all[begin + 1..end].iter().map(|line| String::from_utf8_lossy(line.trim_ascii_end()).into_owned());
    (all[..begin].concat(), Some(lines.collect()), all[end + 1..].concat())
}

pub(crate) fn lines(text: &[u8]) -> Vec<String> {
    split(text).1.unwrap_or_default()
}

/// Where a new block goes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    /// For files in which the first match counts.
    Top,
    Bottom,
}

/// `text` with `lines` as its block, or without the block if there are none.
pub(crate) fn with(text: &[u8], lines: &[String], place: Place) -> Vec<u8> {
    let (mut before, old, mut after) = split(text);
    if old.is_none() && place == Place::Top {
        std::mem::swap(&mut before, &mut after);
    }
    if lines.is_empty() {
        return [before, after].concat();
    }
    before.extend(before.last().is_some_and(|last| *last != b'\n').then_some(b'\n'));
    [before, format!("{BEGIN}\n{}\n{END}\n", lines.join("\n")).into_bytes(), after].concat()
}

/// `text` with only these `lines` in its block. The heading of a group stays if lines in or below the block need it.
pub(crate) fn shrunk(text: &[u8], mut lines: Vec<String>) -> Vec<u8> {
    let (before, old, after) = split(text);
    match old
        .unwrap_or_default()
        .into_iter()
        .next()
        .filter(|first| first.starts_with('[') && !lines.contains(first))
    {
        Some(heading) if !lines.is_empty() || !after.is_empty() => {
            lines.insert(0, heading);
            [before, (lines.join("\n") + "\n").into_bytes(), after].concat()
        }
        _ => with(text, &lines, Place::Bottom),
    }
}

/// `lines`, followed by the `new` ones that it lacks. Those replace the lines with the same first word.
pub(crate) fn replacing(mut lines: Vec<String>, new: &[String]) -> Vec<String> {
    let name = |line: &String| line.split([' ', '=']).next().map(str::to_owned);
    lines.retain(|line| new.contains(line) || new.iter().all(|new| name(new) != name(line)));
    let lacking = Vec::from_iter(new.iter().filter(|line| !lines.contains(line)).cloned());
    [lines, lacking].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn block_is_replaced_in_place_and_leaves_the_rest_alone() {
        let users = b"# caf\xe9\r\nreject all";
        let one = |line: &str| [line.to_owned()];
        let first = with(users, &one("a"), Place::Top);
        assert!(first.starts_with(b"# BEGIN sitegate\na\n# END sitegate\n# caf\xe9"));
        let second = with(&first, &one("b"), Place::Bottom);
        assert_eq!((lines(&second), with(&second, &[], Place::Top)), (one("b").to_vec(), users.to_vec()));
        assert!(
            with(users, &one("a"), Place::Bottom)
                .ends_with(b"reject all\n# BEGIN sitegate\na\n# END sitegate\n")
        );

        assert_eq!(replacing(vec!["a = 1".into(), "b".into()], &one("a = 2")), ["b", "a = 2"]);
        let torn = with(b"# BEGIN sitegate\nmine\n", &one("a"), Place::Bottom);
        assert_eq!(with(&torn, &[], Place::Bottom), b"# BEGIN sitegate\nmine\n");
    }
}
