//! The planner against a cluster that carries its moves out.

mod growth;
mod manual;
mod random;
mod traps;
mod world;
