//! Tests the core against minimal fake brokers on virtual time: a script for each rule, and random histories with
//! faults at every step.

mod brokers;
mod histories;
mod rules;
