//! Typed expressions and the functions of streaming SQL.
