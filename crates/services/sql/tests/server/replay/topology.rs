//! Plans a case's query without a server.

use super::case::{Case, Kind};
use super::topics::RESULTS;
use headwater_sql_formats::MemoryRegistry;
use headwater_sql_plan::{Catalog, Environment, Runtime, Settings, TopicInfo, plan};
use headwater_sql_syntax::{Name, parse_statement};
use headwater_streams::{Json, Sliding, Suppress, Topology};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

pub const APPLICATION: &str = "replay";

pub fn topology(case: &Case) -> Topology {
    if case.kind == Kind::Sliding {
        return sliding(case);
    }
    let runtime = Runtime {
        functions: Arc::default(),
        registry: Arc::new(MemoryRegistry::default()),
        log: Arc::new(|problem| panic!("{problem:?}")),
        cached: true,
    };
    let topic =
        |name: &str| (name.to_owned(), TopicInfo { partitions: case.partitions, replicas: 1 });
    let mut settings = Settings::default();
    if case.reads_in_place {
        settings.set("ksql.query.repartition.sources", "false");
    }
    let environment = Environment {
        functions: runtime.functions.clone(),
        registry: runtime.registry.clone(),
        settings: &settings,
        topics: &["l", "r"].map(topic).into(),
        sequence: 0,
        now_ms: 0,
    };
    let (mut catalog, mut id) = (Catalog::default(), None);
    for text in case.statements() {
        let statement = parse_statement(&text, catalog.types()).unwrap();
        let decision = plan(&statement, &catalog, &environment).unwrap();
        for change in &decision.changes {
            catalog.apply(&change.key, change.value.as_deref());
        }
        id = decision.query_id;
    }
    catalog.query(&Name::new(id.unwrap())).unwrap().topology(APPLICATION, &runtime).unwrap()
}

fn sliding(case: &Case) -> Topology {
    let [size, grace] = [case.size, case.grace].map(|ms| Duration::from_millis(ms as u64));
    let mut topology = Topology::new(APPLICATION);
    let mut table = topology
        .stream::<String, Json<Value>>("l")
        .map_values(|row| Json([1, row.0["ID"].as_i64().unwrap()]))
        .group_by("by-key", |key, _| key.clone())
        .windowed(Sliding::of(size).grace(grace))
        .reduce("sums", |Json(a), Json(b)| Json([a[0] + b[0], a[1] + b[1]]));
    if case.is_final {
        table = table.suppress("final", Suppress::until_window_closes());
    }
    let results = table.updates().map(|window, Json([count, sum])| {
        let row = json!({"A": window.start, "B": count, "C": sum});
        (window, row.to_string())
    });
    results.to(RESULTS);
    topology
}
