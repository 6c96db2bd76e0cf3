//! Topologies without a broker: against Kafka Streams, across restarts, and with bad input.

mod bad_input;
mod foreign;
mod garbage;
mod judge;
mod random;
mod tasks;
