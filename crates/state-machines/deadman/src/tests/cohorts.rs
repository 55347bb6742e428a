//! Resources that share a deadline.

use sitegate_types::CohortId;

use super::*;

impl Shell {
    fn arm_all(names: &[&str]) -> (Self, Vec<(Name, Token)>) {
        let mut shell = Self::with(names, 0, 8);
        let set: Vec<_> = names.iter().map(|n| (named(n), Token(10))).collect();
        for (name, token) in &set {
            let deadline = shell.deadline(60);
            let arming = Arming { resource: name.clone(), token: *token, deadline };
            shell.deadman.arm(shell.now, &arming, Incarnation(1)).unwrap();
            shell.turn();
        }
        shell.notices();
        (shell, set)
    }

    fn together(&mut self, set: &[(Name, Token)], seconds: u64) -> (CohortId, Vec<(Name, Token, Refusal)>) {
        let deadline = self.deadline(seconds);
        let extended = self.deadman.extend_together(self.now, set, deadline, Incarnation(1));
        self.turn();
        extended
    }

    fn extend_cohort(&mut self, id: CohortId, seconds: u64, incarnation: u64) -> Result<(), NotExtended> {
        let deadline = self.deadline(seconds);
        let result = self.deadman.extend_cohort(self.now, id, deadline, Incarnation(incarnation));
        self.turn();
        result
    }

    fn left(&self, name: &str) -> u64 {
        self.leases[&named(name)].deadline.remaining(self.now).as_nanos() / SECOND
    }

    fn fenced(&mut self) -> Vec<String> {
        let fencing =
            |notice| if let Notice::Fencing { resource, .. } = notice { Some(resource) } else { None };
        self.notices().into_iter().filter_map(fencing).map(|name| name.to_string()).collect()
    }
}

#[test]
fn one_deadline_is_that_of_all() {
    let (mut shell, set) = Shell::arm_all(&["a", "b", "c"]);
    let (id, refused) = shell.together(&set, 70);
    assert_eq!(refused, []);
    shell.pass(60 * SECOND);
    shell.extend_cohort(id, 20, 1).unwrap();
    assert_eq!(["a", "b", "c"].map(|name| shell.left(name)), [20; 3]);
    shell.pass(19 * SECOND);
    assert_eq!(shell.fenced(), [""; 0]);
    shell.extend_cohort(id, 5, 1).unwrap();
    assert_eq!(shell.deadman.next_timeout(), Some(shell.deadline(5)));
    shell.pass(5 * SECOND);
    assert_eq!(shell.fenced(), ["a", "b", "c"]);
    assert_eq!(shell.extend_cohort(id, 20, 1), Err(NotExtended));
}

#[test]
fn resource_that_leaves_a_cohort_gets_its_own_deadline() {
    for leave in [
        |shell: &mut Shell| {
            let deadline = shell.deadline(30);
            shell.deadman.extend(shell.now, &named("a"), Token(10), deadline, Incarnation(1)).unwrap();
        },
        |shell: &mut Shell| {
            let deadline = shell.deadline(30);
            let arming = Arming { resource: named("a"), token: Token(10), deadline };
            shell.deadman.arm(shell.now, &arming, Incarnation(2)).unwrap();
        },
        |shell: &mut Shell| drop(shell.together(&[(named("a"), Token(10))], 30)),
    ] {
        let (mut shell, set) = Shell::arm_all(&["a", "b"]);
        let (id, _) = shell.together(&set, 60);
        leave(&mut shell);
        shell.turn();
        assert_eq!(shell.extend_cohort(id, 90, 1), Err(NotExtended), "who asks has to hear of it");
        assert_eq!(["a", "b"].map(|name| shell.left(name)), [30, 60]);
        shell.notices();
        shell.pass(30 * SECOND);
        assert_eq!(shell.fenced(), ["a"]);
        shell.pass(30 * SECOND);
        assert_eq!(shell.fenced(), ["b"]);
    }
}

#[test]
fn a_fence_ends_its_cohort_for_the_client() {
    let (mut shell, set) = Shell::arm_all(&["a", "b"]);
    let (id, _) = shell.together(&set, 60);
    shell.deadman.fence(shell.now, &named("a"), Token(10), revoked()).unwrap();
    shell.turn();
    assert_eq!(shell.extend_cohort(id, 90, 1), Err(NotExtended));
    let (again, refused) = shell.together(&set, 90);
    assert_eq!(refused, [(named("a"), Token(10), Refusal::BeingFenced { fencing: Token(10) })]);
    shell.extend_cohort(again, 95, 1).unwrap();
    assert_eq!(shell.left("b"), 95);
}

#[test]
fn another_client_and_a_past_deadline_set_nothing() {
    let (mut shell, set) = Shell::arm_all(&["a", "b"]);
    let (id, _) = shell.together(&set, 60);
    assert_eq!(shell.extend_cohort(id, 90, 2), Err(NotExtended));
    assert_eq!(shell.extend_cohort(id, 0, 1), Err(NotExtended));
    assert_eq!(shell.extend_cohort(CohortId(7), 90, 1), Err(NotExtended));
    assert_eq!(shell.left("a"), 60);
    shell.extend_cohort(id, 90, 1).unwrap();
}

#[test]
fn cohort_numbers_are_not_reused() {
    let (mut shell, set) = Shell::arm_all(&["a", "b"]);
    let (first, _) = shell.together(&set, 60);
    let (second, _) = shell.together(&set, 60);
    shell.now.boot.0 += 2;
    let leases = shell.leases.clone();
    let deadman = Deadman::recover(shell.now, 8, schedules(&["a", "b"], 0), shell.disk.clone(), &leases);
    shell.deadman = deadman;
    shell.turn();
    assert_eq!(["a", "b"].map(|name| shell.left(name)), [59; 2]);
    let (third, _) = shell.together(&set, 60);
    assert!(first < second && second < third, "{first:?} {second:?} {third:?}");
}
