//! The marks and the guards for the topics and groups of the services.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use crate::desk::Desk;
use headwater_broker::testing::TestBroker;
use headwater_connect::{Properties, Worker, WorkerConfig};
use headwater_sql::{SqlConfig, SqlServer};
use serde_json::Value;

const QUERY: &str = "_headwater-sql-default_query_A_1";
const QUESTION: &str = "[y/N]";

/// The names and services of a list in JSON, with `-` for an application's.
fn services(rows: &Value, name: &str) -> Vec<String> {
    let line = |row: &Value| {
        format!("{} {}", row[name].as_str().unwrap(), row["service"].as_str().unwrap_or("-"))
    };
    rows.as_array().unwrap().iter().map(line).collect()
}

fn add_group(desk: &Desk, group: &str) {
    let line =
        format!("group reset-offsets {group} --topic orders --to-earliest --execute --force");
    desk.ok(&line, "");
}

#[test]
fn lists_mark_the_services_in_json_and_keep_their_columns_in_a_pipe() {
    let broker = TestBroker::start();
    let desk = Desk::at(broker.bootstrap());
    desk.ok("topic create orders _schemas connect-offsets vpn-status", "");
    assert_eq!(
        services(&desk.json("topic list")["topics"], "name"),
        ["_schemas registry", "connect-offsets connect", "orders -", "vpn-status -"]
    );
    assert!(desk.ok("topic list", "").lines().all(|line| line.split_whitespace().count() == 4));

    for group in ["billing", "connect-files", QUERY] {
        add_group(&desk, group);
    }
    assert_eq!(
        services(&desk.json("group list")["groups"], "group"),
        [&format!("{QUERY} sql"), "billing -", "connect-files connect"]
    );
    assert!(desk.ok("group list", "").lines().next().unwrap().ends_with("COORDINATOR"));
}

#[test]
#[ignore = "needs the script program of util-linux"]
fn lists_mark_the_services_on_a_terminal() {
    let broker = TestBroker::start();
    let desk = Desk::at(broker.bootstrap());
    desk.ok("topic create orders _schemas", "");
    add_group(&desk, "connect-files");
    let last_column = |line: &str| {
        let (_, screen) = desk.on_terminal(line, "");
        let cells = screen.lines().filter_map(|row| row.split_whitespace().next_back());
        cells.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(last_column("NO_COLOR=1 headwater topic list"), "SERVICE registry -");
    assert_eq!(last_column("NO_COLOR=1 headwater group list"), "SERVICE connect");
}

#[test]
#[ignore = "needs the script program of util-linux"]
fn a_terminal_is_asked_before_a_topic_of_a_service_is_deleted() {
    let broker = TestBroker::start();
    let desk = Desk::at(broker.bootstrap());
    desk.ok("topic create orders plain _schemas connect-configs connect-offsets -c deletion.protection=false", "");
    let id = desk.json("topic list")["topics"][0]["id"].as_str().unwrap().to_owned();
    for (line, keys) in [
        ("headwater topic delete orders _schemas", "\n"),
        (&format!("headwater topic delete --id {id}"), "no\n"),
        ("echo orders _schemas | xargs headwater topic delete", "n\n"),
    ] {
        let (code, screen) = desk.on_terminal(line, keys);
        let is_asked = screen.contains("all schemas") && screen.contains(QUESTION);
        assert!(code != 0 && is_asked, "{line}: {code}: {screen}");
        assert!(desk.has_topic("", "orders") && desk.has_topic("", "_schemas"), "{line}");
    }
    assert_eq!(desk.on_terminal("headwater topic delete _schemas", "y\n").0, 0);
    for words in
        ["connect-configs --force", "connect-offsets > out", "plain", "_schemas --if-exists"]
    {
        let (code, screen) = desk.on_terminal(&format!("headwater topic delete {words}"), "");
        assert!(code == 0 && !screen.contains(QUESTION), "{words}: {screen}");
    }
    assert_eq!(services(&desk.json("topic list")["topics"], "name"), ["orders -"]);
}

#[test]
#[ignore = "needs the script program of util-linux"]
fn every_other_way_to_lose_that_state_asks_a_terminal_and_warns_a_script() {
    let broker = TestBroker::start();
    let desk = Desk::at(broker.bootstrap());
    desk.ok("topic create orders _schemas", "");
    for group in ["connect-a", "connect-b", QUERY] {
        add_group(&desk, group);
    }
    for (line, loss) in [
        ("topic alter _schemas --partitions 2", "all schemas"),
        ("config alter --topic _schemas --set cleanup.policy=delete", "all schemas"),
        ("group reset-offsets connect-a --all-topics --to-latest --execute", "sink"),
        ("group delete-offsets connect-a --topic orders", "sink"),
        ("group delete connect-b", "sink"),
        (&format!("streams delete {QUERY} --execute"), "persistent query"),
    ] {
        let (code, screen) = desk.on_terminal(&format!("headwater {line}"), "n\n");
        assert!(
            code == 1 && screen.contains(loss) && screen.contains(QUESTION),
            "{line}: {screen}"
        );
        desk.says(line, "", 0, loss);
    }
    desk.ok("topic alter _schemas --partitions 3 --force", "");
    desk.ok("config alter --topic _schemas --set cleanup.policy=compact", "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_script_needs_force_only_while_the_service_runs() {
    let registry = headwater_registry::testing::start().await.unwrap();
    let desk = Desk::at(registry.bootstrap());
    let settings = |more: (&str, &str)| {
        let bootstrap = registry.bootstrap();
        let all = [("bootstrap.servers", &*bootstrap), ("listeners", "http://127.0.0.1:0"), more];
        all.map(|(name, value)| (name.to_owned(), value.to_owned()))
    };
    let config = WorkerConfig::from_properties(Properties::from(settings(("group.id", "shop"))));
    let worker = Worker::new(config.unwrap()).start().await.unwrap();
    let state = desk.path("state").display().to_string();
    let config = SqlConfig::from_properties(settings(("ksql.streams.state.dir", &state)).into());
    let sql = SqlServer::start(config.unwrap()).await.unwrap();
    let desk = desk.with("HEADWATER_SQL", sql.url());

    desk.says("topic delete-records _schemas", "", 1, "deletion.protection=false`");
    let catalog = "_headwater-sql-default__catalog";
    for topic in ["_schemas", "shop-configs", "shop-offsets", catalog] {
        desk.says(&format!("topic delete {topic}"), "", 1, "--force");
        assert!(desk.has_topic("", topic), "{topic}");
        desk.says(&format!("topic alter {topic} --partitions 99"), "", 1, "nothing was changed");
        let lift = format!("config alter --topic {topic} --set deletion.protection=false");
        desk.says(&format!("topic delete {topic} --force"), "", 1, &format!("`headwater {lift}`"));
        desk.says(&format!("topic delete {topic}"), "", 1, &format!("`headwater {lift}`"));
        desk.ok(&lift, "");
    }
    let groups = services(&desk.json("group list")["groups"], "group");
    assert_eq!(groups, ["schema-registry registry", "shop connect"]);

    worker.shutdown().await;
    sql.shutdown().await;
    desk.says("topic alter shop-configs --partitions 2", "", 0, "warning");
    for topic in ["shop-configs", catalog] {
        desk.says(
            &format!("topic delete {topic}"),
            "",
            0,
            &format!("warning: topic {topic} holds"),
        );
    }
    desk.ok("topic delete _schemas --force", "");
}
