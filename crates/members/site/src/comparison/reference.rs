//! The facts of the site that has last run a ticket. They are kept after that service, or the whole site, has stopped.
//! No I/O.

use std::collections::BTreeMap;

use sitegate_fence_client::facts::{Fact, Report};
use sitegate_protocol::{MemberId, TicketName};

/// For how many tickets a report is kept.
const KEPT_MAX: usize = 1000;

#[derive(Default)]
pub(super) struct References(BTreeMap<TicketName, (MemberId, Report)>, BTreeMap<TicketName, Failed>);

/// The libraries that have failed to load at this site, as in [`Fact::Libraries`].
type Failed = BTreeMap<String, (String, String)>;

impl References {
    /// The site that `ticket` was last compared with.
    pub(super) fn site(&self, ticket: &TicketName) -> Option<MemberId> {
        self.0.get(ticket).map(|(site, _)| *site)
    }

    /// The `answer` of `site`, completed with what only a running service can tell.
    pub(super) fn complete(
        &mut self,
        ticket: &TicketName,
        site: MemberId,
        is_holder: bool,
        answer: Option<Report>,
    ) -> Option<Report> {
        let last = self.0.remove(ticket).filter(|(of, _)| *of == site).map(|(_, report)| report);
        let report = match (answer, last) {
            (Some(mut report), Some(last)) => {
                let (is_complete, listens) = (report.is_complete(), report.listening().next().is_some());
                for (name, fact) in last.facts {
                    let is_missed = match fact {
                        Fact::Listening { .. } => !listens,
                        Fact::Made => !is_holder,
                        _ => !is_complete && !report.facts.contains_key(&name),
                    };
                    report.facts.extend(is_missed.then_some((name, fact)));
                }
                report
            }
            (answer, last) => answer.or(last)?,
        };
        if self.0.len() < KEPT_MAX {
            let mut kept = report.clone();
            kept.named.clear();
            self.0.insert(ticket.clone(), (site, kept));
        }
        Some(report)
    }

    /// Adds to this site's `report` the libraries that it has failed to load as a standby, until they are installed. A
    /// primary loads none.
    pub(super) fn recall_libraries(&mut self, ticket: &TicketName, is_standby: bool, report: &mut Report) {
        for fact in report.facts.values_mut() {
            let Fact::Libraries { installed, failed } = fact else { continue };
            let earlier = self.1.remove(ticket).into_iter().flatten();
            failed.extend(earlier.filter(|(library, _)| !is_standby && !installed.contains(library)));
            if !failed.is_empty() {
                self.1.insert(ticket.clone(), failed.clone());
            }
        }
    }

    /// Forgets the tickets that are no longer `known`.
    pub(super) fn retain(&mut self, is_known: impl Fn(&TicketName) -> bool) {
        self.0.retain(|ticket, _| is_known(ticket));
        self.1.retain(|ticket, _| is_known(ticket));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn ports_and_settings_outlast_the_service_and_its_site() {
        let report = |facts: Value| {
            serde_json::from_value(json!({"facts": facts, "accepted": [], "own_names": []})).ok()
        };
        let running = json!({"ports": {"kind": "listening", "addresses": ["0.0.0.0:80"]}, "hba": {"kind": "rules", "lines": [], "cure": ""}});
        let stopped =
            json!({"ports": {"kind": "listening", "addresses": []}, "unanswered": {"kind": "unanswered"}});
        let (mut references, db, paris) =
            (References::default(), TicketName::new("db").unwrap(), MemberId::new(1).unwrap());
        assert_eq!(references.complete(&db, paris, true, None), None);
        for answer in [report(running), report(stopped), None] {
            let known = references.complete(&db, paris, true, answer).unwrap();
            assert!(known.listening().count() == 1 && known.facts.contains_key("hba"));
        }
        assert!(
            references
                .complete(&db, paris, true, report(json!({})))
                .is_some_and(|it| !it.facts.contains_key("hba"))
        );
    }

    #[test]
    fn a_primary_misses_a_library_until_it_is_installed() {
        let (mut references, db) = (References::default(), TicketName::new("db").unwrap());
        let mut failures = |is_standby, installed: &[&str]| {
            let failed = Failed::from_iter(bool::then(is_standby, || ("pg_trgm".into(), Default::default())));
            let fact =
                Fact::Libraries { installed: installed.iter().map(|it| (*it).into()).collect(), failed };
            let mut report = Report::default();
            report.facts.insert("libraries".into(), fact);
            references.recall_libraries(&db, is_standby, &mut report);
            matches!(&report.facts["libraries"], Fact::Libraries { failed, .. } if !failed.is_empty())
        };
        assert!(failures(true, &[]) && failures(false, &[]) && !failures(false, &["pg_trgm"]));
    }
}
