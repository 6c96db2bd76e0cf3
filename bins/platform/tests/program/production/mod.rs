//! Follows `docs/operating/production.md`, and then kills each node in turn under load.

#![cfg(target_os = "linux")]

mod site;

use serde_json::{Value, json};
use site::{NODES, PAUSE, Site, eventually, host};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

const LOGIN: &str = r#"{"user": "alice", "password": "ALICE_PASSWORD"}"#;
/// One path of each service that every user may read.
const LISTS: [&str; 4] = ["8081/subjects", "8082/topics", "8083/connectors", "8088/info"];
/// The order that the page writes. Each other order has its number as its price.
const FIRST_ORDER: (&str, i64) = ("tea", 450);

/// The numbers of the orders.
#[derive(Default)]
struct Orders {
    sent: BTreeSet<i64>,
    acknowledged: BTreeSet<i64>,
}

#[test]
#[ignore = "runs three nodes for minutes, and needs openssl, curl and the command line"]
fn one_user_has_her_acls_everywhere_and_the_platform_survives_the_death_of_each_node() {
    let (site, mut nodes) = Site::set_up();
    check_acls(&site);
    check_schema_validation(&site);
    start_pipelines(&site);
    let orders = Mutex::new(Orders::default());
    std::thread::scope(|scope| {
        let (_stop, stopped) = channel();
        scope.spawn(|| write_orders(&site, &orders, stopped));
        await_each_service(&site, &orders, None);
        for dead in NODES {
            // `--before-stop` would accept a topic with one replica.
            eventually(|| all_topics_have_three_replicas(&site));
            site.run(&format!("headwater cluster health --before-stop {dead} --wait --timeout 5m"));
            drop(nodes.remove(0));
            await_each_service(&site, &orders, Some(dead));
            nodes.push(site.start(dead));
            site.await_services(dead);
        }
    });
    check_totals(&site, &orders.into_inner().unwrap());
    site.run("headwater cluster health --wait --timeout 5m");
    check_protection(&site);
    check_deletion(&site);
    for node in &nodes {
        assert!(!node.log().contains("_PASSWORD"), "a log shows a password");
    }
}

fn statement(text: &str) -> String {
    json!({"ksql": text, "streamsProperties": {"auto.offset.reset": "earliest"}}).to_string()
}

fn generator(name: &str, topic: &str, iterations: i64) -> String {
    json!({"name": name, "config": {
        "connector.class": "headwater.GeneratorConnector", "kafka.topic": topic,
        "max.interval": "400", "iterations": iterations.to_string(),
        "value.converter": "io.confluent.connect.avro.AvroConverter",
    }})
    .to_string()
}

fn parse(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// Alice may use `shop-*`, and nothing else.
fn check_acls(site: &Site) {
    let consume = |topic: &str| {
        let alice = "-X sasl.username=alice -X sasl.password=ALICE_PASSWORD";
        site.try_run(&format!("headwater consume {topic} --until-end {alice}"))
    };
    assert!(consume("shop-orders").unwrap().contains(FIRST_ORDER.0));
    let denial = consume("hr-salaries").unwrap_err();
    assert!(denial.to_ascii_lowercase().contains("authoriz"), "{denial}");

    let schema = r#"{"schema": "\"long\""}"#;
    let salary = r#"{"value_schema": "\"long\"", "records": [{"value": 1}]}"#;
    let stream = "CREATE STREAM salaries (n BIGINT) \
                  WITH (kafka_topic='hr-salaries', value_format='AVRO', wrap_single_value=false);";
    // The administrator's success shows that only the ACLs are in the way.
    for (node, path, body, status) in [
        (1, "8081/subjects/hr-salaries-value/versions", schema, 200),
        (2, "8081/subjects/hr-salaries-value/versions/1", "", 200),
        (3, "8082/topics/hr-salaries", salary, 200),
        (1, "8083/connectors", &generator("hr-feed", "hr-feed", 1), 201),
        (1, "8083/connectors/hr-feed/config", "", 200),
        (2, "8088/ksql", &statement(stream), 200),
    ] {
        site.expect(401, "", node, path, body).unwrap();
        site.expect(403, "alice", node, path, body).unwrap();
        site.expect(status, "admin", node, path, body).unwrap();
    }
    site.expect(403, "alice", 3, "8083/connectors", &generator("shop-x", "hr-salaries", 1))
        .unwrap();
    site.expect(403, "alice", 2, "8088/query-stream", r#"{"sql": "SELECT * FROM salaries;"}"#)
        .unwrap();

    site.expect(401, "", 1, "9021/api/topics.list", "{}").unwrap();
    site.expect(200, "", 1, "9021/api/session.login", LOGIN).unwrap();
    for (user, path, body) in [
        ("alice", "8081/subjects", ""),
        ("alice", "8082/topics", ""),
        ("", "9021/api/topics.list", "{}"),
        ("", "9021/api/schemas.list", "{}"),
    ] {
        let list = site.expect(200, user, 1, path, body).unwrap();
        assert!(list.contains("shop-orders") && !list.contains("hr-salaries"), "{path}: {list}");
    }
    // A load balancer would send the same cookie to another node.
    site.run("sed s/kafka-1.example/kafka-2.example/ cookies-1 > cookies-2");
    site.expect(200, "", 2, "9021/api/topics.list", "{}").unwrap();
}

/// The brokers reach their registries with the node's identity, without further settings.
fn check_schema_validation(site: &Site) {
    site.run("headwater topic create hr-ages --config confluent.value.schema.validation=true");
    site.await_topic("hr-ages");
    let age = r#"{"value_schema": "\"int\"", "records": [{"value": 1}]}"#;
    let answer = parse(&site.expect(200, "admin", 1, "8082/topics/hr-ages", age).unwrap());
    assert_eq!(answer["offsets"][0]["offset"], 0, "{answer}");
    let error = site.try_run("echo text | headwater produce hr-ages").unwrap_err();
    assert!(error.contains("has no schema id"), "{error}");
}

fn start_pipelines(site: &Site) {
    let table = "CREATE TABLE totals WITH (kafka_topic='shop-totals') AS \
                 SELECT product, COUNT(*) AS n, SUM(cents) AS cents FROM orders GROUP BY product;";
    site.expect(200, "alice", 1, "8088/ksql", &statement(table)).unwrap();
    site.expect(201, "alice", 2, "8083/connectors", &generator("shop-feed", "shop-feed", -1))
        .unwrap();
}

fn product(number: i64) -> String {
    format!("product-{}", number % 7)
}

/// Sends one order to each partition. It sends none twice, because a request without an answer may have succeeded.
fn send_orders(site: &Site, orders: &Mutex<Orders>, node: usize) -> Result<(), String> {
    let numbers = {
        let sent = &mut orders.lock().unwrap().sent;
        let first = sent.last().map_or(1000, |last| last + 1);
        sent.extend(first..first + 3);
        first..first + 3
    };
    let record = |n| json!({"partition": n % 3, "value": {"product": product(n), "cents": n}});
    let schema = json!({"type": "record", "name": "Order", "fields": [
        {"name": "product", "type": "string"}, {"name": "cents", "type": "long"}]});
    let records: Vec<Value> = numbers.clone().map(record).collect();
    let body = json!({"value_schema": schema.to_string(), "records": records}).to_string();
    let answer = site.expect(200, "alice", node, "8082/topics/shop-orders", &body)?;
    // A node that dies may cut its answer off.
    let offsets = serde_json::from_str::<Value>(&answer).unwrap_or_default()["offsets"].take();
    let written = numbers.zip(0..).filter(|(_, at)| offsets[*at as usize]["offset"].is_i64());
    let written: Vec<i64> = written.map(|(number, _)| number).collect();
    orders.lock().unwrap().acknowledged.extend(&written);
    if written.len() == 3 { Ok(()) } else { Err(answer) }
}

/// Writes through all nodes in turn, also through a dead one.
fn write_orders(site: &Site, orders: &Mutex<Orders>, stop: Receiver<()>) {
    for node in NODES.into_iter().cycle() {
        // `orders` has the outcome.
        let _ = send_orders(site, orders, node);
        if stop.recv_timeout(PAUSE) != Err(RecvTimeoutError::Timeout) {
            return;
        }
    }
}

/// The count and the sum of each product, by a pull query.
fn table(site: &Site, node: usize) -> Result<BTreeMap<String, (i64, i64)>, String> {
    let query = r#"{"sql": "SELECT product, n, cents FROM totals;"}"#;
    let answer = site.expect(200, "alice", node, "8088/query-stream", query)?;
    let row = |line| serde_json::from_str(line).map_err(|_| answer.clone());
    let rows = answer.lines().skip(1).map(row);
    rows.map(|row| row.map(|(product, n, cents): (String, i64, i64)| (product, (n, cents))))
        .collect()
}

/// The number of records whose offsets the generator has committed.
fn generated(site: &Site, node: usize) -> Result<i64, String> {
    let text = site.expect(200, "alice", node, "8083/connectors/shop-feed/offsets", "")?;
    parse(&text)["offsets"][0]["offset"]["current.iteration"].as_i64().ok_or(text)
}

/// Waits until each service has done new work through a living node, and prints how long each has taken.
#[expect(clippy::print_stdout, reason = "the times are a result")]
fn await_each_service(site: &Site, orders: &Mutex<Orders>, dead: Option<usize>) {
    let node = dead.map_or(1, |dead| dead % 3 + 1);
    let sent = i64::try_from(orders.lock().unwrap().sent.len()).unwrap();
    let registry = || {
        let path = format!("8081/subjects/shop-probe{node}x{sent}-value/versions");
        eventually(|| site.expect(200, "alice", node, &path, r#"{"schema": "\"int\""}"#).map(drop))
    };
    let rest = || eventually(|| send_orders(site, orders, node));
    let connect = || {
        let mut before = None;
        eventually(|| {
            let text = site.expect(200, "alice", node, "8083/connectors/shop-feed/status", "")?;
            let task = parse(&text)["tasks"][0].clone();
            let is_gone =
                dead.is_some_and(|dead| task["worker_id"] == format!("{}:8083", host(dead)));
            if task["state"] != "RUNNING" || is_gone {
                return Err(text);
            }
            let now = generated(site, node)?;
            if now > *before.get_or_insert(now) { Ok(()) } else { Err(format!("stays at {now}")) }
        })
    };
    let sql = || {
        // The table is back once it has counted more orders than existed at the death.
        let mut least = None;
        eventually(|| {
            let counted: i64 = table(site, node)?.values().map(|(count, _)| count).sum();
            let acknowledged = orders.lock().unwrap().acknowledged.len() as i64;
            match counted > *least.get_or_insert(acknowledged + 1) {
                true => Ok(()),
                false => Err(format!("the table has counted {counted} of {acknowledged}")),
            }
        })
    };
    let console = || {
        eventually(|| {
            site.expect(200, "", node, "9021/api/session.login", LOGIN)?;
            site.expect(200, "", node, "9021/api/topics.list", "{}").map(drop)
        })
    };
    let probes: [(&str, &(dyn Fn() -> Duration + Sync)); 5] = [
        ("registry", &registry),
        ("rest", &rest),
        ("connect", &connect),
        ("sql", &sql),
        ("console", &console),
    ];
    let times = std::thread::scope(|scope| {
        let threads = probes.map(|(name, probe)| (name, scope.spawn(probe)));
        threads.map(|(name, thread)| format!("{name} {:.1?}", thread.join().unwrap()))
    });
    if let Some(dead) = dead {
        println!("back after the death of node {dead}: {}", times.join(", "));
    }
}

fn all_topics_have_three_replicas(site: &Site) -> Result<(), String> {
    let list = site.try_run("headwater topic list --internal -o json")?;
    let topics = parse(&list)["topics"].take();
    let has_three = |topic: &Value| topic["replication_factor"] == 3;
    assert!(list.contains("_schemas") && list.contains("connect-configs"), "{list}");
    if topics.as_array().unwrap().iter().all(has_three) { Ok(()) } else { Err(list) }
}

/// The committed values of a topic.
fn values(site: &Site, topic: &str) -> Vec<Value> {
    let lines = site.run(&format!(
        "headwater consume {topic} --until-end --read-committed --registry https://kafka-1.example:8081 \
         -X basic.auth.user.info=admin:ADMIN_PASSWORD -X schema.registry.ssl.truststore.location=ca.pem"
    ));
    lines.lines().map(parse).collect()
}

fn check_totals(site: &Site, orders: &Orders) {
    let stored = values(site, "shop-orders");
    let numbers = stored.iter().map(|order| order["cents"].as_i64().unwrap());
    let mut numbers: BTreeSet<i64> = numbers.collect();
    assert_eq!(numbers.len(), stored.len(), "an order is doubled");
    assert!(numbers.remove(&FIRST_ORDER.1));
    assert!(orders.acknowledged.is_subset(&numbers), "an acknowledged order is lost");
    assert!(numbers.is_subset(&orders.sent), "an order was never sent");
    let mut expected = BTreeMap::from([(FIRST_ORDER.0.to_owned(), (1, FIRST_ORDER.1))]);
    for number in numbers {
        let (count, cents) = expected.entry(product(number)).or_default();
        (*count, *cents) = (*count + 1, *cents + number);
    }
    for node in NODES {
        eventually(|| match table(site, node)? {
            found if found == expected => Ok(()),
            found => Err(format!("expected {expected:?}\nfound {found:?}")),
        });
    }

    let mut least = 0;
    eventually(|| generated(site, 1).map(|count| least = count));
    // The generator goes on, so only the beginning of its topic is complete.
    eventually(|| {
        let ids = values(site, "shop-feed").into_iter().map(|it| it["order_id"].as_i64().unwrap());
        let mut ids: Vec<i64> = ids.collect();
        ids.sort_unstable();
        assert!(ids.windows(2).all(|pair| pair[0] != pair[1]), "a record is doubled: {ids:?}");
        ids.retain(|id| *id < least);
        if ids.iter().copied().eq(0..least) { Ok(()) } else { Err(format!("of {least}: {ids:?}")) }
    });
}

fn check_protection(site: &Site) {
    let catalog = "_headwater-sql-default__catalog";
    for topic in ["_schemas", "connect-configs", "connect-offsets", "connect-status", catalog] {
        let said = site.run(&format!("! headwater topic delete {topic} --force 2>&1"));
        assert!(said.contains("is protected from deletion"), "{said}");
    }
}

#[expect(clippy::print_stdout, reason = "the time is a result")]
fn check_deletion(site: &Site) {
    for path in LISTS {
        site.expect(200, "alice", 2, path, "").unwrap();
    }
    site.run("headwater user delete alice");
    let time = eventually(|| {
        site.expect(403, "", 2, "9021/api/session.login", LOGIN)?;
        LISTS.iter().try_for_each(|path| site.expect(401, "alice", 2, path, "").map(drop))
    });
    println!("a deleted user is rejected after {time:.1?}");
    // A login counts for 5 s. The rest is for a busy machine.
    assert!(time < Duration::from_secs(30));
    let alice = "-X sasl.username=alice -X sasl.password=ALICE_PASSWORD";
    site.try_run(&format!("headwater topic list {alice}")).unwrap_err();
}
