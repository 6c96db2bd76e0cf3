//! Tests TLS, SASL, ACLs and quotas against brokers on real sockets.

#![allow(clippy::expect_used, clippy::indexing_slicing, reason = "helpers of tests")]

mod admin_port;
mod first_users;
mod logins;
mod reload;
mod tls;
