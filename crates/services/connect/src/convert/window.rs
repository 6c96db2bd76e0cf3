//! Recognizes the keys of windowed tables. SQL and Kafka Streams append the window to the key's own bytes.

use super::{ConvertError, Converter};
use bytes::Bytes;

/// The start of a window, or the end and the start of a session.
const WINDOW_BYTES: [usize; 2] = [8, 16];

impl Converter {
    /// Explains the `error` for a key, if the key is readable without a window at its end.
    pub(crate) async fn explain_key(
        &mut self,
        topic: &str,
        key: Option<&Bytes>,
        error: ConvertError,
    ) -> ConvertError {
        let Some(key) = key.filter(|_| !error.is_transient()) else { return error };
        for length in WINDOW_BYTES {
            // A time in milliseconds begins with a zero byte.
            let end = key.len().checked_sub(length).filter(|end| key.get(*end) == Some(&0));
            if let Some(end @ 1..) = end
                && self.decode(topic, Some(&key.slice(..end))).await.is_ok()
            {
                return ConvertError::record(format_args!(
                    "{length} bytes follow the key, as the window does in a windowed table, and \
                     without them all windows of a key would be one row: select AS_VALUE(key) and \
                     WINDOWSTART into the value, make them the sink's key (pk.mode=record_value for \
                     JDBC), and set key.converter=ByteArrayConverter"
                ));
            }
        }
        error
    }
}
