//! Tests the producer with random interleavings of sends, requests, responses, disconnects, leader changes and errors.
//! After all faults are cleared, each record must have exactly one outcome, acknowledged records must be at their
//! reported offsets, and no record may be duplicated or reordered.

use super::brokers::{Harness, config};
use crate::core::ProducerConfig;
use headwater_types::ErrorCode;
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::time::Duration;

#[derive(Clone, Debug)]
enum Step {
    Push { partition: i32, width: usize },
    Read(i32),
    DeliverResponse(i32),
    Disconnect(i32),
    Wait(u64),
    Lead { partition: usize, broker: i32 },
    Fail(ErrorCode),
    AutoRespond(bool),
}

const PARTITIONS: i32 = 3;

fn step() -> impl Strategy<Value = Step> {
    let errors = [
        ErrorCode::NotEnoughReplicas,
        ErrorCode::RequestTimedOut,
        ErrorCode::KafkaStorageError,
        ErrorCode::InvalidTimestamp,
    ];
    prop_oneof![
        12 => (0..PARTITIONS, 1..200_usize).prop_map(|(partition, width)| Step::Push { partition, width }),
        8 => (1..=3).prop_map(Step::Read),
        8 => (1..=3).prop_map(Step::DeliverResponse),
        2 => (1..=3).prop_map(Step::Disconnect),
        4 => prop_oneof![0..10_u64, 50..500_u64, 10_000..40_000_u64].prop_map(Step::Wait),
        1 => (0..PARTITIONS, 1..=3).prop_map(|(partition, broker)| Step::Lead {
            partition: usize::try_from(partition).unwrap(),
            broker
        }),
        2 => proptest::sample::select(errors.to_vec()).prop_map(Step::Fail),
        1 => any::<bool>().prop_map(Step::AutoRespond),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 500, ..Default::default() })]

    #[test]
    fn no_record_is_lost_duplicated_or_reordered(
        steps in proptest::collection::vec(step(), 1..150),
        linger in 0..20_u64,
        batch_bytes in 100..1_000_usize,
        batch_bytes_max in 300..2_000_usize,
    ) {
        let settings = ProducerConfig {
            linger: Duration::from_millis(linger),
            batch_bytes,
            ..config()
        };
        let mut harness = Harness::new(settings, 3);
        harness.brokers.batch_bytes_max = batch_bytes_max;
        let mut pushed = Vec::new();
        for step in steps {
            match step {
                Step::Push { partition, width } => {
                    let number = u64::try_from(pushed.len()).unwrap();
                    let name = harness.push_padded(partition, number, width).unwrap();
                    pushed.push((usize::try_from(partition).unwrap(), name));
                }
                Step::Read(broker) => { harness.read(broker); }
                Step::DeliverResponse(broker) => { harness.deliver_response(broker); }
                Step::Disconnect(broker) => harness.disconnect(broker),
                Step::Wait(ms) => harness.wait(ms),
                Step::Lead { partition, broker } => harness.brokers.leaders[partition] = broker,
                Step::Fail(error) => harness.brokers.errors.push_back(error),
                Step::AutoRespond(obliging) => harness.auto_respond = obliging,
            }
        }
        harness.heal();
        prop_assert_eq!(harness.outcomes.len(), pushed.len(), "each record is told its outcome");
        for (number, (partition, name)) in pushed.iter().enumerate() {
            if harness.outcomes[name].is_ok() {
                let records = &harness.brokers.logs[*partition].records;
                // The broker acknowledges a duplicate batch without an offset if it no longer caches the original.
                let found = match harness.offset(*name) {
                    Some(offset) => records.get(offset).copied(),
                    None => records.iter().copied().find(|&record| record == number as u64),
                };
                prop_assert_eq!(found, Some(number as u64));
            }
        }
        for log in &harness.brokers.logs {
            let once: BTreeSet<u64> = log.records.iter().copied().collect();
            prop_assert_eq!(once.len(), log.records.len(), "{:?}", log.records);
            prop_assert!(log.records.is_sorted(), "{:?}", log.records);
        }
        prop_assert_eq!(harness.producer.used_bytes(), 0);
    }
}
