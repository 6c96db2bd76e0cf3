//! The catalogue of streaming SQL, and the planner that makes topologies of statements.
