//! `sitegate ticket set`.

use clap::Args;
use sitegate_api::StatusQuery;
use sitegate_host::diagnostic::Period;
use sitegate_host::errln;

use super::sites::Sites;
use super::{ChangeArgs, finish, releases};
use crate::api::client::client_of;
use sitegate_setup::ticket::draft::Base;
use sitegate_setup::ticket::edit::SiteEdit;
use sitegate_terminal::failure::Failure;

/// `sitegate ticket set`.
#[derive(Debug, Args)]
pub(crate) struct SetTicketArgs {
    /// The longest failover, from which the timers follow; a follower shares them with its leader
    #[arg(long, value_name = "TIME", requires = "ssh")]
    failover_within: Period,
    #[command(flatten)]
    change: ChangeArgs,
}

/// A plan has to fit the timers at every moment, so shorter plans come before them, and longer ones after.
pub(crate) async fn run(SetTicketArgs { failover_within, change }: &SetTicketArgs) -> Result<(), Failure> {
    let (wait, old) = change.begin(false).await?;
    let status = client_of(wait.place.resolve()?).status(&StatusQuery::first(1)).await?;
    releases::require(&status.members, (0, 4), "`ticket set`")?;
    let mut sites = Sites::find(&old.formation, &wait.place, change.dry_run)?;
    let base = Base {
        file: &old.file,
        formation: &old.formation,
        fenced: sites.any_fenced()?,
        may_run_alone: false,
    };
    let new = base.retime(&change.ticket, *failover_within)?;
    let is_tight = new.limits.is_tight;
    let edit = SiteEdit { limits: Some(new.limits), ..SiteEdit::default() };
    let has_new_timers = new.formation != old.file.text();
    let is_changed = sites.check(&edit).await? || has_new_timers;
    if is_tight {
        errln!("warning: so short a failover leaves fencing no time to spare: a slow stop resets the host");
    }
    if change.dry_run || !is_changed {
        let text =
            format!("{}{}; nothing was changed", if change.dry_run { "dry run: " } else { "" }, new.summary);
        return finish(&wait, &text, is_changed, &[]);
    }
    if is_tight {
        sites.edit(&edit).await?;
    }
    if has_new_timers {
        change.apply(&wait, &old, new.formation.clone(), "set the timers of").await?;
    }
    if !is_tight {
        sites.edit(&edit).await?;
    }
    sites.write_bundles(&new.formation);
    finish(&wait, &new.summary, true, &[])
}
