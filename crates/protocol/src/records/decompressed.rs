//! Counts the bytes that each thread decompresses. A small batch can expand enormously, so a caller that handles many
//! batches at once uses this count to bound its work.

use std::cell::Cell;

thread_local! {
    static BYTES: Cell<u64> = const { Cell::new(0) };
}

/// The total record bytes that this thread has decompressed, including rejected batches. Subtract two readings to
/// measure the work between them.
pub fn decompressed_bytes() -> u64 {
    BYTES.get()
}

pub(super) fn count_decompressed(bytes: usize) {
    BYTES.set(BYTES.get().wrapping_add(bytes as u64));
}
