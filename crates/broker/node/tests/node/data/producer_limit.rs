//! Tests `max.producer.ids`.

use super::transactions::{OK, end, stable, write};
use super::{batch, create, outcomes, produce_request};
use crate::support::{Broker, Options, produce_as};
use headwater_node::{NodeEvent, ProducerIdExcess};
use headwater_protocol::messages::find_coordinator::FindCoordinatorRequest;
use headwater_protocol::messages::init_producer_id::InitProducerIdRequest;
use headwater_types::{ErrorCode, ProducerId};

/// Lets time pass. Returns the number of producer ids, and of evictions so far.
fn after(broker: &mut Broker, ms: u64) -> (u64, u64) {
    broker.advance_time(ms);
    broker.tick();
    (broker.node.producer_id_count(), broker.node.evicted_producer_ids())
}

fn last_excess(broker: &Broker) -> Option<ProducerIdExcess> {
    broker.node.take_events().into_iter().rev().find_map(|event| match event {
        NodeEvent::ProducerIdExcess(excess) => Some(excess),
        _ => None,
    })
}

#[test]
fn the_oldest_idle_producers_of_the_largest_replica_are_evicted() {
    let settings = vec![("max.producer.ids", "20"), ("transaction.state.log.num.partitions", "1")];
    let mut broker = Broker::start_with(Options { settings, ..Options::default() });
    create(&mut broker, "t", 2, &[]);
    let id = super::transactions::ID;
    broker
        .request(3, &FindCoordinatorRequest { key: id.into(), key_type: 1, ..Default::default() });
    let init = InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: 900_000,
        ..Default::default()
    };
    let given = broker.request(5, &init);
    let open = (given.producer_id, given.producer_epoch);
    assert_eq!(write(&mut broker, 12, open, 0, 0), OK);
    produce_as(&mut broker, "t", 1, 1, ProducerId(99));
    for id in 100..118 {
        produce_as(&mut broker, "t", 0, 1, ProducerId(id));
    }
    assert_eq!(after(&mut broker, 10_000), (20, 0));
    assert_eq!(last_excess(&broker), None);
    // The newest producer has old timestamps.
    broker.now.wall_ms -= 3_600_000;
    produce_as(&mut broker, "t", 0, 1, ProducerId(50));
    broker.now.wall_ms += 3_600_000;
    assert_eq!(after(&mut broker, 10_000), (21, 0), "they may still retry");
    assert_eq!(after(&mut broker, 300_000), (18, 3));
    let excess = last_excess(&broker).expect("it is logged");
    assert_eq!((excess.count, excess.evicted, &*excess.topic), (21, 3, "t"));
    // Only an evicted producer's retry is stored again.
    for (partition, id, offset) in [(1, 99, 0), (0, 50, 19), (0, 103, 4), (0, 102, 20)] {
        let retry = vec![(partition, batch(&broker, &["a"], Some((id, 0, 0))))];
        assert_eq!(
            outcomes(&broker.request(9, &produce_request(-1, retry))),
            [(partition, OK, offset)]
        );
    }
    assert_eq!(write(&mut broker, 12, open, 0, 1), OK);
    assert_eq!(end(&mut broker, 5, open, false).0, OK);
    assert_eq!(stable(&mut broker, 0), (23, 23, vec![0]));
}

#[test]
fn under_a_memory_limit_a_crowded_replica_rejects_new_producers() {
    let settings = vec![("max.producer.ids", "20"), ("memory.limit.bytes", "268435456")];
    let mut broker = Broker::start_with(Options { settings, ..Options::default() });
    create(&mut broker, "t", 2, &[]);
    let send = |broker: &mut Broker, partition, producer| {
        let request = produce_request(-1, vec![(partition, batch(broker, &["a"], producer))]);
        outcomes(&broker.request(9, &request))[0].1
    };
    for id in 100..160 {
        assert_eq!(send(&mut broker, 0, Some((id, 0, 0))), OK);
    }
    for sequence in [0, 1] {
        assert_eq!(send(&mut broker, 0, Some((160, 0, sequence))), ErrorCode::PolicyViolation);
    }
    assert_eq!(broker.node.rejected_producer_ids(), 2);
    for (partition, producer) in
        [(0, Some((100, 0, 0))), (0, Some((100, 0, 1))), (0, None), (1, Some((160, 0, 0)))]
    {
        assert_eq!(send(&mut broker, partition, producer), OK, "{producer:?}");
    }
    assert_eq!(after(&mut broker, 310_000).0, 18);
    after(&mut broker, 10_000);
    assert_eq!(send(&mut broker, 0, Some((161, 0, 0))), OK);
}

#[test]
fn a_new_producer_retries_in_order_until_the_pool_has_room() {
    let settings = vec![("memory.limit.bytes", "67108864")];
    let mut broker = Broker::start_with(Options { settings, ..Options::default() });
    create(&mut broker, "t", 1, &[]);
    let send = |broker: &mut Broker, id, sequence| {
        let batch = batch(broker, &["a"], Some((id, 0, sequence)));
        outcomes(&broker.request(9, &produce_request(-1, vec![(0, batch)])))[0].1
    };
    let state = broker.node.memory().account(headwater_settings::Budget::Groups).charge(64 << 20);
    let refused = (0..1_000).find(|id| send(&mut broker, *id, 0) != OK).expect("a shortage");
    assert!(refused > 100, "the reserve holds {refused}");
    assert_eq!(send(&mut broker, refused, 0), ErrorCode::RequestTimedOut);
    drop(state);
    after(&mut broker, 1_000);
    let codes = [1, 0, 1].map(|sequence| send(&mut broker, refused, sequence));
    assert_eq!(codes, [ErrorCode::RequestTimedOut, OK, OK]);
}
