//! Programs of users of `headwater-producer`.

#[test]
fn config() {
    fn program() -> Result<(), impl std::fmt::Debug> {
        use headwater_producer::{Codec, ProducerConfig};
        use std::time::Duration;

        let config = ProducerConfig::new("localhost:9092")
            .client_id("web-shop")
            .linger(Duration::from_millis(20))
            .compression(Codec::Lz4);
        config.check()?;

        // Every setting is a field, too.
        let patient = ProducerConfig { retries: 3, ..config };
        assert_eq!((patient.retries, &*patient.client_id), (3, "web-shop"));
        Ok::<(), headwater_producer::ConfigError>(())
    }
    program().unwrap();
}

#[test]
fn interceptor() {
    use headwater_producer::{Draft, ProducerConfig, ProducerInterceptor};
    use std::sync::Arc;

    struct NameTheHost(String);

    impl ProducerInterceptor for NameTheHost {
        fn on_send(&self, record: &mut Draft<'_>) {
            record.add_header("host", self.0.clone());
        }
    }

    let mut config = ProducerConfig::new("localhost:9092");
    config.interceptors.push(Arc::new(NameTheHost("web-1".to_owned())));
}

#[test]
fn interceptor_2() {
    use headwater_producer::{ProducerConfig, TraceContext, TraceHeader};
    use std::sync::Arc;

    // From whatever traces the program, e.g. OpenTelemetry's current span.
    fn current() -> Option<TraceContext> {
        Some(TraceContext { trace_id: [1; 16], parent_id: [2; 8], flags: 1 })
    }

    let mut config = ProducerConfig::new("localhost:9092");
    config.interceptors.push(Arc::new(TraceHeader(current)));
}

#[test]
fn properties() {
    fn program() -> Result<(), impl std::fmt::Debug> {
        use headwater_producer::ProducerConfig;

        let config: ProducerConfig = "linger.ms = 20\ncompression.type = lz4\n".parse()?;
        assert_eq!(config.linger.as_millis(), 20);
        Ok::<(), headwater_producer::ConfigError>(())
    }
    program().unwrap();
}

#[test]
fn properties_2() {
    fn program() -> Result<(), impl std::fmt::Debug> {
        use headwater_producer::ProducerConfig;

        let file = [("bootstrap.servers", "localhost:9092"), ("linger.ms", "20")];
        let config = ProducerConfig::from_properties(file)?;
        assert_eq!(config.linger.as_millis(), 20);

        let typo = ProducerConfig::from_properties([("linger.sm", "20")]);
        assert_eq!(
            typo.unwrap_err().to_string(),
            "there is no setting linger.sm; did you mean linger.ms?"
        );
        Ok::<(), headwater_producer::ConfigError>(())
    }
    program().unwrap();
}

#[test]
fn record() {
    use headwater_producer::Record;

    let order = String::from(r#"{"id": 42}"#);
    let record = Record::to("orders").key("customer-7").value(&order);
    assert_eq!(record.key, Some(&b"customer-7"[..]));
}

// It needs a broker: that it compiles is enough.
fn first_steps() {
    async fn example() -> Result<(), Box<dyn std::error::Error>> {
        use headwater_producer::{Producer, ProducerConfig, Record};
        use std::time::Duration;

        let producer = Producer::new(ProducerConfig::new("localhost:9092"))?;

        // The first await waits for room, the second for the broker.
        let place = producer.send(Record::to("orders").key("42").value("an order")).await?.await?;
        println!("{}-{} at {:?}", place.topic, place.partition, place.offset);

        // Many at once: nothing is lost when a `Delivery` is dropped.
        for order in 0..1_000_000 {
            drop(producer.send(Record::to("orders").value(&order.to_string())).await?);
        }
        producer.close(Duration::from_secs(30)).await?;
        Ok(())
    }
}

#[test]
fn first_steps_2() {
    use headwater_producer::{Header, Record, TraceContext};

    let context = TraceContext { trace_id: [1; 16], parent_id: [2; 8], flags: 1 };
    let parent = context.to_string();
    let headers = [Header { key: TraceContext::HEADER.as_bytes(), value: Some(parent.as_bytes()) }];
    let record = Record::to("orders").value("an order").headers(&headers);
    assert_eq!(record.headers.len(), 1);
}

// It needs a broker: that it compiles is enough.
fn blocking() {
    fn program() -> Result<(), impl std::fmt::Debug> {
        use headwater_producer::{BlockingProducer, ProducerConfig, Record};
        use std::time::Duration;

        let producer = BlockingProducer::new(ProducerConfig::new("localhost:9092"))?;
        let delivery = producer.send(Record::to("orders").value("an order"))?;
        println!("{:?}", producer.wait(delivery)?);
        producer.close(Duration::from_secs(30))?;
        Ok::<(), Box<dyn std::error::Error>>(())
    }
    program().unwrap();
}

#[test]
fn producer() {
    fn can_go_everywhere<T: Clone + Send + Sync + 'static>() {}
    can_go_everywhere::<headwater_producer::Producer>();

    fn can_be_kept<T: Send + 'static>() {}
    can_be_kept::<headwater_producer::Delivery>();
}

// It needs a broker: that it compiles is enough.
fn producer_2() {
    fn example(producer: &headwater_producer::Producer) {
        // The body of an answer to Prometheus.
        let page = producer.metrics().to_string();
    }
}

// It needs a broker: that it compiles is enough.
fn transaction() {
    async fn example() -> Result<(), Box<dyn std::error::Error>> {
        use headwater_producer::{ProducerConfig, Record, TransactionalProducer};

        let config = ProducerConfig::new("localhost:9092");
        let mut producer = TransactionalProducer::new(config, "billing-1").await?;
        let transaction = producer.begin();
        drop(transaction.send(Record::to("bills").value("a bill")).await?);
        drop(transaction.send(Record::to("ledger").value("an entry")).await?);
        transaction.commit().await?;
        Ok(())
    }
}

// It needs a broker: that it compiles is enough.
fn typed() {
    async fn example() -> Result<(), Box<dyn std::error::Error>> {
        use headwater_producer::{Producer, ProducerConfig, TypedProducer};

        let producer = Producer::new(ProducerConfig::new("localhost:9092"))?;
        let payments: TypedProducer<str, i64> = producer.topic("payments");
        payments.send("customer-7", &995).await?.await?;
        Ok(())
    }
}

// It needs a broker: that it compiles is enough.
fn typed_2() {
    async fn example(
        producer: headwater_producer::Producer,
    ) -> Result<(), Box<dyn std::error::Error>> {
        use headwater_producer::{Json, TypedProducer};

        #[derive(serde::Serialize)]
        struct Order {
            article: String,
            count: u32,
        }

        let orders: TypedProducer<str, Json<Order>> = producer.topic("orders");
        let order = Order { article: "paper".to_owned(), count: 3 };
        orders.send("customer-7", &Json(order)).await?.await?;
        Ok(())
    }
}
