//! The statements and types of streaming SQL, and their parser.
