//! Feeds arbitrary bytes to the topics and changelogs of a topology. The fuzz target shares it.

use super::random::Case;
use headwater_streams::{DriverError, Failure, Header, Record, TestDriver};

/// A number for the topic, the key, the value, and the timestamp.
pub type Garbage = (u8, Option<Vec<u8>>, Option<Vec<u8>>, i64);

/// Any error is fine, except for a panic.
pub fn feed(seed: u64, garbage: &[Garbage]) {
    let case = Case::new(seed);
    let topology = case.topology();
    let (plan, mut driver) = (topology.plan().unwrap(), TestDriver::new(&topology).unwrap());
    let check = |outcome| {
        if let Err(DriverError::Task(error)) = outcome {
            assert_ne!(error.kind(), Failure::Panic, "{error}");
        }
    };
    for ((topic, key, value, timestamp), inputs) in garbage.iter().zip(case.inputs.chunks(5)) {
        let record = Record::new(key, value, *timestamp)
            .with_headers([Header::new("v", [3]), Header::null("n")]);
        check(
            driver.send_record(&plan.topics[usize::from(*topic) % plan.topics.len()].name, &record),
        );
        check(driver.restart());
        inputs.iter().for_each(|(topic, record)| check(driver.send_record(topic, record)));
    }
}
