//! Finds owners whose numbers mean other accounts at the two sites.

use std::collections::BTreeSet;
use std::fs;

use crate::error::Result;
use crate::site::{Site, put, read, remove};

/// The file in the runtime directory with a complaint for `check`.
pub(crate) const UNREADY: &str = "unready";

/// This host's accounts, in lines such as `user 33 www-data`.
pub(crate) fn accounts() -> String {
    let of = |(kind, file): (&str, &str)| {
        let text = String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).into_owned();
        let line =
            |line: &str| Some(format!("{kind} {} {}", line.split(':').nth(2)?, line.split(':').next()?));
        Vec::from_iter(text.lines().filter_map(line))
    };
    [("user", "/etc/passwd"), ("group", "/etc/group")].map(of).concat().join("\n")
}

/// The first of the `used` pairs of user and group that would change its meaning between the accounts `there` and `here`.
fn conflict(there: &str, here: &str, used: &BTreeSet<(u32, u32)>) -> Option<String> {
    let names = |accounts: &str, kind: &str, id: u32| {
        Vec::from_iter(
            accounts.lines().filter_map(|it| Some(it.strip_prefix(&format!("{kind} {id} "))?.to_owned())),
        )
    };
    used.iter().flat_map(|(user, group)| [("user", *user), ("group", *group)]).find_map(|(kind, id)| {
        let (name, mut own) = (names(there, kind, id).pop()?, names(here, kind, id));
        let has_name = here.lines().any(|it| it.starts_with(kind) && it.ends_with(&format!(" {name}")));
        let differs = !own.contains(&name) && (has_name || !own.is_empty());
        let own = own.pop().unwrap_or_else(|| "unknown".to_owned());
        differs.then(|| format!("the {kind} {id} is {name} at the primary, and {own} here"))
    })
}

/// Leaves or withdraws the complaint, and returns whether the site is ready.
pub(crate) fn compare(site: &Site, used: &BTreeSet<(u32, u32)>) -> Result<bool> {
    let there = read(&crate::theirs::folder(site).join("accounts"))
        .filter(|_| site.variable("RECIPE_OWNERS").is_none());
    let file = site.run.join(UNREADY);
    let Some(why) = there.and_then(|there| conflict(&there, &accounts(), used)) else {
        return remove(&file).map(|()| true);
    };
    put(
        &file,
        &format!("{why}; the setting owners = \"names\" maps files by name, and \"numbers\" accepts this"),
    )
    .map(|()| false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_may_be_unknown_but_must_not_mean_another_account() {
        let conflict = |here| conflict("user 901 forge\ngroup 5 tty", here, &[(901, 0)].into());
        for here in ["", "user 901 forge\ngroup 5 other", "user 901 forge\nuser 901 alias", "group 902 forge"]
        {
            assert_eq!(conflict(here), None, "{here}");
        }
        assert_eq!(
            conflict("user 901 other").unwrap(),
            "the user 901 is forge at the primary, and other here"
        );
        assert!(conflict("user 902 forge").unwrap().ends_with("and unknown here"));
    }
}
