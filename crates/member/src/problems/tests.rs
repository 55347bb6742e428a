//! Assessments of a formation in memory.
