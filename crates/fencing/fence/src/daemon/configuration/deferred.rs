//! Where the configuration in force differs from the accepted file, because a change had to wait. It is kept
//! in the runtime directory, so that a restart puts nothing in force that a reload would not.

use std::collections::BTreeMap;
use std::path::Path;

use sitegate_backend::config::Config;
use sitegate_host::diagnostic::Source;
use sitegate_host::durable::{self, DurableError};
use sitegate_host::modes::PRIVATE_FILE;

use crate::definition::{Deferred, DefinitionError};

/// Private, like the accepted file: commands may hold passwords.
const FILE_NAME: &str = "deferred.json";

impl Deferred {
    fn is_empty(&self) -> bool {
        self.limits.is_none() && self.earlier.is_empty() && self.absent.is_empty()
    }

    pub(crate) fn keep(&self, runtime_dir: &Path) -> Result<(), DurableError> {
        let path = runtime_dir.join(FILE_NAME);
        if self.is_empty() && !path.exists() {
            return Ok(());
        }
        let text =
            serde_json::to_vec(self).map_err(|error| DurableError::on("write", &path)(error.into()))?;
        durable::replace_with_mode(&path, &text, PRIVATE_FILE)
    }
}

/// The accepted file and what was deferred, from the runtime directory; `None` if no daemon has run since the
/// boot.
pub(crate) fn of_this_boot(runtime_dir: &Path) -> Result<Option<(String, Deferred)>, DefinitionError> {
    let read = |name| durable::read(&runtime_dir.join(name)).map_err(DefinitionError::File);
    let Some(text) = read(crate::accepted::FILE_NAME)? else { return Ok(None) };
    let deferred = read(FILE_NAME)?.map(|text| serde_json::from_slice::<Deferred>(&text)).transpose();
    let deferred =
        deferred.map_err(|error| DefinitionError::Json(FILE_NAME.into(), error))?.unwrap_or_default();
    Ok(Some((String::from_utf8_lossy(&text).into_owned(), deferred)))
}

/// The configuration that the file `text` and `deferred` make up; `None` if it is the same as `config`, which
/// was read from `path`.
pub(crate) fn in_force_before(
    config: &Config,
    path: &Path,
    text: &str,
    deferred: &Deferred,
) -> Result<Option<Config>, DefinitionError> {
    let parse = |text: &str| {
        sitegate_backend::config::parse(&Source::new(path, text), &config.backends)
            .map_err(|error| DefinitionError::Invalid(error.without_text()))
    };
    if text == config.text && deferred.is_empty() {
        return Ok(None);
    }
    let mut before = parse(text)?;
    deferred.limits.iter().for_each(|limits| before.set_limits(limits.clone()));
    deferred.absent.iter().for_each(|name| drop(before.resources.remove(name)));
    for (text, names) in &deferred.earlier {
        let mut resources: BTreeMap<_, _> = parse(text)?.resources;
        resources.retain(|name, _| names.contains(name));
        before.resources.append(&mut resources);
    }
    Ok(Some(before))
}
