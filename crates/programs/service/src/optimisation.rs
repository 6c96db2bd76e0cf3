//! Tells whether the program was built with optimisation.

/// This crate's level stands for the whole program, so a production profile must not set it to 0.
pub fn is_optimised() -> bool {
    env!("BUILT_AT_LEVEL") != "0"
}

/// A server calls this once at startup.
pub fn warn_if_unoptimised() {
    if !is_optimised() {
        tracing::warn!(
            target: "headwater",
            "this build is not optimised; use `cargo build --release` for production and benchmarks"
        );
    }
}
