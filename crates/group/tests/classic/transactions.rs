//! Tests of offsets that are committed in a transaction.

use super::offsets::{committing, fetching};
use crate::harness::Cluster;
use headwater_group::{Api, Caller, Groups, Loader, Request, Response, Shard};
use headwater_types::{EndOffset, ErrorCode, Now, ProducerId, Ticket, Uuid, WorkerId};

const TICKET: Ticket = Ticket { worker: WorkerId(0), place: 0, generation: 0 };

fn request(api: Api) -> Request {
    let host = [127, 0, 0, 1].into();
    let caller = Caller { client_id: "c".into(), host, api_version: 3, fresh_id: Uuid([1; 16]) };
    Request { caller, api }
}

/// Fetches the committed offset of group `g` with `require_stable`, and returns it with the error code.
fn fetch(shard: &mut Shard) -> (i64, i16) {
    let Api::OffsetFetch(mut fetch) = fetching("g") else { panic!("another API") };
    fetch.require_stable = true;
    let fetch = request(Api::OffsetFetch(fetch));
    let output = shard.handle(Now::default(), &Cluster::default(), TICKET, fetch);
    let Response::OffsetFetch(response) = &output.replies[0].1 else { panic!("another API") };
    let partition = &response.groups[0].topics[0].partitions[0];
    (partition.committed_offset, partition.error_code)
}

#[test]
fn an_offset_is_unstable_until_its_transaction_commits() {
    let (now, cluster, producer) = (Now::default(), Cluster::default(), ProducerId(1));
    // With this high watermark, every append is committed immediately.
    let mut shard = Loader::new(Groups::new()).finish(now, &cluster, EndOffset(i64::MAX));
    let commit = request(committing("g", "", -1, 5));
    let output = shard.handle_in_transaction(now, &cluster, TICKET, commit, producer);
    assert_eq!(output.records.len(), 1);
    shard.appended(EndOffset(1));
    assert_eq!(fetch(&mut shard), (-1, ErrorCode::UnstableOffsetCommit.code()));
    shard.transaction_ended(producer, true, EndOffset(2));
    assert_eq!(fetch(&mut shard), (5, 0));
}
