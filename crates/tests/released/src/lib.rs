//! What the world relies on: programs, settings and routes of each released version. They stand in `tests`, a
//! folder a release, and never change: when one of them no longer compiles or passes, the product is at
//! fault. `bins/cli` and `bins/broker` keep the lists of their options.
//!
//! # Internals
//!
//! The tests use only what is public.
