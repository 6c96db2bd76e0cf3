//! Runs SQL statements with records in and out, without a server.
