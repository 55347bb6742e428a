//! The recipes that the program contains.

use sitegate_backend::drivers::replica::{FILES, MARIADB, Options, SNAPSHOTS};
use sitegate_host::diagnostic::nearest;

/// The setting that only `recipe test` makes.
const TEST: &str = "test";

/// The script of a built-in recipe, and the names of its settings.
pub(super) fn find(name: &str) -> Option<(&'static str, &'static [&'static str])> {
    match name {
        FILES => Some((include_str!("../../../../../conf/recipes/files"), sitegate_files::SETTINGS)),
        MARIADB => Some((
            include_str!("../../../../../conf/recipes/mariadb"),
            &["ca-file", "key-file", "password-file", "port", "socket", "ssh-port", "unit"],
        )),
        SNAPSHOTS => {
            Some((include_str!("../../../../../conf/recipes/snapshots"), &["bandwidth", "key-file", "port"]))
        }
        _ => None,
    }
}

/// A warning for each setting that a built-in recipe ignores.
pub(super) fn unknown_settings(options: &Options) -> Vec<String> {
    let Some((_, known)) = find(&options.recipe) else { return Vec::new() };
    let warning = |name: &String| {
        let advice = nearest(name, known.iter().copied())
            .map_or_else(|| format!("it has {}", known.join(", ")), |near| format!("did you mean {near}?"));
        format!("the recipe {} has no setting {name}; {advice}", options.recipe)
    };
    options
        .settings
        .keys()
        .filter(|name| *name != TEST && !known.contains(&name.as_str()))
        .map(warning)
        .collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::time::Duration;

    use sitegate_backend::drivers::replica::BUILT_IN;

    use super::*;

    #[test]
    fn every_recipe_lists_the_settings_that_it_reads() {
        for (script, listed) in BUILT_IN.iter().filter(|it| it.name != FILES).map(|it| find(it.name).unwrap())
        {
            let name = |rest: &str| {
                let variable = rest.split(|c: char| !c.is_ascii_uppercase() && c != '_').next().unwrap();
                variable.to_lowercase().replace('_', "-")
            };
            let read: BTreeSet<String> = script.split("RECIPE_").skip(1).map(name).collect();
            assert_eq!(read, listed.iter().chain([&TEST]).map(ToString::to_string).collect());
        }
    }

    #[test]
    fn a_misspelt_setting_of_a_built_in_recipe_is_named() {
        let warnings = |recipe: &str| {
            let settings = ["keyfile", "port"].map(|name| (name.to_owned(), String::new())).into();
            unknown_settings(&Options {
                recipe: recipe.to_owned(),
                max_lag: None,
                standby_timeout: Duration::ZERO,
                settings,
            })
        };
        assert_eq!(warnings("files"), ["the recipe files has no setting keyfile; did you mean key-file?"]);
        assert!(warnings("/own").is_empty());
    }
}
