//! Event time behind a repartition, on a simulated broker.

use crate::running::shop::{Customer, Instance, QUICK, show_logs};
use headwater_harness::wait::until;
use headwater_producer::{
    Header, ProducerConfig, Record, TransactionalConfig, TransactionalProducer,
};
use headwater_simulation::Cluster;
use headwater_streams::{StreamsConfig, Suppress, Topology, Tumbling};
use std::ops::Range;
use std::time::Duration;

fn simulate<F: Future<Output = ()> + 'static>(test: fn(Customer, StreamsConfig) -> F) {
    show_logs();
    let cluster = QUICK.iter().fold(Cluster::new(1), |it, (name, value)| it.set(name, value));
    let report = cluster.calm().without_comparison().run(move |scenario| {
        scenario.program("test", async move |bootstrap| {
            test(Customer::new(&bootstrap).await, StreamsConfig::new(bootstrap)).await;
            Ok(())
        });
    });
    report.assert_ok();
}

/// Each millisecond is a window without grace, so any disorder makes a record late.
fn start(config: StreamsConfig) -> Instance {
    let mut topology = Topology::new("shop");
    topology
        .stream::<String, String>("orders")
        .group_by("by-city", |_, _| "Bremen".to_owned())
        .windowed(Tumbling::of(Duration::from_millis(1)).grace(Duration::ZERO))
        .count("orders")
        .to("counts");
    Instance::start(topology, config)
}

/// Even times go to partition 0, and odd ones to partition 1.
async fn order(customer: &Customer, times: Range<i64>, bytes: usize) {
    let (value, headers) = ("x".repeat(bytes), [Header { key: b"trace", value: None }]);
    for time in times {
        let record = Record::to("orders").key("key").value(&value);
        let record = Record { partition: Some(time as i32 % 2), headers: &headers, ..record };
        drop(customer.producer.send(record.timestamp_ms(customer.time_ms + time)).await.unwrap());
    }
    customer.producer.flush().await;
}

/// The counts of results and of late records, when they add up to `total`.
async fn outcome(copy: &Instance, total: u64) -> (u64, u64) {
    let now = || (copy.handle.progress().records_out, copy.handle.progress().late);
    until(async || now().0 + now().1 >= total).await;
    now()
}

#[test]
fn a_backlog_larger_than_the_buffers_has_no_late_record() {
    simulate(|customer, config| async move {
        order(&customer, 0..1_000, 4_000).await;
        let copy = start(config.memory_bytes(8 << 20).threads(2));
        assert_eq!(outcome(&copy, 1_000).await, (1_000, 0));
        until(async || copy.handle.progress().lag == 0).await;
        let progress = copy.handle.progress();
        assert_eq!(
            (progress.records_in, progress.watermark),
            (1_000, Some(customer.time_ms + 999))
        );
        let result = customer.reader("counts").poll_one().await.unwrap();
        assert_eq!(Vec::from_iter(result.headers().map(|it| it.key)), [b"trace"]);
    });
}

#[test]
fn a_quiet_task_emits_its_final_results_when_all_input_has_passed_them() {
    simulate(|mut customer, config| async move {
        let shops = (0..20).map(|shop| (shop.to_string(), format!("shop {shop}")));
        customer.send("orders", shops.clone()).await;
        customer.time_ms += 1;
        order(&customer, 0..4, 1).await;
        let start = || {
            let mut topology = Topology::new("shop");
            topology
                .stream::<String, String>("orders")
                .group_by("by-shop", |_, shop| shop.clone())
                .windowed(Tumbling::of(Duration::from_millis(1)).grace(Duration::ZERO))
                .count("orders")
                .suppress("final", Suppress::until_input_passes())
                .to("counts");
            Instance::start(topology, config.clone())
        };
        let first = start();
        // The last window stays open.
        assert_eq!(outcome(&first, 23).await, (23, 0));
        first.close().await;
        // The windows stay closed after a restart.
        customer.time_ms -= 1;
        customer.send("orders", shops).await;
        assert_eq!(outcome(&start(), 20).await, (0, 20));
    });
}

#[test]
fn without_watermarks_a_backlog_has_late_records() {
    simulate(|customer, config| async move {
        order(&customer, 0..100, 1).await;
        assert!(outcome(&start(config.set("watermarks.enable", false)), 100).await.1 > 0);
    });
}

#[test]
fn an_idle_partition_holds_nothing_back_and_its_old_record_is_late() {
    simulate(|customer, config| async move {
        let copy = start(config.at_least_once());
        order(&customer, 10..11, 1).await;
        assert_eq!(outcome(&copy, 1).await, (1, 0));
        order(&customer, 1..2, 1).await;
        assert_eq!(outcome(&copy, 2).await, (1, 1));
    });
}

#[test]
fn a_stalled_partition_is_named_and_throttles_its_peer_over_a_restart() {
    simulate(|customer, config| async move {
        order(&customer, 0..10, 1).await;
        let settings = TransactionalConfig::new(ProducerConfig::new(""), "slow");
        let producer = TransactionalProducer::on(customer.client.clone(), settings).await;
        let mut open = producer.unwrap().begin_owned();
        let record = Record { partition: Some(1), ..Record::to("orders").key("key").value("x") };
        open.send(record).await.unwrap().await.unwrap();
        order(&customer, 10..600, 4_000).await;

        let config = config.memory_bytes(8 << 20);
        let first = start(config.clone());
        assert_eq!(outcome(&first, 10).await, (10, 0));
        until(async || first.handle.progress().waiting_for == ["orders-1"]).await;
        assert!(first.handle.progress().records_in < 150);
        first.close().await;

        open.abort().await.unwrap();
        assert_eq!(outcome(&start(config), 590).await, (590, 0));
    });
}

#[test]
fn a_stream_sees_each_version_of_a_table_behind_a_cache_and_a_repartition() {
    simulate(|mut customer, config| async move {
        customer.create("prices", 2).await;
        for price in ["1", "2", "3"] {
            for topic in ["prices", "orders"] {
                customer.time_ms += 1;
                customer.send(topic, [("tea".into(), price.into())]).await;
            }
        }
        let mut topology = Topology::new("shop");
        let prices = topology.table::<String, String>("prices", "prices");
        let prices = prices.updates().repartition("moved").to_table("copy");
        let orders = topology.stream::<String, String>("orders");
        orders.left_join_table("priced", &prices, |_, price| format!("{price:?}")).to("counts");
        let (_copy, mut reader) = (Instance::start(topology, config), customer.reader("counts"));
        for price in ["1", "2", "3"] {
            let result = reader.poll_one().await.unwrap().value_as::<String>().unwrap();
            assert_eq!(result, format!("{:?}", Some(price)));
        }
    });
}
