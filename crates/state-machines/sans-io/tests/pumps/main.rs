//! The cost of the pumps with thousands of tickets, counted in allocations and records.

mod deadlines;
mod renewal;
