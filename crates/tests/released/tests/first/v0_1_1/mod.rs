//! The futures of release 0.1.1, commit 039070b3. The module `services` checks the lists in this directory.

mod futures;
