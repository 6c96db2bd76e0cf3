//! The contents of the processing log.

use crate::support::*;
use headwater_producer::Record;
use serde_json::json;

#[tokio::test]
async fn the_log_has_the_bad_record_only_if_a_setting_asks_for_it() {
    let with_rows = [("ksql.logging.processing.rows.include", "true")];
    for (settings, record) in [(&with_rows[..], json!("e3Rvcm4=")), (&[][..], json!(null))] {
        let cluster = Cluster::start();
        let (_server, client) = cluster.server("a", settings).await;
        client.run(ORDERS).await;
        cluster.write(Record::to("orders").value("{torn")).await;
        client.expect("SELECT * FROM orders;", json!([])).await;
        let error = "message->deserializationError";
        let log = format!(
            "SELECT {error}->target, {error}->recordB64, ARRAY_LENGTH({error}->cause) \
             FROM ksql_processing_log LIMIT 1;"
        );
        client.expect(&log, json!([["value", record, 1]])).await;
    }
}
