//! Tests of the codec. `memory.rs` is a program of its own, because it counts allocations.

mod batches;
mod golden_batches;
mod golden_frames;
mod golden_messages;
