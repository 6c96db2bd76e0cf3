//! Brokers with TLS, SASL, ACLs and quotas, over real sockets.

#![allow(clippy::expect_used, clippy::indexing_slicing, reason = "helpers of tests")]

mod logins;
