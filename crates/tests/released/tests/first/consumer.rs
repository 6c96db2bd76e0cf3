//! Programs of users of `headwater-consumer`.

#[test]
fn interceptor() {
    fn program() -> Result<(), impl std::fmt::Debug> {
        use headwater_consumer::{ConsumerConfig, ConsumerInterceptor, Record};

        struct WithoutTests;

        impl ConsumerInterceptor for WithoutTests {
            fn on_consume(&self, records: &mut Vec<Record>) {
                records.retain(|record| record.header("test").is_none());
            }
        }

        let config = ConsumerConfig::new("localhost:9092")?.interceptor(WithoutTests);
        Ok::<(), headwater_consumer::ConfigError>(())
    }
    program().unwrap();
}

// It needs a broker: that it compiles is enough.
fn first_steps() {
    async fn example() -> Result<(), Box<dyn std::error::Error>> {
        use headwater_consumer::{Consumer, ConsumerConfig, StartAt};

        let mut consumer = Consumer::new(ConsumerConfig::new("localhost:9092")?)?;
        consumer.assign([(("orders", 0), StartAt::Earliest)]);
        let batch = consumer.poll_batch().await?;
        println!("{} records of {}", batch.len(), batch.source());
        Ok(())
    }
}

#[test]
fn first_steps_2() {
    fn travels<T: Send + 'static>() {}
    travels::<headwater_consumer::Record>();
    travels::<headwater_consumer::Consumer>();
}

#[test]
fn first_steps_3() {
    use headwater_consumer::{ConsumerError, ErrorCode};

    fn is_forbidden(error: &ConsumerError) -> bool {
        match error {
            ConsumerError::Refused(refusal) => {
                refusal.error_code() == Some(ErrorCode::TopicAuthorizationFailed)
            }
            _ => false,
        }
    }
    assert!(!is_forbidden(&ConsumerError::Closed));
}

// It needs a broker: that it compiles is enough.
fn blocking() {
    fn program() -> Result<(), impl std::fmt::Debug> {
        use headwater_consumer::{BlockingConsumer, ConsumerConfig};
        use std::time::Duration;

        let config = ConsumerConfig::new("localhost:9092")?.group("billing");
        let mut consumer = BlockingConsumer::new(config)?;
        consumer.subscribe(["orders"])?;
        while let Some(batch) = consumer.poll_batch(Duration::from_secs(60))? {
            for record in batch {
                println!("{}: {:?}", record.offset(), record.value());
            }
        }
        consumer.close()?;
        Ok::<(), Box<dyn std::error::Error>>(())
    }
    program().unwrap();
}

#[test]
fn config() {
    fn program() -> Result<(), impl std::fmt::Debug> {
        use headwater_consumer::{ConsumerConfig, OffsetReset};

        let config = ConsumerConfig::new("localhost:9092")?
            .group("billing")
            .offset_reset(OffsetReset::Earliest);
        let same = ConsumerConfig::from_properties([
            ("bootstrap.servers", "localhost:9092"),
            ("group.id", "billing"),
            ("auto.offset.reset", "earliest"),
        ])?;
        assert_eq!(config.settings.group, same.settings.group);

        let slip = ConsumerConfig::from_properties([("gruop.id", "billing")]).unwrap_err();
        assert_eq!(slip.to_string(), "there is no setting gruop.id; did you mean group.id?");
        Ok::<(), headwater_consumer::ConfigError>(())
    }
    program().unwrap();
}

#[test]
fn config_2() {
    fn program() -> Result<(), impl std::fmt::Debug> {
        use headwater_consumer::ConsumerConfig;

        let text = "# Where we are\nbootstrap.servers = localhost:9092\ngroup.id = billing\n";
        let config: ConsumerConfig = text.parse()?;
        assert_eq!(config.settings.group.map(|group| group.id).as_deref(), Some("billing"));
        Ok::<(), headwater_consumer::ConfigError>(())
    }
    program().unwrap();
}

// It needs a broker: that it compiles is enough.
fn consumer() {
    async fn example() -> Result<(), Box<dyn std::error::Error>> {
        use headwater_consumer::{Consumer, ConsumerConfig};

        let config = ConsumerConfig::new("localhost:9092")?.group("billing");
        let mut consumer = Consumer::new(config)?;
        consumer.subscribe(["orders"])?;
        loop {
            for record in consumer.poll_batch().await? {
                println!("{}: {:?}", record.offset(), record.value());
            }
        }
    }
}

// It needs a broker: that it compiles is enough.
fn consumer_2() {
    async fn work(_: headwater_consumer::Record) {}
    async fn example(
        mut consumer: headwater_consumer::Consumer,
    ) -> Result<(), Box<dyn std::error::Error>> {
        use std::sync::Arc;
        use tokio::sync::Semaphore;

        // So many records at a time: the consumer would fetch more for as long as there is memory.
        let places = Arc::new(Semaphore::new(100));
        loop {
            let place = Arc::clone(&places).acquire_owned().await?;
            let record = consumer.poll_one().await?;
            let ack = consumer.ack_later(&record);
            tokio::spawn(async move {
                work(record).await;
                ack.done();
                drop(place);
            });
        }
    }
}

// It needs a broker: that it compiles is enough.
fn consumer_3() {
    fn example(consumer: &headwater_consumer::Consumer) {
        let meter = consumer.meter();
        // The body of an answer to Prometheus.
        let page = move || meter.metrics().to_string();
    }
}

// It needs a broker: that it compiles is enough.
fn handle() {
    async fn work(_: headwater_consumer::Record) {}
    async fn example(mut consumer: headwater_consumer::Consumer) {
        let handle = consumer.handle();
        tokio::spawn(async move {
            let mut every = tokio::time::interval(std::time::Duration::from_secs(1));
            loop {
                every.tick().await;
                // What is still worked on is not committed.
                if let Err(error) = handle.commit().await {
                    eprintln!("not committed: {error}");
                }
            }
        });
        while let Ok(record) = consumer.poll_one().await {
            work(record).await;
        }
    }
}

// It needs a broker: that it compiles is enough.
fn listener() {
    use headwater_consumer::{ConsumerHandle, RebalanceListener, StartAt, TopicPartition};
    struct Database;
    impl Database {
        fn offset_of(&self, _: &TopicPartition) -> Option<i64> {
            None
        }
        fn flush(&self) {}
    }

    struct Kept(Database);

    impl RebalanceListener for Kept {
        fn assigned(&mut self, consumer: &ConsumerHandle, partitions: &[TopicPartition]) {
            for partition in partitions {
                if let Some(next) = self.0.offset_of(partition) {
                    // An error says that the partition has gone again already.
                    let _ = consumer.seek(partition, StartAt::Offset(next));
                }
            }
        }

        fn revoked(&mut self, _consumer: &ConsumerHandle, _partitions: &[TopicPartition]) {
            self.0.flush();
        }
    }
}

// It needs a broker: that it compiles is enough.
fn stream() {
    use futures_util::TryStreamExt;
    use headwater_consumer::{Consumer, ConsumerError, Record};

    async fn work(_: Record) {}
    async fn eight_at_a_time(consumer: &mut Consumer) -> Result<(), ConsumerError> {
        let records = consumer.records().with_acks();
        records
            .try_for_each_concurrent(8, async |(record, ack)| {
                work(record).await;
                ack.done();
                Ok(())
            })
            .await
    }
}

#[test]
fn trace() {
    use tracing::Instrument;

    async fn work_on(_record: &headwater_consumer::Record) {}
    async fn process(record: headwater_consumer::Record) {
        work_on(&record).instrument(record.span()).await;
    }
}

// It needs a broker: that it compiles is enough.
fn typed() {
    async fn example() -> Result<(), Box<dyn std::error::Error>> {
        use headwater_consumer::{Consumer, ConsumerConfig, TypedConsumer, TypedError};

        let mut consumer = Consumer::new(ConsumerConfig::new("localhost:9092")?.group("billing"))?;
        consumer.subscribe(["payments"])?;
        let mut payments: TypedConsumer<String, i64> = consumer.typed();
        loop {
            match payments.poll_one().await {
                Ok(payment) => println!("{} pays {}", payment.key, payment.value),
                Err(TypedError::Unreadable(error)) => eprintln!("left out: {error}"),
                Err(TypedError::Consumer(error)) => return Err(error.into()),
            }
        }
    }
}
