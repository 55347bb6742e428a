//! The events of this member.

/// The events of this member.
#[derive(Debug, Default)]
pub struct Events {}
