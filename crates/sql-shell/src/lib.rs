//! The shell of streaming SQL: a prompt, scripts and tables.
