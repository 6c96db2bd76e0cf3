//! Programs of users of `headwater-client`.

#[test]
fn config() {
    fn program() -> Result<(), impl std::fmt::Debug> {
        use headwater_client::{ClientConfig, parse_bootstrap};
        use std::time::Duration;

        let config = ClientConfig::new(parse_bootstrap("localhost:9092")?)
            .client_id("topic-janitor")
            .request_timeout(Duration::from_secs(5));
        assert_eq!(config.request_timeout.as_secs(), 5);
        Ok::<(), headwater_client::AddressError>(())
    }
    program().unwrap();
}

#[test]
fn properties() {
    fn program() -> Result<(), impl std::fmt::Debug> {
        use headwater_client::ClientConfig;

        let file = [("bootstrap.servers", "localhost:9092"), ("request.timeout.ms", "5000")];
        let config = ClientConfig::from_properties(file)?;
        assert_eq!(config.request_timeout.as_millis(), 5000);

        let slip = ClientConfig::from_properties([("bootstrap.server", "localhost:9092")]);
        let text = "there is no setting bootstrap.server; did you mean bootstrap.servers?";
        assert_eq!(slip.unwrap_err().to_string(), text);
        Ok::<(), headwater_client::ConfigError>(())
    }
    program().unwrap();
}

#[test]
fn trace() {
    fn program() -> Result<(), impl std::fmt::Debug> {
        use headwater_client::core::TraceContext;

        let text = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        let context = TraceContext::parse(text.as_bytes()).ok_or("no trace")?;
        assert!(context.is_sampled());
        assert_eq!(context.to_string(), text);
        Ok::<(), &str>(())
    }
    program().unwrap();
}

// It needs a broker: that it compiles is enough.
fn first_steps() {
    async fn example() -> Result<(), Box<dyn std::error::Error>> {
        use headwater_client::{AdminClient, ClientConfig, parse_bootstrap};

        let admin = AdminClient::new(ClientConfig::new(parse_bootstrap("localhost:9092")?));
        for topic in admin.list_topics().await? {
            println!("{} has {} partitions", topic.name, topic.partitions);
        }
        Ok(())
    }
}

#[test]
fn metrics() {
    use headwater_client::metrics::{Metric, Metrics};
    fn gauge(_name: &str, _value: f64) {}
    fn export(metrics: Metrics) {
        for metric in metrics {
            gauge(metric.name, metric.value);
        }
    }
}

// It needs a broker: that it compiles is enough.
fn admin() {
    async fn example() -> Result<(), Box<dyn std::error::Error>> {
        use headwater_client::admin::{CreateTopics, NewTopic};
        use headwater_client::{AdminClient, ClientConfig, parse_bootstrap};

        let admin = AdminClient::new(ClientConfig::new(parse_bootstrap("localhost:9092")?));
        let orders = NewTopic { partitions: Some(12), ..Default::default() };
        let call =
            CreateTopics { topics: [("orders".to_owned(), orders)].into(), ..Default::default() };
        for (topic, outcome) in admin.create_topics(call).await {
            println!("{topic} has the id {}", outcome?.id);
        }
        Ok(())
    }
}

// It needs a broker: that it compiles is enough.
fn blocking() {
    fn program() -> Result<(), impl std::fmt::Debug> {
        use headwater_client::{BlockingAdminClient, ClientConfig, parse_bootstrap};

        let admin =
            BlockingAdminClient::new(ClientConfig::new(parse_bootstrap("localhost:9092")?))?;
        for topic in admin.wait(admin.list_topics())? {
            println!("{} has {} partitions", topic.name, topic.partitions);
        }
        Ok::<(), Box<dyn std::error::Error>>(())
    }
    program().unwrap();
}

#[test]
fn typed_deserialize() {
    fn program() -> Result<(), impl std::fmt::Debug> {
        use headwater_client::typed::{Deserialize, FormatError};

        assert_eq!(i32::deserialize(Some(&[0, 0, 1, 0]))?, 256);
        assert_eq!(Option::<&str>::deserialize(None)?, None);
        let error = i32::deserialize(Some(&[1, 0])).unwrap_err();
        assert_eq!(error.to_string(), "4 bytes are expected, 2 are there");
        Ok::<(), FormatError>(())
    }
    program().unwrap();
}

#[test]
fn typed_json() {
    fn program() -> Result<(), impl std::fmt::Debug> {
        use headwater_client::typed::{Deserialize, FormatError, Json, Serialize};

        #[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
        struct Order {
            id: u64,
            city: String,
        }

        let order = Json(Order { id: 42, city: "Bremen".to_owned() });
        let written = order.serialize()?;
        assert_eq!(written.as_bytes(), Some(&br#"{"id":42,"city":"Bremen"}"#[..]));
        assert_eq!(Json::deserialize(written.as_bytes())?, order);
        Ok::<(), FormatError>(())
    }
    program().unwrap();
}

#[test]
fn typed_serialize() {
    fn program() -> Result<(), impl std::fmt::Debug> {
        use headwater_client::typed::{Encoded, FormatError, Serialize};

        struct Celsius(f32);

        impl Serialize for Celsius {
            fn serialize(&self) -> Result<Encoded<'_>, FormatError> {
                match self.0 {
                    degrees if degrees < -273.15 => Err(FormatError::new("colder than cold")),
                    degrees => Ok(format!("{degrees} C").into_bytes().into()),
                }
            }
        }

        assert_eq!(Celsius(21.5).serialize()?.as_bytes(), Some(&b"21.5 C"[..]));
        Ok::<(), FormatError>(())
    }
    program().unwrap();
}

#[test]
fn typed_text() {
    fn program() -> Result<(), impl std::fmt::Debug> {
        use headwater_client::typed::{Deserialize, FormatError, Serialize, Text};
        use std::net::IpAddr;

        let address = Text(IpAddr::from([127, 0, 0, 1]));
        let written = address.serialize()?;
        assert_eq!(written.as_bytes(), Some(&b"127.0.0.1"[..]));
        assert_eq!(Text::deserialize(written.as_bytes())?, address);
        Ok::<(), FormatError>(())
    }
    program().unwrap();
}
