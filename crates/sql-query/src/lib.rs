//! The pull queries of streaming SQL, and the forms of its answers.
