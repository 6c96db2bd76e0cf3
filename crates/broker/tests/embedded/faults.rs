//! Tests of lost responses, moved leaders and expelled members.

use headwater_broker::testing::{Api, TestBroker, TestCluster, TestSecurity};
use headwater_consumer::Consumer;
use headwater_producer::{Producer, ProducerConfig, Record};

#[tokio::test]
async fn a_lost_response_duplicates_a_record_only_without_idempotence() {
    let mut cluster = TestCluster::start(2);
    for (topic, idempotence, offset) in [("once", "true", 0), ("thrice", "false", 2)] {
        cluster.broker(1).create_topic(topic, 1);
        let bootstrap = cluster.bootstrap();
        let settings = [("bootstrap.servers", &*bootstrap), ("enable.idempotence", idempotence)];
        let producer = Producer::from_properties(settings).unwrap();
        let send = async || {
            let delivery = producer.send(Record::to(topic).value("a")).await.unwrap();
            delivery.await.unwrap().offset.unwrap().0
        };
        let next = send().await + 1;
        cluster.broker(cluster.leader(topic, 0).unwrap()).lose_response(Api::Produce, 2);
        assert_eq!(send().await, next + offset);
    }
}

#[tokio::test]
async fn a_leader_moves_back_and_forth_with_its_records() {
    for replicas in ["1", "2"] {
        let mut cluster = TestCluster::start_with(2, [("default.replication.factor", replicas)]);
        cluster.broker(1).create_topic("t", 1);
        let producer = Producer::new(ProducerConfig::new(cluster.bootstrap())).unwrap();
        for offset in 0..3 {
            let delivery = producer.send(Record::to("t").value("a")).await.unwrap();
            assert_eq!(delivery.await.unwrap().offset.unwrap().0, offset);
            let (old, new) = (cluster.leader("t", 0), Some(cluster.move_leader("t", 0)));
            assert!(old != new && cluster.leader("t", 0) == new);
        }
    }
}

#[tokio::test]
async fn an_expelled_member_of_a_secured_broker_reads_its_records_again() {
    let security = TestSecurity::new().tls().user("alice", "secret");
    let broker = TestBroker::start_fast_with(security.settings());
    let properties = |own: &[(&str, &str)]| {
        let own = [own, &[("bootstrap.servers", broker.bootstrap())]].concat();
        let own = own.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
        Vec::from_iter(own.chain(security.client_properties("alice")))
    };
    let producer = Producer::from_properties(properties(&[])).unwrap();
    producer.send(Record::to("t").value("a")).await.unwrap().await.unwrap();
    for protocol in ["classic", "consumer"] {
        let settings = [
            ("group.id", protocol),
            ("group.protocol", protocol),
            ("auto.offset.reset", "earliest"),
            ("enable.auto.commit", "false"),
        ];
        let mut consumer = Consumer::from_properties(properties(&settings)).unwrap();
        consumer.subscribe(["t"]).unwrap();
        assert_eq!(consumer.poll_one().await.unwrap().offset(), 0);
        broker.expel_member(protocol);
        consumer.commit().await.unwrap_err();
        assert_eq!(consumer.poll_one().await.unwrap().offset(), 0);
    }
}
