//! Tests of the Java client's setting names and the warnings that they cause.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod log;

use headwater_producer::{
    Acks, BatchError, CallError, ErrorCode, Offset, ProduceError, ProducerConfig, RecordMetadata,
    Refusal, Str,
};
use log::Log;

/// An application can name the types inside `ProduceError` and `RecordMetadata` without depending on another crate.
#[test]
fn a_program_needs_this_crate_alone() {
    fn is_gone(error: &ProduceError) -> bool {
        error.error_code() == Some(ErrorCode::UnknownTopicOrPartition)
    }
    fn cause(error: ProduceError) -> Option<Result<CallError, BatchError>> {
        match error {
            ProduceError::Call { cause, .. } => Some(Ok(cause)),
            ProduceError::Batch { cause, .. } => Some(Err(cause)),
            _ => None,
        }
    }
    fn parts(metadata: RecordMetadata) -> (Str, Option<Offset>) {
        (metadata.topic, metadata.offset)
    }
    let metadata =
        RecordMetadata { topic: "t".into(), partition: 0, offset: None, timestamp_ms: 0 };
    assert_eq!(parts(metadata), (Str::from("t"), None));
    assert_eq!(cause(ProduceError::Closed), None);
    let refusal: Option<Refusal> = None;
    assert!(!is_gone(&refusal.map_or(ProduceError::Closed, ProduceError::Refused)));
}

#[test]
fn weaker_acks_disable_idempotence() {
    let config = ProducerConfig::new("h:1").acks(Acks::Leader);
    assert!(!config.idempotence && config.check().is_ok());
}

#[test]
fn a_setting_without_effect_is_named_in_the_log() {
    let log = Log::default();
    let writer = log.clone();
    let subscriber =
        tracing_subscriber::fmt().with_ansi(false).with_writer(move || writer.clone()).finish();
    let told = |name: &str, value: &str| {
        log.0.lock().unwrap().clear();
        ProducerConfig::new("h:1").set(name, value).unwrap();
        String::from_utf8(log.0.lock().unwrap().clone()).unwrap()
    };
    tracing::subscriber::with_default(subscriber, || {
        for (name, value) in [
            ("compression.lz4.level", "9"),
            ("metadata.recovery.strategy", "none"),
            ("send.buffer.bytes", "131072"),
        ] {
            let line = told(name, value);
            assert!(line.contains("WARN") && line.contains(name), "{line}");
        }
        // These settings cause no warning: the first is supported, the second asks for what this client always does,
        // and the third applies only to Java.
        for (name, value) in [
            ("connections.max.idle.ms", "1000"),
            ("metadata.recovery.strategy", "rebootstrap"),
            ("key.serializer", "a.B"),
        ] {
            assert_eq!(told(name, value), "");
        }
    });
}
