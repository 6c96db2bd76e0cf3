//! Applications on real and on simulated brokers. `STREAMS_LOG=1` shows their logs.
mod bad_input;
mod copies;
mod examples;
mod losses;
mod mirrored;
mod rejected;
mod secure;
mod shop;
mod simulated;
mod state;
mod watermarks;
