use sitegate_api::ProblemId;

use super::*;
use crate::ledger::Level::{Critical, Warning};
use crate::subject::State::{Troubled, Unknown, Unsettled};

const DOWN: State = Troubled(Critical, 0);
const DEGRADED: State = Troubled(Warning, 1);
const ABSENT: State = Troubled(Critical, 2);

/// The subjects that are not healthy. Names in capitals are members, and the others groups.
type States<'s> = &'s [(&'s str, State)];

/// Members that exchange their ledgers, and a receiver that drops duplicates.
#[derive(Default)]
struct World {
    members: [Incidents; 2],
    is_cut: bool,
    second: u64,
    received: Vec<(u64, String)>,
}

impl World {
    /// Lets time pass while each member sees its `states`, or is off.
    fn apart(&mut self, seconds: u64, states: [Option<States<'_>>; 2]) -> &mut Self {
        let problems = [ProblemId::ServiceDown, ProblemId::NoFailoverTarget, ProblemId::HolderUnreachable]
            .map(|id| Problem {
                severity: id.severity(),
                id,
                ticket: None,
                member: None,
                started_at: String::new(),
                text: String::new(),
                runbook: String::new(),
                occurrence: String::new(),
                handover_at: None,
                caused_by: None,
            });
        let subject = |name: &str| match name.to_lowercase() {
            lower if lower == name => Subject::Group(lower),
            lower => Subject::Member(lower),
        };
        for _ in 0..seconds {
            for (me, states) in states.iter().enumerate() {
                let Some(states) = states else { continue };
                let states = states.iter().map(|(name, state)| (subject(name), *state)).collect();
                let findings = Findings { problems: &problems, states, is_complete: true };
                let shared =
                    if self.is_cut { Ledger::default() } else { self.members[1 - me].ledger.clone() };
                for notice in self.members[me].update(&findings, &shared, self.second * 1000) {
                    let id = format!("{} {}", notice.healthy_ms.map_or("page", |_| "end"), notice.key);
                    if !self.received.iter().any(|(_, known)| *known == id) {
                        self.received.push((self.second, id));
                    }
                }
            }
            self.second += 1;
        }
        self
    }

    fn both(&mut self, seconds: u64, states: States<'_>) -> &mut Self {
        self.apart(seconds, [Some(states); 2])
    }

    /// The messages once all has been healthy for long.
    fn messages(&mut self) -> Vec<String> {
        self.both(200, &[]);
        assert!(self.members.iter().all(Incidents::is_idle));
        self.received.iter().map(|(second, id)| format!("{second} {id}")).collect()
    }
}

#[test]
fn a_dead_holder_of_two_groups_pages_once_and_joins_that_page_on_its_return() {
    let messages = World::default()
        .apart(20, [None, Some(&[("db", Unknown), ("web", Unknown), ("PARIS", DOWN)])])
        .apart(10, [None, Some(&[("db", DOWN), ("web", DOWN), ("PARIS", DOWN)])])
        .apart(3570, [None, Some(&[("db", DEGRADED), ("web", DEGRADED), ("PARIS", DEGRADED)])])
        .both(3, &[("db", Unknown), ("PARIS", DEGRADED)])
        .both(12, &[("PARIS", DEGRADED), ("LYON", DEGRADED)])
        .messages();
    assert_eq!(messages, ["1 page group:db:1:c", "3625 end group:db:1:c"]);
}

#[test]
fn a_holder_that_is_lost_in_an_outage_pages_only_for_another_group() {
    for (other, expected) in [("db", 2), ("web", 4)] {
        let messages = World::default()
            .both(15, &[("db", DOWN)])
            .both(5, &[(other, Unknown), ("db", DOWN), ("PARIS", ABSENT)])
            .messages();
        assert_eq!(messages.len(), expected, "{messages:?}");
    }
}

#[test]
fn a_short_warning_and_a_move_are_not_announced() {
    let mut world = World::default();
    world.both(9, &[("db", DEGRADED)]).both(30, &[("db", Unsettled)]).both(30, &[("db", Unknown)]);
    assert_eq!(world.messages(), [""; 0]);
}

#[test]
fn unknown_does_not_end_an_incident() {
    let messages = World::default().both(5, &[("db", DOWN)]).both(995, &[("db", Unknown)]).messages();
    assert_eq!(messages, ["1 page group:db:1:c", "1010 end group:db:1:c"]);
}

#[test]
fn a_new_outage_pages_although_another_group_has_stayed_down() {
    let both: States<'_> = &[("db", DOWN), ("web", DOWN)];
    let one: States<'_> = &[("db", DEGRADED), ("web", DOWN)];
    let messages =
        World::default().both(10, both).both(10, one).both(10, both).both(70, one).both(10, both).messages();
    assert_eq!(messages[..2], ["1 page group:db:1:c", "101 page group:db:2:c"]);
    assert_eq!(messages.len(), 4);
}

#[test]
fn an_old_warning_hides_nothing() {
    let messages = World::default()
        .both(100, &[("LYON", DEGRADED)])
        .both(20, &[("db", DEGRADED), ("LYON", DEGRADED)])
        .both(80, &[("db", DEGRADED), ("LYON", DEGRADED), ("PARIS", DEGRADED)])
        .messages();
    assert_eq!(
        messages[..3],
        ["10 page member:lyon:1:w", "110 page group:db:2:w", "180 page member:paris:3:w"]
    );
}

#[test]
fn a_link_that_flaps_pages_twice_at_most() {
    for (down_s, up_s) in [(12, 3), (12, 12), (30, 30), (60, 55)] {
        let mut world = World::default();
        for _ in 0..5 {
            // The first time, one member takes longer to see the recovery.
            let late_s = if world.second == 0 { up_s } else { 0 };
            world.both(down_s, &[("db", DEGRADED), ("LYON", DEGRADED)]);
            world.apart(late_s, [Some(&[]), Some(&[("db", Unsettled)])]).both(up_s - late_s, &[]);
        }
        assert!([2, 4].contains(&world.messages().len()), "{:?}", world.received);
    }
}

#[test]
fn a_problem_that_returns_as_another_member_ends_it_pages_again() {
    let messages = World::default()
        .both(5, &[("db", DOWN)])
        .apart(11, [Some(&[]), Some(&[("db", Unknown)])])
        .apart(20, [None, Some(&[("db", DOWN)])])
        .messages();
    assert_eq!(
        messages,
        ["1 page group:db:1:c", "15 end group:db:1:c", "16 page group:db:2:c", "46 end group:db:2:c"]
    );
}

#[test]
fn members_that_cannot_talk_end_each_page_that_they_have_sent() {
    let mut world = World { is_cut: true, ..World::default() };
    world.apart(20, [Some(&[("db", DEGRADED)]), Some(&[("db", Unknown), ("LYON", DOWN)])]);
    let expected =
        ["1 page group:db:1:c", "10 page group:db:1:w", "30 end group:db:1:w", "30 end group:db:1:c"];
    assert_eq!(world.messages(), expected);
}

#[test]
fn a_member_that_has_joined_a_critical_page_with_a_warning_knows_of_the_outage() {
    let messages = World::default()
        .apart(5, [Some(&[("db", DOWN)]), None])
        .both(12, &[("db", Unknown), ("LYON", DEGRADED)])
        .both(5, &[("db", DOWN)])
        .messages();
    assert_eq!(messages, ["1 page group:db:1:c", "32 end group:db:1:c"]);
}
