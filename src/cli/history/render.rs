//! Events as lines for people, in local time.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use sitegate_api::{Event, EventKind};
use sitegate_host::text::one_line;
use sitegate_member::events::time;

/// `2027-01-15 21:32:11 db failed over paris → lyon: …`, without a line feed. With `is_exact`, the time has milliseconds.
pub(crate) fn line_in(event: &Event, zone: &TimeZone, is_exact: bool) -> String {
    let local = |at: &str, format: &str| match at.parse::<Timestamp>() {
        Ok(at) => at.to_zoned(zone.clone()).strftime(format).to_string(),
        Err(_) => at.to_owned(),
    };
    let mut text = event.text.clone();
    if let Some(since) = event.transfer.as_ref().and_then(|transfer| transfer.silent_since.as_deref()) {
        let format = if local(since, "%F") == local(&event.at, "%F") { "%T" } else { "%F %T" };
        text =
            text.replacen(&time::in_text(time::parse(since).unwrap_or_default()), &local(since, format), 1);
    }
    let at = local(&event.at, if is_exact { "%F %T%.3f" } else { "%F %T" });
    let line = match (&event.kind, &event.member) {
        (EventKind::Entry, Some(member)) => format!("{at}   [{member}] {text}"),
        _ => format!("{at} {text}"),
    };
    one_line(&line).into_owned()
}

#[cfg(test)]
mod tests {
    use jiff::tz::offset;
    use sitegate_api::Transfer;

    use super::*;

    #[test]
    fn all_times_of_a_line_are_local_and_control_characters_are_escaped() {
        let text = "db failed over paris → lyon: paris silent since 21:59:41 UTC\x1b[2J".to_owned();
        let mut event =
            Event::new(String::new(), "2027-01-15T22:01:11.500Z".into(), EventKind::FailedOver, text);
        let silent_since = Some("2027-01-15T21:59:41.000Z".into());
        event.transfer = Some(Transfer {
            from: None,
            to: None,
            token: 0,
            cause: String::new(),
            down_ms: None,
            silent_since,
        });
        let shown = |hours| line_in(&event, &TimeZone::fixed(offset(hours)), false);
        assert_eq!(
            shown(1),
            "2027-01-15 23:01:11 db failed over paris → lyon: paris silent since 22:59:41\\u{1b}[2J"
        );
        assert!(
            shown(2).starts_with("2027-01-16 00:01:11 db") && shown(2).contains("since 2027-01-15 23:59:41")
        );
    }
}
