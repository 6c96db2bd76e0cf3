//! Work on the folders of a stopped node: plan, execute, report.

#![deny(clippy::exhaustive_enums, clippy::exhaustive_structs)]
