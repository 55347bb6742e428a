//! The keys of the back end `compose`, which `sitegate_fence::backends::compose` implements.

use std::path::PathBuf;
use std::time::Duration;

use sitegate_host::diagnostic::{Rejected, Spanned};

use super::postgres::parse_data_dir;
use crate::{Descriptor, HookSyntax, Keys, Reported, Settings};

/// The longest path of a Compose file, in bytes. It becomes the name of a file.
const PATH_BYTES_MAX: usize = 240;

/// A project of Docker Compose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compose {
    /// The project's main file, as an absolute path without `.` and `..`.
    pub file: PathBuf,
}

impl Settings for Compose {
    const DESCRIPTOR: Descriptor = Descriptor {
        hook: Some(HookSyntax { key: "compose", example: "\"/opt/shop/compose.yaml\"" }),
        public_keys: "compose file",
        has_facts: true,
        is_tested_regularly: true,
        ..Descriptor::new("compose", &["file"])
    };

    fn level(keys: &mut Keys<'_>, within: Option<Duration>) -> Result<(Self, Duration), Reported> {
        let (Some(file), Some(within)) = (keys.get("file")?, within) else {
            let hint =
                format!("write {{ {} }}", Self { file: "/opt/shop/compose.yaml".into() }.level_example());
            return Err(keys.refuse("driver \"compose\" needs `file` and `within`", hint));
        };
        Ok((read(&file, keys)?, within))
    }

    fn hook(keys: &mut Keys<'_>) -> Result<Self, Reported> {
        read(&keys.require("compose")?, keys)
    }

    fn subject(&self) -> String {
        format!("the containers of {}", self.file.display())
    }

    fn level_example(&self) -> String {
        format!("driver = \"compose\", file = {:?}, within = \"8s\"", self.file)
    }

    fn programs_at_once(&self) -> usize {
        1
    }
}

/// Validates the path of a Compose file.
///
/// # Errors
/// The path is relative or too long, or has a character with which Docker separates paths.
pub fn parse_file(text: &str) -> Result<PathBuf, Rejected> {
    let is_plain = text.len() <= PATH_BYTES_MAX && !text.contains([',', ':', '$']);
    parse_data_dir(text).ok().filter(|_| is_plain).ok_or_else(|| {
        Rejected::new(
            format!("{text:?} is not the absolute path of a Compose file"),
            format!("write a full path such as /opt/shop/compose.yaml, of up to {PATH_BYTES_MAX} bytes and without `..`, `,`, `:` or `$`"),
        )
    })
}

fn read(written: &Spanned<String>, keys: &mut Keys<'_>) -> Result<Compose, Reported> {
    let file = parse_file(written.get_ref());
    file.map(|file| Compose { file })
        .map_err(|why| keys.problem(written.span(), why.cause(), why.advice().unwrap_or_default()))
}
