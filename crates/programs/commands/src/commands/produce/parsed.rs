//! A record as the input has it.

use headwater_producer::{Header, Record};

/// Names with their values, in order; a name may come several times.
pub type Headers = Vec<(String, Option<Vec<u8>>)>;

/// A record of the input; what it leaves open, the command line says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parsed {
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Headers,
    pub partition: Option<i32>,
    pub timestamp_ms: Option<i64>,
    /// Bytes of input that it was.
    pub read_bytes: u64,
}

impl Parsed {
    /// Its headers as a producer takes them.
    pub fn borrowed_headers(&self) -> Vec<Header<'_>> {
        self.headers
            .iter()
            .map(|(name, value)| Header { key: name.as_bytes(), value: value.as_deref() })
            .collect()
    }

    /// As a producer takes it. `headers` holds those of the record.
    pub fn record<'a>(&'a self, topic: &'a str, headers: &'a [Header<'a>]) -> Record<'a> {
        Record {
            topic,
            partition: self.partition,
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers,
            timestamp_ms: self.timestamp_ms,
        }
    }
}
