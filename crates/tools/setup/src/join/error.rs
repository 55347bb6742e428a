//! The failures that the steps of `join` share.

use std::error::Error;
use std::fmt::Display;
use std::io;

use sitegate_host::causes::with_causes;

use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The hint for a failure that leaves nothing to undo.
pub(super) const REPEAT: &str = "correct this, and repeat the command";

/// A refusal before the first change.
pub(super) fn refused(cause: impl Display, hint: impl Into<String>) -> Failure {
    Failure::new(Exit::Refused, format!("{cause}; nothing was changed")).hint(hint)
}

/// A failure of this machine.
pub(crate) fn failed(error: impl Error + 'static) -> Failure {
    let mut causes = std::iter::successors(Some(&error as &dyn Error), |error| (*error).source());
    let is_denied = |error: &io::Error| error.kind() == io::ErrorKind::PermissionDenied;
    if causes.any(|cause| cause.downcast_ref().is_some_and(is_denied)) {
        return Failure::new(Exit::Forbidden, with_causes(&error)).hint("run the command as root");
    }
    Failure::new(Exit::Failed, with_causes(&error)).hint(REPEAT)
}
