//! The futures of release 0.1.3, commit b67b13b5. The module `services` checks the lists in this directory.

mod futures;
