//! `sitegate history`, `report` and `notify` against real daemons.
