//! The user's choice for a unit whose crash could end in a reset: `--kill-is-enough`, or `--accept-reset`.

use clap::Args;
pub use sitegate_fence::backends::systemd::{ResetRisk, reset_risks};
use sitegate_host::errln;
use sitegate_host::text::one_line;

use sitegate_terminal::ask::is_interactive;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The option `--accept-reset`.
#[derive(Clone, Copy, Debug, Args)]
pub struct ResetArgs {
    /// Go on although a crash of a unit could end in a reset of its host
    #[arg(long)]
    accept_reset: bool,
}

impl ResetArgs {
    /// On a terminal, refuses unless the `risks` are accepted. A script is only warned.
    pub fn settle(self, mut risks: Vec<ResetRisk>) -> Result<(), Failure> {
        risks.sort_by(|a, b| a.unit.cmp(&b.unit));
        risks.dedup_by(|a, b| a.unit == b.unit);
        if risks.is_empty() || self.accept_reset {
            return Ok(());
        }
        let flags: Vec<String> =
            risks.iter().map(|it| format!("--kill-is-enough {}", one_line(&it.unit))).collect();
        let hint = format!(
            "choose: change the unit; or add {}, unless it holds an address, a device or a container; or add --accept-reset",
            flags.join(" ")
        );
        let warnings = risks.iter().map(|risk| one_line(&risk.warning));
        if is_interactive() {
            let causes: String = warnings.map(|warning| format!("\n  {warning}")).collect();
            let text = format!("a crash could reset a host; nothing was changed:{causes}");
            return Err(Failure::new(Exit::Refused, text).hint(hint));
        }
        warnings.for_each(|warning| errln!("warning: {warning}"));
        errln!("hint: {hint}");
        Ok(())
    }
}
