//! Tests the producer's core against minimal fake brokers, with a simulated clock. `rules` has a scripted test for each
//! behaviour, and `histories` runs random sequences of operations with faults at every step.

mod brokers;
mod histories;
mod rules;
