//! Tests a share group on a tiered topic. Offsets 0 and 1 are only in remote storage, and offset 2 is on the local
//! disk.

use super::*;
use crate::data::tiering::fake::{Fake, Mode};
use crate::data::tiering::tiered_with;
use std::sync::Arc;

fn tiered() -> (Broker, Arc<Fake>, Member) {
    let (mut broker, fake, _) = tiered_with(&[ONE_STATE_PARTITION]);
    enable(&mut broker);
    let member = Member::new(&mut broker, "a");
    (broker, fake, member)
}

#[test]
fn a_fetch_waits_for_the_download_and_reads_both_tiers() {
    let (mut broker, fake, mut a) = tiered();
    fake.set(&mut broker, Mode::Pending);
    a.wait(&mut broker, 1);
    assert_eq!(stored_start(&mut broker), 0);
    fake.set(&mut broker, Mode::Ready);
    assert_eq!(a.response(&mut broker), Some(vec![(0, 2, 1)]));
    let response = broker.request_on(a.connection, V, &a.request(&[(1, 1, RELEASE)]));
    assert_eq!((acquired(&response), batches(&response)), (vec![(1, 1, 2)], vec![1]));
}

#[test]
fn an_outage_of_the_store_skips_no_record() {
    let (mut broker, fake, mut a) = tiered();
    fake.set(&mut broker, Mode::Failed);
    let response = a.fetch_with(&mut broker, |_| {});
    let errors: Vec<_> = parts(&response).map(|part| code(part.error_code)).collect();
    assert_eq!(errors, [ErrorCode::KafkaStorageError]);
    fake.set(&mut broker, Mode::Ready);
    assert_eq!(a.fetch(&mut broker, &[]), [(0, 2, 1)]);
}

#[test]
fn a_start_by_duration_is_found_in_the_store() {
    let (mut broker, fake, mut a) = tiered();
    configure(&mut broker, "share.auto.offset.reset", "by_duration:PT2S");
    // Advance until the record at offset 1 is 1,995 ms old. Offset 0 is 10 ms older, so it falls just outside the 2 s
    // duration.
    broker.advance_time(994);
    fake.set(&mut broker, Mode::Pending);
    a.wait(&mut broker, 1);
    assert_eq!(stored_start(&mut broker), -1);
    fake.set(&mut broker, Mode::Ready);
    assert_eq!(a.response(&mut broker), Some(vec![(1, 2, 1)]));
}
