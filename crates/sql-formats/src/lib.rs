//! How streaming SQL reads and writes the rows of topics.
