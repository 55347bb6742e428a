//! The user's choice for a unit whose crash could end in a reset, and for a container that could run at two sites.

use clap::Args;
pub use sitegate_fence::backends::risk::Risk;
pub use sitegate_fence::backends::risks;
use sitegate_host::text::one_line;

use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The options that accept a risk.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct RiskArgs {
    /// Continue although a crash of a unit could end in a reset of its host
    #[arg(long)]
    accept_reset: bool,
    /// Continue although a container could run at two sites
    #[arg(long)]
    accept_split_brain: bool,
}

impl RiskArgs {
    /// Refuses unless the `risks` are accepted.
    pub fn settle(self, mut risks: Vec<Risk>) -> Result<(), Failure> {
        risks.sort_by(|a, b| a.unit.cmp(&b.unit));
        risks.dedup_by(|a, b| a.unit == b.unit);
        let (containers, resets): (Vec<_>, Vec<_>) = risks.into_iter().partition(|risk| risk.is_container);
        if !self.accept_split_brain {
            let hint = "change it as described, or add --accept-split-brain; see docs/containers.md";
            object(&containers, "a container could run at two sites", hint)?;
        }
        if self.accept_reset {
            return Ok(());
        }
        let flags =
            Vec::from_iter(resets.iter().map(|it| format!("--kill-is-enough {}", one_line(&it.unit))));
        let hint = format!(
            "choose: change the unit; or add {} (`kill-is-enough` in fenced.toml), unless it holds an address, a device or a container; or add --accept-reset",
            flags.join(" ")
        );
        object(&resets, "a crash could reset a host", &hint)
    }
}

fn object(risks: &[Risk], danger: &str, hint: &str) -> Result<(), Failure> {
    if risks.is_empty() {
        return Ok(());
    }
    let causes = String::from_iter(risks.iter().map(|risk| format!("\n  {}", one_line(&risk.warning))));
    Err(Failure::new(Exit::Refused, format!("{danger}; nothing was changed:{causes}")).hint(hint))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_risk_needs_its_own_option() {
        let risk =
            |is_container| vec![Risk { unit: "a.service".into(), warning: "why".into(), is_container }];
        for (accept_reset, accept_split_brain) in [(false, false), (true, false), (false, true), (true, true)]
        {
            let args = RiskArgs { accept_reset, accept_split_brain };
            assert_eq!(args.settle(risk(false)).is_ok(), accept_reset);
            assert_eq!(args.settle(risk(true)).is_ok(), accept_split_brain);
            assert!(args.settle(Vec::new()).is_ok());
        }
    }
}
