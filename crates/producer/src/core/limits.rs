//! The fixed limits of the producer's core, which no setting can change.

/// Bytes that a record may take in a batch besides its key, value and headers: its length (5),
/// attributes (1), timestamp (10) and offset (5). Java's client counts the same.
pub(super) const RECORD_FRAME_BYTES_MAX: usize = 21;

/// The initial buffer capacity of a partition's first batch.
pub(super) const FIRST_BATCH_BYTES: usize = 1_024;

/// The limit on in-flight requests per connection with idempotence. Brokers detect duplicates only among this many of a
/// producer's latest batches.
pub(super) const IDEMPOTENT_IN_FLIGHT_MAX: usize = 5;

/// A generous estimate of a request's overhead in bytes: header, topic names and lengths.
pub(super) const REQUEST_FRAME_BYTES: usize = 512;
