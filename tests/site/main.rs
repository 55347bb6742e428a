//! `sitegated` with real fence daemons and hooks, as an ordinary user on loopback. `-- --skip slow::` leaves
//! out the tests that take more than two seconds.

mod fixture;
mod slow;
mod without_quorum;
