//! `sitegate ticket set --rto` and `--rpo`.

use sitegate_api::StatusQuery;
use sitegate_config::{FORMATION_FILE, Formation};
use sitegate_host::diagnostic::{Period, Source};
use sitegate_setup::gate::tables::with_times;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

use super::{ChangeArgs, finish, releases, unchanged};
use crate::api::client::client_of;

pub(super) async fn set(keys: &[(&str, Period)], change: &ChangeArgs) -> Result<(), Failure> {
    let ((wait, old), name) = (change.begin(false).await?, &change.ticket);
    let Some(terms) = old.formation.tickets.get(name) else {
        return Err(Failure::new(Exit::Usage, format!("there is no ticket {name}"))
            .hint("`sitegate status` lists the tickets"));
    };
    let head = old.formation.dependencies.head(name);
    if head != name {
        return Err(Failure::new(Exit::Usage, format!("{name} has the objectives of its group"))
            .hint(format!("set them for {head}")));
    }
    let status = client_of(wait.place.resolve()?).status(&StatusQuery::first(1)).await?;
    releases::require(&status.members, (0, 7), "an objective")?;
    let text = with_times(&old.file, name.as_str(), keys)?;
    let new = Formation::parse_candidate(&Source::new(FORMATION_FILE, &*text))?;
    let is_changed = new.tickets.get(name).map(|it| it.objectives) != Some(terms.objectives);
    let set = Vec::from_iter(keys.iter().map(|(key, time)| format!("an {key} of {time}")));
    let summary = format!("{name} has {}", set.join(" and "));
    if change.dry_run || !is_changed {
        return finish(&wait, &unchanged(&summary, change), is_changed, &[]);
    }
    change.apply(&wait, &old, text, "set the objectives of").await?;
    finish(&wait, &summary, true, &[])
}
