//! Tests logs and log directories, on in-memory disks and on real files.

#[cfg(test)]
mod append;
#[cfg(test)]
mod arrivals;
#[cfg(test)]
mod check;
#[cfg(test)]
mod claims;
#[cfg(test)]
mod common;
#[cfg(test)]
mod compaction;
#[cfg(test)]
mod compaction_memory;
#[cfg(test)]
mod compaction_model;
#[cfg(test)]
mod compaction_swap;
#[cfg(test)]
mod damage;
#[cfg(test)]
mod dump;
#[cfg(test)]
mod embedded;
#[cfg(test)]
mod epochs;
#[cfg(test)]
mod failures;
#[cfg(test)]
mod folder;
#[cfg(test)]
mod follow;
#[cfg(test)]
mod idempotence;
#[cfg(test)]
mod journal;
#[cfg(test)]
mod kafka;
#[cfg(test)]
mod leftovers;
#[cfg(test)]
mod lookups;
#[cfg(test)]
mod lost_files;
#[cfg(test)]
mod many_aborts;
#[cfg(test)]
mod model;
#[cfg(test)]
mod outage;
#[cfg(test)]
mod producers;
#[cfg(test)]
mod recovery;
#[cfg(test)]
mod retention;
#[cfg(test)]
mod scrub;
#[cfg(test)]
mod served;
#[cfg(test)]
mod tiering;
#[cfg(test)]
mod transactions;
#[cfg(test)]
mod waiting;
