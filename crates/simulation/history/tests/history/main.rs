//! Tests of the checker on histories that are written out.

mod anomalies;
mod share;
mod text;
