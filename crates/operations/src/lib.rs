//! Work on a running cluster: plan, execute, report.

#![deny(clippy::exhaustive_enums, clippy::exhaustive_structs)]
