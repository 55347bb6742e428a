//! Tells the service's own ports from those of other programs, at a site where the service may be running.

use std::collections::BTreeSet;

use sitegate_fence_client::facts::{Fact, Report};

/// A `report` in which only other programs have taken ports.
///
/// A report lists the service's ports and the taken ones at different moments. A service that starts or stops in between
/// looks like another program, so a second report must confirm each address.
pub(super) async fn without_own<E, F: Future<Output = Result<Report, E>>>(
    mut report: impl FnMut() -> F,
) -> Result<Report, E> {
    let mut latest = report().await?;
    let mut confirmed = of_others(&latest);
    if !confirmed.is_empty() {
        latest = report().await?;
        confirmed = &confirmed & &of_others(&latest);
    }
    for fact in latest.facts.values_mut() {
        if let Fact::Taken { addresses } = fact {
            addresses.retain(|address, _| confirmed.contains(address));
        }
    }
    Ok(latest)
}

/// The taken addresses on which the service does not listen.
fn of_others(report: &Report) -> BTreeSet<String> {
    let own = BTreeSet::from_iter(report.listening().map(|it| it.to_string()));
    let taken = report.facts.values().filter_map(|fact| match fact {
        Fact::Taken { addresses } => Some(addresses.keys()),
        _ => None,
    });
    taken.flatten().filter(|it| !own.contains(*it)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    fn report(listens: bool, is_taken: bool) -> Report {
        let address = "0.0.0.0:80";
        let own = listens.then(|| address.parse().unwrap());
        let taken = is_taken.then(|| (address.to_owned(), "apache2".to_owned()));
        let mut report = Report::default();
        report.facts.insert("ports of web".into(), Fact::Listening { addresses: own.into_iter().collect() });
        report.facts.insert("ports".into(), Fact::Taken { addresses: taken.into_iter().collect() });
        report
    }

    #[tokio::test]
    async fn a_service_that_starts_or_stops_during_a_report_is_not_another_program() {
        let (running, stopped, unclear) = (report(true, true), report(false, false), report(false, true));
        for (reports, expected) in [
            (vec![&running], report(true, false)),
            (vec![&unclear, &running], report(true, false)),
            (vec![&unclear, &stopped], report(false, false)),
            (vec![&unclear, &unclear], report(false, true)),
        ] {
            let mut reports = reports.into_iter().cloned();
            assert_eq!(without_own(|| ready(reports.next().ok_or("one too many"))).await, Ok(expected));
        }
    }
}
