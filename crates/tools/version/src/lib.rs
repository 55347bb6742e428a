//! The version that `--version` prints, with the commit.
//!
//! This is a macro because a build script would rebuild its whole package, and all that depend on it, after
//! every commit. A macro rebuilds only the files in `src/bin` that call it.

use std::env;
use std::path::PathBuf;

use proc_macro::TokenStream;

use crate::commit::{commit, watched_files};

mod commit;

/// Names the commit, for sources that come from neither a clone nor `git archive`.
const VARIABLE: &str = "SITEGATE_COMMIT";

/// A `&'static str` such as `0.1.0 (3b42b4c0f0fd)`.
#[proc_macro]
pub fn version(_: TokenStream) -> TokenStream {
    let package = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default());
    let root =
        package.ancestors().find(|path| path.join("Cargo.lock").exists()).unwrap_or(&package).to_owned();
    let commit = commit(&root, env::var(VARIABLE).ok());
    let text = format!("{} ({})", env!("CARGO_PKG_VERSION"), commit.as_deref().unwrap_or("unknown commit"));
    // Cargo rebuilds the caller when a file that it includes, or a variable that it reads, has changed.
    let mut code = format!("{{ const _: Option<&str> = option_env!({VARIABLE:?});");
    for file in watched_files(&root).iter().filter_map(|file| file.to_str()) {
        code += &format!("const _: &[u8] = include_bytes!({file:?});");
    }
    format!("{code} {text:?} }}").parse().expect("debug formatting writes valid string literals")
}
