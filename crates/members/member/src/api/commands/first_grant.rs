//! Refuses the first grant of a replica to the site at which the set-up has found no data, or older data.
//!
//! That site's hooks would not promote it anyway. But the grant would be recorded, and the other site would take the ticket.

use sitegate_api::postgres::{IN_SYNC, InSync, Names};
use sitegate_api::{AttributeStatus, Progress, RefusalCode};
use sitegate_protocol::{Command, MemberId};

use crate::api::conditions::attributes;
use crate::api::error::ApiError;
use crate::api::state::Api;

pub(super) async fn refusal(
    api: &Api,
    site: MemberId,
    grants: &[&Command],
) -> Result<Option<Progress>, ApiError> {
    let (snapshot, names) = (api.look().await?.snapshot, &api.shared.names);
    Ok(grants.iter().filter_map(|grant| grant.ticket()).find_map(|name| {
        let ticket = snapshot.tickets.get(name).filter(|it| snapshot.holder(it).is_none())?;
        judge(name.as_str(), &names.name(site), &attributes(&ticket.view, names))
    }))
}

fn judge(ticket: &str, site: &str, attributes: &[AttributeStatus]) -> Option<Progress> {
    let anywhere = |name: &str| attributes.iter().find(|it| it.name == name).map(|it| it.value.as_str());
    let marked = |mark: InSync| attributes.iter().find(|it| it.name == IN_SYNC && it.value == mark.as_str());
    // The first primary stores the identity of its data.
    let names = Names::of(anywhere).filter(|names| anywhere(names.system).is_none())?;
    let source = &marked(InSync::Yes)?.site;
    (marked(InSync::No)?.site == site).then(|| Progress::Refused {
        code: RefusalCode::Unwilling,
        text: format!("the data of {ticket} is at {source}, not at {site}; nothing was changed"),
        hint: format!(
            "grant it to {source}; to insist, run `{} force {ticket} --to {site}`",
            names.agent.replace('-', " ")
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_grant_to_the_site_without_the_data_is_refused() {
        let stored = [
            ("paris", IN_SYNC, "no"),
            ("lyon", IN_SYNC, "yes"),
            ("lyon", Names::POSTGRES.role, "stopped"),
            ("lyon", Names::POSTGRES.system, "7"),
        ];
        let stored = stored.map(|(site, name, value)| AttributeStatus {
            site: site.into(),
            name: name.into(),
            value: value.into(),
            set_at: String::new(),
            age_ms: 0,
        });
        let (without_agent, prepared) = (&stored[..2], &stored[..3]);
        let Some(Progress::Refused { hint, .. }) = judge("db", "paris", prepared) else {
            panic!("not refused")
        };
        assert!(hint.ends_with("`sitegate postgres force db --to paris`"), "{hint}");
        assert!(judge("db", "lyon", prepared).is_none());
        assert!(judge("db", "paris", without_agent).is_none());
        assert!(judge("db", "paris", &stored).is_none());
    }
}
