//! What the pumps cost with thousands of tickets, counted in allocations and records.

mod deadlines;
mod renewal;
