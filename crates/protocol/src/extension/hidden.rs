//! The tagged fields by which Metadata lists the topics that the caller may not describe, each under its
//! [alias](headwater_types::hidden). The caller needs DESCRIBE on the cluster.

use super::monitoring::{add_numbers, find_numbers};
use crate::wire::TaggedFields;

/// An empty field in a request for all topics. In a hidden topic of the response, its `min.insync.replicas`.
const HIDDEN_TAG: u32 = 10_800;

/// The first version of Metadata that can carry the fields.
pub const FROM_VERSION: i16 = 9;

/// Asks for the hidden topics.
pub fn request(fields: &mut TaggedFields) {
    add_numbers(fields, HIDDEN_TAG, &[]);
}

/// Whether a request asks for them.
pub fn is_requested(fields: &TaggedFields) -> bool {
    fields.get(HIDDEN_TAG).is_some()
}

/// Adds `min.insync.replicas` to the fields of a hidden topic, whose configs the caller cannot ask for.
pub fn add_min_in_sync(fields: &mut TaggedFields, count: i64) {
    add_numbers(fields, HIDDEN_TAG, &[count]);
}

/// Reads it from the fields of a topic. `None` means that the topic is not hidden.
pub fn find_min_in_sync(fields: &TaggedFields) -> Option<usize> {
    find_numbers(fields, HIDDEN_TAG).and_then(|[count]| count.try_into().ok())
}
