//! The tokio shell: a task that executes the actions of the [`core`](crate::core), and the handle that applications
//! hold.

mod ack;
mod added;
mod blocking;
mod checkpoint;
mod config;
mod consumer;
mod engine;
mod handle;
mod listener;
mod meter;
mod pacer;
mod polling;
mod properties;
mod rebalance;
mod share;
mod shutdown;
mod stalls;
mod stream;
mod trace;
mod typed;
mod until_end;
mod warnings;
mod worker;

pub use ack::{Ack, Committing};
pub use blocking::BlockingConsumer;
pub use checkpoint::{Checkpoint, Divergence, Fingerprint, TopicIdentity, Verdict};
pub use config::ConsumerConfig;
pub use consumer::Consumer;
pub use handle::ConsumerHandle;
pub use listener::RebalanceListener;
pub use meter::Meter;
pub use polling::Event;
pub use share::{JobError, ShareCommit, ShareConfig, ShareConsumer, ShareMeter, TypedShareRecord};
pub use stream::{AckedRecords, Records};
pub use typed::{TypedConsumer, TypedError, TypedRecord};
pub use until_end::UntilEnd;
pub use worker::WorkOptions;
