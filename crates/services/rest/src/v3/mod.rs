//! Version 3 of the API. In a path, `-` stands for all topics, partitions or brokers.

pub(crate) mod acls;
pub(crate) mod brokers;
pub(crate) mod configs;
mod cursor;
pub(crate) mod groups;
mod mixed;
pub(crate) mod produce;
mod resource;
pub(crate) mod stream;
mod time;
pub(crate) mod topics;

const ALL: &str = "-";

/// Whether a path belongs to this version.
pub(crate) fn has(path: &str) -> bool {
    path.starts_with("/v3/")
}

/// Whether a `POST` to this path produces records.
pub(crate) fn has_records(path: &str) -> bool {
    let mut after_cluster = path.split('/').skip(4);
    has(path) && after_cluster.next() == Some("topics") && after_cluster.nth(1) == Some("records")
}
