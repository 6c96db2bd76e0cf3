//! Sinks of topics whose Avro keys end with a window.

use super::{Rig, producer};
use headwater_producer::Record;
use headwater_registry_client::{Definition, RegistryClient, SchemaType};

#[tokio::test(flavor = "multi_thread")]
async fn a_window_stops_only_a_sink_that_uses_keys() {
    let registry = headwater_registry::testing::start().await.unwrap();
    let client = RegistryClient::new(&registry.url()).unwrap();
    let definition = Definition::new(SchemaType::Avro, r#""int""#);
    let id = client.register("in-key", &definition).await.unwrap();
    let key = [&[0][..], &id.to_be_bytes(), &[2], &1_700_000_000_000_i64.to_be_bytes()].concat();
    let config = format!(
        "connector.class=Table topics=in key.converter=Avro key.converter.schema.registry.url={}",
        registry.url()
    );
    let lax = "uses.keys=true key.converter.ignore.trailing.bytes=true";
    for (more, fails) in [("", false), ("uses.keys=true", true), (lax, false)] {
        let rig = Rig::with_input("", 1).await;
        let producer = producer(&rig.broker);
        producer.send(Record::to("in").key(&key).value("7")).await.unwrap().await.unwrap();
        let mut task = rig.spawn(0, &format!("{config} {more}"));
        if fails {
            let failure = task.failure().await;
            assert!(failure.contains("windowed table"), "{failure}");
        } else {
            rig.until_committed(1).await;
            assert_eq!(rig.rows(), [7], "{more}");
        }
    }
}
