//! Which keys the members can read, judged by their releases.

use sitegate_api::MemberStatus;
use sitegate_host::few::few;

use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The major and minor number of a release.
type Release = (u32, u32);

/// Whether every member is known to run `needed` or a later release.
pub(super) fn all_have(members: &[MemberStatus], needed: Release) -> bool {
    members.iter().all(|member| release(member).is_some_and(|release| release >= needed))
}

/// # Errors
/// A member is known to run a release before `needed`, which lacks `feature`.
pub(super) fn require(members: &[MemberStatus], needed: Release, feature: &str) -> Result<(), Failure> {
    let is_older = |member: &&MemberStatus| release(member).is_some_and(|release| release < needed);
    let older = few(members.iter().filter(is_older).map(|member| &member.name));
    if older.is_empty() {
        return Ok(());
    }
    Err(Failure::new(Exit::Refused, format!("the release at {older} lacks {feature}; nothing was changed"))
        .hint("upgrade every member first; `sitegate member list` shows their versions"))
}

/// `None` if the member has not connected. The oldest releases report no number.
fn release(member: &MemberStatus) -> Option<Release> {
    let mut numbers =
        member.version.as_deref().unwrap_or_default().split('.').map(|number| number.parse().ok());
    let reported = numbers.next().flatten().zip(numbers.next().flatten());
    reported.or_else(|| member.reachable.then_some((0, 0)))
}
