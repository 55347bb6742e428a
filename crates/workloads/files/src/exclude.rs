//! The paths that are not copied. The patterns are rsync's, and must match as they do there (rsync(1), "Pattern matching
//! rules"). No I/O.

/// The recipe's own names, and the file system's, as options of rsync.
pub(crate) const RESERVED: [&str; 2] = ["--exclude=/.sitegate*", "--exclude=/lost+found"];

/// Whether a name at the top of the directory is one of [`RESERVED`].
pub(crate) fn is_reserved(name: &[u8]) -> bool {
    name.starts_with(b".sitegate") || name == b"lost+found"
}

/// The setting `exclude`.
#[derive(Debug, Default)]
pub(crate) struct Excludes(pub(crate) Vec<String>);

impl Excludes {
    pub(crate) fn new(setting: &str) -> Self {
        Self(
            setting
                .split([',', '\n'])
                .map(str::trim)
                .filter(|it| !it.is_empty())
                .map(str::to_owned)
                .collect(),
        )
    }

    /// Whether `path` is left out, given that its folder is not.
    pub(crate) fn has(&self, path: &[u8], is_folder: bool) -> bool {
        is_reserved(path) && !path.contains(&b'/')
            || self.0.iter().any(|it| matches(it.as_bytes(), path, is_folder))
    }
}

fn matches(pattern: &[u8], path: &[u8], is_folder: bool) -> bool {
    // `NAME/***` stands for a folder with all that is in it.
    let of_folder = pattern.strip_suffix(b"/***").or_else(|| pattern.strip_suffix(b"/"));
    let pattern = of_folder.unwrap_or(pattern);
    let is_literal = !pattern.iter().any(|it| b"*?[".contains(it));
    let fits =
        |pattern: &[u8], text: &[u8]| if is_literal { pattern == text } else { is_wild_match(pattern, text) };
    let below = path.iter().enumerate().filter(|(_, byte)| **byte == b'/').map(|(at, _)| &path[at + 1..]);
    (is_folder || of_folder.is_none())
        && match pattern.strip_prefix(b"/") {
            Some(anchored) => fits(anchored, path),
            None => {
                let at_top = pattern.strip_prefix(b"**/").is_some_and(|rest| fits(rest, path));
                at_top || std::iter::once(path).chain(below).any(|end| fits(pattern, end))
            }
        }
}

fn is_wild_match(pattern: &[u8], text: &[u8]) -> bool {
    let after = |rest: &[u8], most: usize| (0..=most).any(|skipped| is_wild_match(rest, &text[skipped..]));
    match (pattern, text) {
        ([b'*', b'*', rest @ ..], _) => after(rest, text.len()),
        ([b'*', rest @ ..], _) => after(rest, text.iter().take_while(|it| **it != b'/').count()),
        ([], _) | (_, []) => pattern.is_empty() && text.is_empty(),
        ([b'?', rest @ ..], [byte, text @ ..]) => *byte != b'/' && is_wild_match(rest, text),
        ([b'[', class @ ..], [byte, text @ ..]) => {
            *byte != b'/' && after_class(class, *byte).is_some_and(|rest| is_wild_match(rest, text))
        }
        ([b'\\', wanted, rest @ ..] | [wanted, rest @ ..], [byte, text @ ..]) => {
            wanted == byte && is_wild_match(rest, text)
        }
    }
}

/// The pattern after a class such as `a-z]`, if `byte` is in that class.
fn after_class(class: &[u8], byte: u8) -> Option<&[u8]> {
    let is_negated = matches!(class, [b'!' | b'^', ..]);
    let (mut rest, mut is_in, mut is_first) = (&class[usize::from(is_negated)..], false, true);
    loop {
        let (has, next) = match rest {
            [b']', next @ ..] if !is_first => return (is_in != is_negated).then_some(next),
            [b'[', b':', named @ ..] if let Some(end) = named.windows(2).position(|it| it == b":]") => {
                (is_of_class(&named[..end], byte)?, &named[end + 2..])
            }
            [low, b'-', high, next @ ..] if *high != b']' => ((*low..=*high).contains(&byte), next),
            [b'\\', one, next @ ..] | [one, next @ ..] => (*one == byte, next),
            [] => return None,
        };
        (rest, is_in, is_first) = (next, is_in || has, false);
    }
}

fn is_of_class(name: &[u8], byte: u8) -> Option<bool> {
    Some(match name {
        b"alnum" => byte.is_ascii_alphanumeric(),
        b"alpha" => byte.is_ascii_alphabetic(),
        b"blank" => b" \t".contains(&byte),
        b"cntrl" => byte.is_ascii_control(),
        b"digit" => byte.is_ascii_digit(),
        b"graph" => byte.is_ascii_graphic(),
        b"lower" => byte.is_ascii_lowercase(),
        b"print" => byte.is_ascii_graphic() || byte == b' ',
        b"punct" => byte.is_ascii_punctuation(),
        b"space" => byte.is_ascii_whitespace() || byte == 0x0b,
        b"upper" => byte.is_ascii_uppercase(),
        b"xdigit" => byte.is_ascii_hexdigit(),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `tests/files_recipe.py` compares more patterns with rsync itself.
    #[test]
    fn patterns_match_whole_names_at_the_end_of_a_path() {
        for (pattern, left_out, copied) in [
            ("/cache", "cache/ cache", "a/cache caches"),
            ("*.tmp", "a.tmp d/.tmp", "a.tmpl"),
            ("d/*.o", "d/a.o c/d/a.o", "d/e/a.o cd/a.o"),
            ("/d/**.o", "d/e/a.o", "c/d/a.o"),
            ("logs/", "logs/ a/logs/", "logs"),
            ("v[!a-c][[:digit:]]?", "vd1x", "va1x vdxx vd1"),
            ("", ".sitegate-id lost+found/", "a/.sitegate a/lost+found/"),
        ] {
            let has = |path: &str| {
                Excludes::new(pattern).has(path.trim_end_matches('/').as_bytes(), path.ends_with('/'))
            };
            assert!(left_out.split(' ').all(has) && !copied.split(' ').any(has), "{pattern}");
        }
    }
}
