//! Runs the unit tests. A macro's own test program would load the toolchain's libraries, which a user other
//! than the builder may be unable to read.

#[path = "../src/commit.rs"]
mod commit;
