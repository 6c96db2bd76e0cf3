//! A view over a table from `CREATE TABLES FROM CONNECTOR`. The PostgreSQL source's offset also has the labels of an enum.

use super::postgres::{self, psql};
use super::sql::{await_progress, await_rows, execute, server_options};
use super::support::*;
use crate::support::Running;
use headwater_connector::testing::Server;
use serde_json::json;

const COLUMNS: &str = "CREATE TYPE stage AS ENUM ('open', 'paid');
    ALTER TABLE orders ADD stage stage DEFAULT 'open', ADD code char(4) DEFAULT 'a',
        ADD price numeric(9, 2) DEFAULT 0.25, ADD due date DEFAULT '2030-01-02'";
const QUERY: &str = "SELECT stage, code, COUNT(*) AS n, CAST(SUM(price) AS STRING) AS price,
    CAST(MAX(due) AS STRING) AS due FROM shop_orders GROUP BY stage, code;";

pub async fn write(platform: &Platform) {
    let server = postgres::new_database(None);
    psql(&server, COLUMNS);
    postgres::insert(&server, 0);
    let end = postgres::last_change(&server);
    let mut running = start(platform, &server, "no_data");
    let sql = running.sql();
    call(&running.connect(), "PUT /connectors/source/config", postgres::source());
    execute(&sql, "CREATE TABLES FROM CONNECTOR source WITH (prefix='shop_');");
    execute(&sql, &format!("CREATE MATERIALIZED VIEW per_stage AS {QUERY}"));
    await_rows(&sql, "per_stage", [json!(["open", "a", 12, "3.00", "2030-01-02"])]).await;
    await_progress(&running.broker(), 1).await;
    postgres::await_confirmation(&server, &end).await;
    stop(running);
    postgres::save_slot(platform, &server);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "starts PostgreSQL"]
async fn the_view_follows_the_database_and_the_source_notices_a_renamed_label() {
    for platform in Platform::upgraded_since(6, "cdc_views") {
        let (system, confirmed) = postgres::load_slot(&platform).unwrap();
        let server = postgres::new_database(Some(system));
        psql(&server, COLUMNS);
        postgres::insert_rows(&server, 0);
        postgres::insert(&server, 1);
        postgres::advance_slot(&server, &confirmed);
        psql(&server, "UPDATE orders SET stage = 'paid', due = '2031-03-04' WHERE id IN (1, 13)");
        psql(&server, "DELETE FROM orders WHERE id = 2");
        // Only the offset shows this change, after which the source sends the rows again.
        psql(&server, "ALTER TYPE stage RENAME VALUE 'open' TO 'unpaid'");

        let mut running = start(&platform, &server, "initial");
        let sql = running.sql();
        // A new view reads the stored declaration of the table.
        execute(&sql, &format!("CREATE MATERIALIZED VIEW again AS {QUERY}"));
        for view in ["per_stage", "again"] {
            let unpaid = json!(["unpaid", "a", 21, "5.25", "2030-01-02"]);
            await_rows(&sql, view, [unpaid, json!(["paid", "a", 2, "0.50", "2031-03-04"])]).await;
        }
        // A view hides a repeated insert.
        let changes = records(&running.broker(), "shop.public.orders").await;
        let events = changes.iter().filter_map(|it| it.value()).map(String::from_utf8_lossy);
        let inserts = events.filter(|event| event.contains(r#""op":"c""#));
        assert_eq!(inserts.count(), input_through(1).count());
        stop(running);
    }
}

fn start(platform: &Platform, server: &Server, snapshot_mode: &str) -> Running {
    let worker = CONNECT.replace("registry,sql,", "registry,");
    let options = format!("{worker} {}", server_options());
    postgres::start_with(platform, &options, server, snapshot_mode)
}
