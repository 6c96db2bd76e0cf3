//! The parts that every program of Headwater needs from its process.

#![deny(clippy::exhaustive_enums, clippy::exhaustive_structs)]
