//! Only the bucket of a lost cluster is left. It has the tiered topic `views`, and the backups of the offsets, the
//! schemas and the definition of the topic `audit`.

use super::support::{Node, PORTS, archives_since};
use super::tiers::settings;
use headwater_registry::{Registry, RegistryConfig};
use std::path::Path;

/// The records that the registry of 0.1.3 writes for two schemas, each as `KEY|VALUE`.
const SCHEMAS: &str = r#"{"keytype":"SCHEMA","subject":"views-value","version":1,"magic":1}|{"subject":"views-value","version":1,"id":1,"schema":"\"string\"","deleted":false}
{"keytype":"SCHEMA","subject":"other","version":1,"magic":1}|{"subject":"other","version":1,"id":2,"schema":"\"long\"","deleted":false}
"#;

const BUCKET: &str = "backup-bucket";

fn bucket_url(directory: &Path) -> String {
    format!("file://{}", directory.join(BUCKET).display())
}

pub fn write(out: &Path) {
    std::fs::create_dir(out.join(BUCKET)).unwrap();
    let lost = tempfile::tempdir().unwrap();
    let node = Node::empty(lost.path(), PORTS[0], &settings(&bucket_url(out)));
    let configs = "-c remote.storage.enable=true -c local.retention.bytes=0 -c retention.ms=-1";
    node.printed(&format!("topic create views -p 1 {configs}"));
    node.printed("topic create audit -p 2 -c max.message.bytes=12345");
    node.printed("topic create _schemas -p 1 -c cleanup.policy=compact");
    node.produce("_schemas -K |", SCHEMAS);
    node.produce("views", "a\nb\nc\n");
    node.printed("group reset-offsets readers --topic views --to-offset 1 --execute");
    node.printed("group reset-offsets workers --share --topic views --to-offset 2 --execute");
    node.wait_for("tier status views -o json", |status| status.contains("\"remote_end\": 3,"));

    // The plan of another cluster shows when the backup is complete.
    let scratch = tempfile::tempdir().unwrap();
    let other = Node::empty(scratch.path(), PORTS[1], &settings(&bucket_url(out)));
    let parts = ["Schemas: 2 versions", "Offsets: 2 groups", "audit"];
    other.wait_for("tier restore", |plan| parts.iter().all(|part| plan.contains(part)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_brings_back_records_offsets_and_schemas() {
    for archive in archives_since(5) {
        let empty = archive.path().join("empty");
        std::fs::create_dir(&empty).unwrap();
        let node = Node::upgraded(&empty, &settings(&bucket_url(archive.path())));
        node.printed("tier restore --take-over --execute");

        node.produce("views", "d\n");
        node.expect_records("views", "0=a,1=b,2=c,3=d,");
        let workers = node.json("group describe workers");
        assert_eq!(workers["groups"][0]["partitions"][0]["committed"], 2);
        assert_eq!(node.printed("consume views --group readers -n 3"), "b\nc\nd\n");
        let audit = &node.json("topic describe audit")["topics"][0];
        assert_eq!(audit["partitions"].as_array().unwrap().len(), 2);
        assert_eq!(audit["configs"]["max.message.bytes"], "12345");
        expect_schemas(&node).await;
        node.printed("tier verify");
    }
}

async fn expect_schemas(node: &Node) {
    // The limits outlast the stalls of a busy machine.
    let settings = [
        ("kafkastore.bootstrap.servers", node.bootstrap()),
        ("listeners", "http://127.0.0.1:0"),
        ("kafkastore.timeout.ms", "60000"),
        ("kafkagroup.session.timeout.ms", "60000"),
    ];
    let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let config = RegistryConfig::from_properties(settings.into()).unwrap();
    let registry = Registry::start(config).await.unwrap();
    for (subject, id, schema) in [("views-value", 1, "\"string\""), ("other", 2, "\"long\"")] {
        let found = node.json(&format!("schema get {subject} --registry {}", registry.url()));
        assert!(found["id"] == id && found["schema"] == schema, "{found}");
    }
    registry.shutdown().await;
}
