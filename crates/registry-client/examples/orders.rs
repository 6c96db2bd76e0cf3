//! Writes three orders and a tombstone to a topic, or prints all orders of a topic as lines of JSON.
//!
//! `orders write|read avro|protobuf|json BOOTSTRAP REGISTRY TOPIC`

#![allow(clippy::print_stdout, reason = "the orders are the output")]
#![allow(clippy::disallowed_types, reason = "the derive of `AvroSchema` names a HashSet")]

use headwater_client::AdminClient;
use headwater_client::admin::{ListOffsets, OffsetSpec, PartitionKey};
use headwater_consumer::{Consumer, ConsumerConfig, StartAt, TopicPartition};
use headwater_producer::{Producer, ProducerConfig, Record};
use headwater_registry_client::{
    Avro, Definition, Part, Proto, RecordReader, RecordWriter, RegistryClient, SchemaCodec,
    SchemaType,
};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

#[derive(
    Clone, PartialEq, serde::Serialize, serde::Deserialize, apache_avro::AvroSchema, prost::Message,
)]
#[avro(namespace = "shop")]
struct Order {
    #[prost(int32, tag = "1")]
    id: i32,
    #[prost(string, tag = "2")]
    city: String,
    #[prost(double, tag = "3")]
    total: f64,
}

const PROTO: &str = r#"syntax = "proto3"; package shop; message Order { int32 id = 1; string city = 2; double total = 3; }"#;
const JSON: &str = r#"{"title":"Order","type":"object","properties":{"id":{"type":"integer"},"city":{"type":"string"},"total":{"type":"number"}}}"#;

#[tokio::main]
async fn main() -> Outcome {
    let usage = "usage: orders write|read avro|protobuf|json BOOTSTRAP REGISTRY TOPIC";
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [verb, format, bootstrap, registry, topic] = arguments.as_slice() else {
        return Err(usage.into());
    };
    let registry = RegistryClient::new(registry)?;
    // JSON Schema has no typed codec, and goes through the records of any schema.
    let codec = match format.as_str() {
        "avro" => Some(Avro::<Order>::codec(&registry)?),
        "protobuf" => Some(Proto::<Order>::codec_with_schema(&registry, PROTO, "shop.Order", &[])?),
        "json" => None,
        _ => return Err(usage.into()),
    };
    match verb.as_str() {
        "write" => write(&registry, codec, bootstrap, topic).await,
        "read" => read(&registry, codec, bootstrap, topic).await,
        _ => Err(usage.into()),
    }
}

async fn write(
    registry: &RegistryClient,
    codec: Option<SchemaCodec<Order>>,
    bootstrap: &str,
    topic: &str,
) -> Outcome {
    let producer = Producer::new(ProducerConfig::new(bootstrap))?;
    for (id, city, total) in [(1, "Bremen", 19.5), (2, "Zürich", 0.25), (3, "東京", -7.0)] {
        let order = Order { id, city: city.to_owned(), total };
        let bytes = match &codec {
            Some(codec) => codec.encode(topic, &order).await?,
            None => RecordWriter::with_schema(
                registry,
                topic,
                Part::Value,
                &Definition::new(SchemaType::Json, JSON),
                None,
            )
            .await?
            .encode_json(&serde_json::to_vec(&order)?)?,
        };
        producer.send(Record::to(topic).key(&id.to_string()).value(&bytes)).await?.await?;
    }
    producer.send(Record::to(topic).key("1")).await?.await?;
    Ok(())
}

async fn read(
    registry: &RegistryClient,
    codec: Option<SchemaCodec<Order>>,
    bootstrap: &str,
    topic: &str,
) -> Outcome {
    let mut consumer = Consumer::new(ConsumerConfig::new(bootstrap)?)?;
    let (admin, reader) =
        (AdminClient::on(consumer.client().clone()), RecordReader::new(registry, Part::Value));
    let mut partitions = Vec::new();
    for (_, described) in admin.describe_topics([topic.to_owned()]).await {
        partitions.extend(
            described?
                .partitions
                .iter()
                .map(|one| (PartitionKey::new(topic, one.index), OffsetSpec::Latest)),
        );
    }
    for (key, listed) in admin
        .list_offsets(ListOffsets {
            partitions: partitions.into_iter().collect(),
            ..Default::default()
        })
        .await
    {
        let (partition, end) =
            (TopicPartition::new(topic, key.partition), listed?.offset.unwrap_or(0));
        consumer.assign([(partition, StartAt::Offset(0))]);
        let mut next = 0;
        while next < end {
            let record = consumer.poll_one().await?;
            next = record.offset() + 1;
            let header = record.header(reader.header());
            let order: Option<Order> = match (&codec, record.value()) {
                (Some(codec), value) => codec.decode_in(topic, value, header).await?,
                (None, None) => None,
                (None, Some(value)) => {
                    let framed = reader
                        .open_in(topic, value.to_vec().into(), header)
                        .await?
                        .ok_or("the record has no schema")?;
                    serde_json::from_str(&framed.json()?)?
                }
            };
            println!("{}", serde_json::to_string(&order)?);
        }
    }
    Ok(())
}
