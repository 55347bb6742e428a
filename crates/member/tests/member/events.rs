//! Events and notifications of real members.
