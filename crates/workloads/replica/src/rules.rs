//! The rules about marks that the hooks and the agent share. No I/O.

use sitegate_api::postgres::InSync;
use sitegate_protocol::{Ballot, Token};

use crate::product::Standing;
use crate::store::Versioned;

/// Whether a site with this mark could be promoted.
#[must_use]
pub fn may_take_over(mark: Option<&InSync>) -> bool {
    matches!(mark, Some(InSync::Yes | InSync::Forced))
}

/// The mark under which a site is promoted; `None` if it must not be. The first grant decides whose data
/// counts.
#[must_use]
pub fn claimed(own: Option<&InSync>, is_first: bool) -> Option<InSync> {
    match own {
        None if is_first => Some(InSync::Yes),
        _ => own.filter(|_| may_take_over(own)).cloned(),
    }
}

/// The mark that a site stores before it overwrites its data; `None` if it may have commits that the other
/// site lacks.
///
/// A strict primary leaves a lost standby its `yes`, so that standby gives it up here.
#[must_use]
pub fn dispensable(own: Option<&InSync>, peer: Option<&InSync>, is_strict: bool) -> Option<InSync> {
    let own = own.filter(|mark| !is_strict || **mark != InSync::Yes);
    (!may_take_over(own) && peer == Some(&InSync::Yes)).then(|| own.cloned().unwrap_or(InSync::No))
}

/// The other site's mark after a promotion that took its `yes` away, and never began.
#[must_use]
pub fn given_back(own: Option<&InSync>, peer: Option<&InSync>) -> InSync {
    match peer {
        Some(InSync::No | InSync::Diverged) if own == Some(&InSync::Yes) => InSync::Yes,
        peer => peer.cloned().unwrap_or(InSync::No),
    }
}

/// Whether the site with `token` was primary last, and has left its standby in sync. Any start of the other site would
/// have written that site's attributes under a later token of its own.
#[must_use]
pub fn is_return(token: u64, peer: &Versioned) -> bool {
    let holder = |token| Ballot::of(Token(token)).member();
    peer.mark == Some(InSync::Yes) && peer.token.map(holder) == Some(holder(token))
}

/// The action of a returning holder towards its standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Return {
    /// Store `no` for this site, so that the standby takes over.
    GiveWay,
    /// Leave the standby its `yes`, and make commits wait for it from the first one.
    Resume,
    /// Store `no` for the standby, as any other promotion does.
    Alone,
}

/// Decides what a returning holder does. Without a reboot, only an operator can have rolled the data back, so that data
/// is served.
#[must_use]
pub fn on_return(standby: Standing, has_rebooted: bool) -> Return {
    match standby {
        Standing::Ahead if has_rebooted => Return::GiveWay,
        Standing::Follows => Return::Resume,
        Standing::Ahead | Standing::Unknown => Return::Alone,
    }
}

#[cfg(test)]
mod tests {
    use InSync::{Diverged, Forced, No, Yes};

    use super::*;

    const MARKS: [Option<&InSync>; 5] = [None, Some(&Yes), Some(&No), Some(&Forced), Some(&Diverged)];

    #[test]
    fn only_a_site_in_sync_or_forced_is_promoted_after_the_first_grant() {
        assert_eq!(MARKS.map(|own| claimed(own, false)), [None, Some(Yes), None, Some(Forced), None]);
        assert_eq!(claimed(None, true), Some(Yes));
    }

    #[test]
    fn data_is_dispensable_only_beside_a_site_that_has_every_commit() {
        let beside_yes = |is_strict| MARKS.map(|own| dispensable(own, Some(&Yes), is_strict));
        assert_eq!(beside_yes(false), [Some(No), None, Some(No), None, Some(Diverged)]);
        assert_eq!(beside_yes(true), [Some(No), Some(No), Some(No), None, Some(Diverged)]);
        assert_eq!(
            MARKS.map(|peer| dispensable(Some(&No), peer, true).is_some()),
            [false, true, false, false, false]
        );
    }

    #[test]
    fn only_the_site_that_has_stored_the_standbys_yes_returns() {
        let returns =
            |mark, token| is_return(0x301, &Versioned { mark: Some(mark), token, ..Versioned::default() });
        assert!(returns(Yes, Some(0x101)));
        assert_eq!([returns(Yes, Some(0x202)), returns(Yes, None), returns(No, Some(0x101))], [false; 3]);
        assert_eq!([true, false].map(|it| on_return(Standing::Ahead, it)), [Return::GiveWay, Return::Alone]);
    }

    #[test]
    fn a_yes_is_given_back_only_while_the_marks_are_as_the_claim_left_them() {
        assert_eq!(MARKS.map(|peer| given_back(Some(&Yes), peer)), [No, Yes, Yes, Forced, Yes]);
        assert_eq!(given_back(Some(&No), Some(&No)), No);
    }
}
