//! The arguments, records and runtime that the Rust programs share. `compare` runs them and measures their CPU time.

use std::error::Error;

/// The result of a workload.
pub type Outcome = Result<(), Box<dyn Error + Send + Sync>>;

/// The number of partitions of each topic.
pub const PARTITIONS: i32 = 4;

/// One run: `MODE SERVERS TOPIC RECORDS RECORD_BYTES CODEC LINGER_MS VALUES_FILE`.
pub struct Workload {
    /// `produce`, `consume`, `await` or `await-in-main`.
    pub mode: String,
    pub servers: String,
    pub topic: String,
    pub records: usize,
    record_bytes: usize,
    codec: String,
    linger_ms: String,
    values: Vec<u8>,
}

impl Workload {
    /// The value of each record.
    pub fn values(&self) -> impl Iterator<Item = &[u8]> {
        self.values.chunks_exact(self.record_bytes).cycle().take(self.records)
    }

    /// Whether the producer waits for each acknowledgement before it sends the next record.
    pub fn awaits_each(&self) -> bool {
        self.mode.starts_with("await")
    }

    /// The producer settings that have the same name in all clients.
    pub fn producer_settings(&self) -> [(&str, &str); 6] {
        [
            ("bootstrap.servers", &self.servers),
            ("acks", "all"),
            ("enable.idempotence", "true"),
            ("batch.size", "1000000"),
            ("compression.type", &self.codec),
            ("linger.ms", &self.linger_ms),
        ]
    }
}

/// Runs the workload on a multi-threaded runtime. Like a web service's handler it runs in a task, unless the mode is
/// `await-in-main`.
pub fn run<F: Future<Output = Outcome> + Send + 'static>(
    work: impl FnOnce(Workload) -> F,
) -> Outcome {
    let mut arguments = std::env::args().skip(1);
    let mut next = || arguments.next().ok_or("an argument is missing");
    let workload = Workload {
        mode: next()?,
        servers: next()?,
        topic: next()?,
        records: next()?.parse()?,
        record_bytes: next()?.parse()?,
        codec: next()?,
        linger_ms: next()?,
        values: std::fs::read(next()?)?,
    };
    let runtime = tokio::runtime::Runtime::new()?;
    match workload.mode.as_str() {
        "await-in-main" => runtime.block_on(work(workload)),
        _ => runtime.block_on(runtime.spawn(work(workload)))?,
    }
}
