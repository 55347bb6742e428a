//! The state of the judge in a world of the deadman.

use std::collections::BTreeMap;

use sitegate_types::{Name, Token};

/// The judge's memory. It is part of the explored state, so states that differ in it are distinct.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Judge {
    pub(super) ledgers: BTreeMap<Name, Ledger>,
    /// The newest token under which something began to run.
    pub(super) newest: Option<Token>,
}

/// The judge's memory of one resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Ledger {
    /// The last accepted arming or extension: its token, and the tick of its deadline.
    pub(super) accepted: Option<(Token, u16)>,
    /// The token that is being fenced, from the notice of the fence until that of the receipt.
    pub(super) fencing: Option<Token>,
    /// The token that must be fenced, and the tick by which its receipt must be on its way to the disk.
    pub(super) owed: Option<(Token, u16)>,
}
