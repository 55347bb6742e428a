//! `sitegate dashboard` against real daemons.
