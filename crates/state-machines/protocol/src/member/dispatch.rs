//! The member's event handlers, by subject. Each passes an event to the parts that it concerns.

mod fence;
mod frames;
mod manual;
mod membership;
mod rounds;
mod tickets;
