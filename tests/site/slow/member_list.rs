//! A member list that is edited by hand.

use std::fs;

use sitegate_test_support::wait::wait_for;

use super::started;

const REFUSAL: &str = "differ from those the formation was bootstrapped with";

#[test]
fn start_check_and_reload_refuse_another_member_list() {
    let (fixture, _fence_daemons, mut sites) = started(&["paris"]);
    let file = fixture.of("paris", "formation.toml");
    let recorded = fixture.of("paris", "state/members");
    wait_for("the list to be recorded", || recorded.exists().then_some(()));
    let original = fs::read_to_string(&file).unwrap();
    let third = original.rfind("[[member]]").unwrap();
    let tickets = original.find("[ticket.").unwrap();
    let shorter = format!("{}{}", &original[..third], &original[tickets..]);
    let other_role = original.replace("\"nice\"\nrole = \"site\"", "\"nice\"\nrole = \"arbitrator\"");
    let assert_refused = |words: &[&str]| {
        let (status, printed) = fixture.run("paris", words);
        assert!(status.code() == Some(2) && printed.contains(REFUSAL), "{words:?}: {printed}");
    };

    for edited in [&shorter, &other_role] {
        fs::write(&file, edited).unwrap();
        assert!(fixture.reload("paris").body.contains(REFUSAL));
        assert_refused(&["check"]);
        let checked = sitegate_check::check(file.parent().unwrap()).unwrap();
        assert!(checked.problems.iter().any(|problem| problem.contains(REFUSAL)), "{checked:?}");
    }
    assert!(sites.remove(0).stop().success());
    assert_refused(&[]);

    // A store of the last release has no list: its ids protect it, and its first start records one.
    fs::remove_file(&recorded).unwrap();
    fs::write(&file, shorter).unwrap();
    assert_refused(&[]);
    fs::write(&file, original).unwrap();
    let _paris = fixture.start("paris");
    fixture.wait_until_voting("paris");
    assert!(fs::read_to_string(&recorded).unwrap().contains("member 3 site nice"));
}
