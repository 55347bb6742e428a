//! The program `sitegate`, as its users run it. `-- --skip slow::` leaves out the tests that take more than
//! two seconds.

mod arbitrator;
mod boothd;
mod check;
mod pki;
mod run;
mod setup;
mod slow;
mod usage;
mod verify;
