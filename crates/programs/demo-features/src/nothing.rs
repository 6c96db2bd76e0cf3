//! Lets the demo, the tutorial and the tests share one build of each library. This crate has no code.
//!
//! Cargo compiles a library again, with all its dependents, if one of its features differs. The aliases in `.cargo/config.toml`
//! enable this crate's dependencies, so cargo gives each library the features that it has in `cargo test --workspace`. Cargo does
//! not compile those dependencies for the demo, because no program depends on this crate.
//! `cargo xtask test` selects this crate beside the one under test, for the same reason.
//!
//! `cargo xtask features` names the features that still differ.
