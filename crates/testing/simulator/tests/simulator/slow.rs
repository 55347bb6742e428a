//! Sweeps of seeds and explorations of whole worlds. `-- --skip slow::` leaves them out.

mod crosscheck;
mod explore;
mod seeds;
