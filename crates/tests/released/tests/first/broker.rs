//! Programs of users of `headwater-broker`.

// It needs a broker: that it compiles is enough.
fn first_steps() {
    async fn demo() -> Result<(), Box<dyn std::error::Error>> {
        use headwater_broker::{Broker, BrokerOptions};

        let broker = Broker::start(BrokerOptions::ephemeral()?).await?;
        println!("bootstrap.servers={}", broker.bootstrap());
        // ... use any Kafka client ...
        broker.shutdown().await?;
        Ok(())
    }
}

#[test]
fn testing() {
    use headwater_broker::testing::{Api, DiskState, ErrorCode, TestBroker};
    use std::time::Duration;

    let mut broker = TestBroker::start();
    println!("bootstrap.servers={}", broker.bootstrap());
    // ... use any Kafka client ...

    broker.advance(Duration::from_secs(8 * 24 * 60 * 60)); // a week's retention is over
    broker.refuse(Api::Produce, ErrorCode::NotLeaderOrFollower, 3);
    broker.set_disk(DiskState::Full);
    broker.set_disk(DiskState::Working);
    broker.cut_connections();
    broker.kill();
    broker.restart();
}

#[test]
fn testing_2() {
    use headwater_broker::testing::TestBroker;

    let settings = [("num.partitions", "3"), ("auto.create.topics.enable", "false")];
    let broker = TestBroker::start_with(settings);
}
