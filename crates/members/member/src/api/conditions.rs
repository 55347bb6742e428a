//! A ticket's attributes and prerequisites, for the status, explanations and refusals.

use sitegate_api::AttributeStatus;
use sitegate_host::clock::{length, unix_ms};
use sitegate_protocol::{
    Attribute, Attributes, Comparison, Date, Hindrance, MemberId, Occasion, Prerequisite, Rules, SiteState,
    TicketName, TicketView,
};

use crate::state::settings::Names;

/// All attributes of one ticket.
pub(super) fn attributes(view: &TicketView, names: &Names) -> Vec<AttributeStatus> {
    view.attributes
        .iter()
        .flat_map(|(site, attributes)| attributes_at(&names.name(*site), attributes))
        .collect()
}

/// The attributes of one ticket at `site`.
pub(super) fn attributes_at(site: &str, attributes: &Attributes) -> Vec<AttributeStatus> {
    let now = unix_ms();
    let status = |(name, attribute): (&String, &Attribute)| AttributeStatus {
        site: site.to_owned(),
        name: name.clone(),
        value: attribute.value.clone(),
        set_at: moment(attribute.at),
        age_ms: now.saturating_sub(attribute.at.0),
    };
    attributes.of.iter().map(status).collect()
}

/// `own`, unless the median of the members' clocks is clearly behind it. `ahead_ms` is how far each of them
/// is ahead of this member's.
pub(super) fn by_most_clocks(own: Date, mut ahead_ms: Vec<i64>) -> Date {
    /// A clock difference below this, in ms, may be only the delay of the measurement.
    const NOISE_MS: i64 = 2000;
    ahead_ms.sort_unstable();
    let median = ahead_ms.get(ahead_ms.len().saturating_sub(1) / 2).filter(|ms| **ms < -NOISE_MS);
    Date(own.0.saturating_add_signed(median.copied().unwrap_or(0)))
}

pub(super) fn moment(Date(ms): Date) -> String {
    let moment = i64::try_from(ms).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    moment.unwrap_or(jiff::Timestamp::MAX).to_string()
}

/// The sites that the ticket's `never` or its prerequisites keep away, each with the reason in a sentence.
pub(super) fn kept_away(ticket: &TicketName, rules: Rules<'_>, names: &Names) -> Vec<(String, String)> {
    let holder = rules.registers.ownership(ticket).held().map(|tenancy| tenancy.site);
    let why = |site: MemberId| {
        let name = names.name(site);
        let (occasion, verb) = if holder == Some(site) {
            (Occasion::Held, "must give up")
        } else {
            (Occasion::Takeover, "cannot take over")
        };
        let why = match rules.hindrance(ticket, site, SiteState::default(), occasion)? {
            Hindrance::Excluded => format!("{name} never holds {ticket}: formation.toml excludes the site."),
            Hindrance::Unmet(prerequisite, attribute) => {
                format!("{name} {verb} {ticket}: {}.", lack(&prerequisite, attribute.as_ref()))
            }
            _ => return None,
        };
        Some((name, why))
    };
    rules.registers.settings().sites().filter_map(why).collect()
}

/// Describes an attribute's value, and the value that the prerequisite needs.
pub(super) fn lack(unmet: &Prerequisite, printed: Option<&Attribute>) -> String {
    let Prerequisite { name, comparison, value, max_age, .. } = unmet;
    let is = match printed {
        None => "is not set there".to_owned(),
        Some(Attribute { value, at }) if at.0 > unix_ms() + 1000 => {
            format!("is `{value}` there, dated {} in the future", length(at.0.saturating_sub(unix_ms())))
        }
        Some(Attribute { value, at }) => {
            format!("is `{value}` there, set {} ago", length(unix_ms().saturating_sub(at.0)))
        }
    };
    let must = match comparison {
        Comparison::Equal => format!("must be `{value}`"),
        Comparison::NotEqual => format!("must not be `{value}`"),
        Comparison::Less => format!("must be less than {value}"),
        Comparison::Greater => format!("must be greater than {value}"),
    };
    let age =
        max_age.map(|age| format!(" and not older than {}", length(age.as_millis()))).unwrap_or_default();
    format!("`{name}` {is}, and {must}{age}")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use sitegate_protocol::{Asked, Conditions, Span};

    use super::*;
    use crate::example;

    #[test]
    fn a_clock_that_is_ahead_of_most_does_not_date_attributes() {
        let dated = |ahead_ms: &[i64]| by_most_clocks(Date(9_000_000), ahead_ms.to_vec()).0;
        assert_eq!([dated(&[0, -7_200_000, -7_200_030]), dated(&[0, -7_200_000])], [1_800_000; 2]);
        for harmless in [&[][..], &[0, -7_200_000, 10], &[0, -900, -800], &[0, 60_000, 60_000]] {
            assert_eq!(dated(harmless), 9_000_000, "{harmless:?}");
        }
    }

    #[test]
    fn whom_a_ticket_is_kept_from_and_why() {
        let configuration = example::configuration("tiebreak", "");
        let names = Names::of(&configuration);
        let mut settings = crate::state::settings::settings(&configuration, None);
        let db = TicketName::new("db").unwrap();
        let lyon = MemberId::new(2).unwrap();
        let lag = Prerequisite {
            asked: Asked::Takeover,
            name: "lag".into(),
            comparison: Comparison::Less,
            value: "30".into(),
            max_age: Some(Span::from_secs(60)),
        };
        let conditions =
            Conditions { never: vec![MemberId::new(1).unwrap()], prerequisites: vec![lag.clone()] };
        Arc::make_mut(settings.tickets.get_mut(&db).unwrap()).conditions = Some(Arc::new(conditions));
        let view = example::ticket_view();
        let prospects = sitegate_assess::Prospects::new(Arc::new(settings), &[], Date(unix_ms()));
        let kept = |view: &TicketView| {
            let mut snapshot = example::snapshot(&[]);
            snapshot.put(&db, view.clone(), false);
            kept_away(&db, sitegate_assess::Facts::new(&prospects, &snapshot).rules(), &names)
        };
        assert_eq!(
            kept(&view),
            [
                ("paris".into(), "paris never holds db: formation.toml excludes the site.".into()),
                (
                    "lyon".into(),
                    "lyon cannot take over db: `lag` is not set there, and must be less than 30 and not older than 60 s.".into()
                )
            ]
        );
        let set = |ago: u64| {
            let attribute = Attribute { value: "3".into(), at: Date(unix_ms() - ago) };
            let of = BTreeMap::from([("lag".to_owned(), attribute)]);
            let attributes = vec![(lyon, Arc::new(Attributes { of, ..Attributes::default() }))];
            TicketView { attributes, ..view.clone() }
        };
        assert_eq!(kept(&set(1000)).len(), 1);
        assert!(
            kept(&set(600_000))[1].1.contains("`lag` is `3` there, set 10 min ago"),
            "{:?}",
            kept(&set(600_000))
        );
        assert_eq!(attributes(&set(600_000), &names)[0].site, "lyon");
    }
}
