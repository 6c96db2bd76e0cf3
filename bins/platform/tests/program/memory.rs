//! Eight concurrent requests with the bodies that take the most memory for their size, and the services under a limit.

use crate::support::*;
use headwater_harness::wait::block_until;
use serde_json::{Value, json};
use tempfile::TempDir;

/// The page is generated from the services' route tables, and a test keeps it current.
const ROUTES: &str = include_str!("../../../../docs/reference/permissions.md");
const SECTIONS: [(&str, &str); 5] = [
    ("Schema registry", "registry"),
    ("REST proxy", "rest"),
    ("Connect", "connect"),
    ("SQL routes", "sql"),
    ("Console", "console"),
];
/// Their bodies hold records, so they estimate each value and not the whole body.
const OF_RECORDS: [&str; 4] = [
    "/topics/{topic}",
    "/topics/{topic}/partitions/{partition}",
    "/v3/clusters/{cluster}/topics/{topic}/records",
    "/inserts-stream",
];
const SETTING: &str = "max.request.memory.size";
const CLIENTS: usize = 8;
const PEAK_MIB_MAX: usize = 1024;

struct Platform {
    running: Running,
    cluster: String,
    _directory: TempDir,
}

impl Platform {
    fn start(options: &str) -> Platform {
        let directory = TempDir::new().unwrap();
        let running = Running::start(&mut program(
            &directory,
            &format!("{BROKER} --registry-listen 0 {options}"),
        ));
        let mut platform = Platform { running, cluster: String::new(), _directory: directory };
        let (_, clusters) = ask(&platform.address("rest"), "GET /v3/clusters", "", "");
        let clusters: Value = serde_json::from_str(&clusters).unwrap();
        platform.cluster = clusters["data"][0]["cluster_id"].as_str().unwrap().to_owned();
        platform
    }

    fn address(&mut self, part: &str) -> String {
        self.running.after(&format!("{part:<10}listens on  http://"))
    }

    /// Sends the request from all clients at once, and checks the peak. Each puts its number for `{client}`.
    fn flood(&mut self, part: &str, route: &str, body: &str) -> Vec<(u16, String)> {
        let address = self.address(part);
        let fill = |segment| match segment {
            "{cluster}" => self.cluster.as_str(),
            _ if segment.starts_with('{') => "1",
            _ => segment,
        };
        let request = route.split('/').map(fill).collect::<Vec<&str>>().join("/");
        let answers = std::thread::scope(|scope| {
            let clients: [_; CLIENTS] = std::array::from_fn(|client| {
                let (address, request) = (&address, &request);
                let body = body.replace("{client}", &client.to_string());
                scope.spawn(move || ask(address, request, "", &body))
            });
            clients.map(|client| client.join().unwrap())
        });
        let peak = self.running.peak_mib();
        assert!(peak < PEAK_MIB_MAX, "{route} has raised the peak to {peak} MiB");
        answers.into()
    }

    /// Each service still answers, and its metrics count the rejections.
    fn check_rejections(&mut self) {
        for (_, part) in SECTIONS {
            let (status, metrics) = ask(&self.address(part), "GET /metrics", "", "");
            let name = format!(r#"rejections_total{{service="{part}",reason="too_large"}} "#);
            assert_eq!(status, 200);
            assert!(metrics.contains(&name) && !metrics.contains(&format!("{name}0")), "{metrics}");
        }
    }
}

/// An array of about so many bytes. Each five bytes become a map.
fn objects(bytes: usize) -> String {
    let item = format!("{}1{},", r#"{"":"#.repeat(30), "}".repeat(30));
    format!("[{}1]", item.repeat(bytes / item.len()))
}

/// A registration with tags for so many fields. The registry copies them, and keeps them in memory.
fn tagged(count: usize) -> String {
    let tags: Value = (0..count).map(|field| (format!("{field:x}"), json!([""]))).collect();
    json!({"schema": "\"int\"", "metadata": {"tags": tags}}).to_string()
}

fn record(data: &str) -> String {
    format!(r#"{{"value": {{"type": "JSONSCHEMA", "schema": "{{}}", "data": {data}}}}}"#)
}

#[test]
fn each_route_rejects_a_body_that_needs_too_much_memory() {
    let mut platform = Platform::start("");
    let body = format!(r#"{{"note": {}}}"#, objects(1_600_000));
    for (title, part) in SECTIONS {
        let section = ROUTES.split("\n## ").find(|it| it.lines().next() == Some(title)).unwrap();
        let routes = section.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
        let routes: Vec<_> = routes.filter(|it| it.starts_with('P')).collect();
        assert!(routes.len() > 4, "{title} has {routes:?}");
        for route in routes {
            let has_records = OF_RECORDS.iter().any(|path| route == format!("POST {path}"));
            for (status, answer) in platform.flood(part, route, &body) {
                let is_rejected = status == 413 && answer.contains(SETTING);
                assert!(is_rejected || has_records, "{route}: {status} {answer}");
            }
        }
    }
    platform.check_rejections();
}

#[test]
fn the_largest_bodies_take_turns_and_short_ones_do_not_multiply() {
    let mut platform = Platform::start("");
    let stream = "CREATE STREAM s (a ARRAY<STRUCT<b INT>>) \
                  WITH (kafka_topic='1', partitions=1, value_format='JSON');";
    let created =
        ask(&platform.address("sql"), "POST /ksql", "", &json!({"ksql": stream}).to_string());
    assert_eq!(created.0, 200, "{created:?}");
    let produce = "POST /v3/clusters/{cluster}/topics/{topic}/records";

    let own = format!(r#"{{"title": "{{client}}", "examples": {}}}"#, objects(650_000));
    let own = json!({"type": "JSONSCHEMA", "subject": "s{client}", "schema": own, "data": 1});
    let properties = format!(r#"{{"a": {}}}"#, objects(1_000_000));
    for (part, route, body, success) in [
        (
            "registry",
            "PUT /config/a",
            format!(r#"{{"compatibility": "FULL", "note": {}}}"#, objects(1_400_000)),
            "FULL",
        ),
        ("registry", "POST /subjects/tagged/versions", tagged(17_000), r#""version":1"#),
        ("rest", produce, record(&objects(1_000_000)), r#""error_code":200"#),
        ("rest", produce, json!({"value": own}).to_string(), r#""error_code":200"#),
        (
            "sql",
            "POST /ksql",
            format!(r#"{{"ksql": "SHOW STREAMS;", "streamsProperties": {properties}}}"#),
            r#""@type":"streams""#,
        ),
    ] {
        let answers = platform.flood(part, route, &body);
        let (served, others): (Vec<_>, Vec<_>) =
            answers.iter().partition(|it| it.1.contains(success));
        assert!(!served.is_empty(), "{route}: {others:?}");
        assert!(others.iter().all(|it| it.1.contains("Try again")), "{route}: {others:?}");
    }

    let config = json!({"connector.class": "FileStreamSink", "transforms": "a,".repeat(50_000)});
    let schema =
        json!({"schemaType": "JSON", "schema": format!(r#"{{"const": {}}}"#, objects(1_900_000))});
    let rows = format!(r#"{{"target": "s"}} {{"a": [{}{{}}]}}"#, r#"{"b":1},"#.repeat(600_000));
    let too_many_tags = "The metadata and rules are too large";
    let validate = "PUT /connector-plugins/FileStreamSink/config/validate";
    for (part, route, body, setting) in [
        ("connect", validate, config.to_string(), SETTING),
        ("registry", "POST /subjects/a/versions", schema.to_string(), SETTING),
        ("registry", "POST /subjects/a/versions", tagged(45_000), too_many_tags),
        (
            "registry",
            "PUT /config/b",
            tagged(45_000).replace("metadata", "defaultMetadata"),
            too_many_tags,
        ),
        ("rest", produce, record(&objects(1_200_000)), "producer.max.request.size"),
        ("sql", "POST /inserts-stream", rows, SETTING),
    ] {
        for (status, answer) in platform.flood(part, route, &body) {
            assert!(answer.contains(setting), "{route}: {status} {answer}");
        }
    }
}

#[test]
fn a_request_that_grows_beyond_its_estimate_is_stopped() {
    let mut platform = Platform::start(&format!("--sql-set {SETTING}=8388608"));
    let copies: String = (0..100).map(|n| format!("DEFINE v{n} = '${{v}}';")).collect();
    let variables = format!("DEFINE v = '{}'; {copies}", "x".repeat(100_000));
    for script in [variables, "SHOW PROPERTIES;".repeat(5_000)] {
        let body = json!({"ksql": script}).to_string();
        let (status, answer) = ask(&platform.address("sql"), "POST /ksql", "", &body);
        assert!(
            status == 413 && answer.contains("statementText") && answer.contains(SETTING),
            "{status}"
        );
    }
}

fn long_schema(number: usize) -> String {
    let doc = "x".repeat(200_000);
    let schema = json!({"type": "record", "name": format!("r{number}"), "doc": doc, "fields": []});
    json!({"schema": schema.to_string()}).to_string()
}

/// Each of these is at least twice as large as its budget's own share.
#[test]
fn under_a_limit_the_services_borrow_from_the_pool() {
    let mut platform = Platform::start("--set memory.limit.bytes=268435456");
    let mut send = |part: &str, request: &str, body: &str| {
        let (status, answer) = ask(&platform.address(part), request, "", body);
        assert!(status < 300, "{request}: {status} {answer:.500}");
        answer
    };
    for number in 0..50 {
        send("registry", &format!("POST /subjects/s{number}/versions"), &long_schema(number));
    }
    let connector = json!({
        "connector.class": "headwater.GeneratorConnector",
        "kafka.topic": "generated",
        "iterations": "1",
        "tasks.max": "30",
    });
    send("connect", "PUT /connectors/wide/config", &connector.to_string());
    for _ in 0..14 {
        send("rest", "POST /consumers/readers", "{}");
    }
    for (part, holder) in [
        ("registry", r#"budget="schemas",holder="s"#),
        ("connect", r#"budget="connectors",holder="wide""#),
        ("rest", r#"budget="rest_consumers",holder="User:ANONYMOUS in readers""#),
    ] {
        let metrics = send(part, "GET /metrics", "");
        assert!(metrics.contains(holder), "{metrics}");
    }
}

#[test]
fn a_service_without_a_broker_reports_its_refusals_and_stays_ready() {
    let [one, other] = [(); 2].map(|()| TempDir::new().unwrap());
    let line = format!("{BROKER} --without {}", PARTS[1..].join(","));
    let mut broker = Running::start(&mut program(&one, &line));
    let line = format!(
        "registry --listen 0 --bootstrap-server {} --set max.state.memory.size=1000",
        broker.broker()
    );
    let mut alone = Running::start(&mut program(&other, &line));
    let registry = alone.registry();
    let (status, answer) = ask(&registry, "POST /subjects/a/versions", "", &long_schema(0));
    assert!(status == 422 && answer.contains("max.state.memory.size"), "{answer:.500}");
    block_until(|| match ask(&registry, "GET /readyz", "", "") {
        (200, text) if text.starts_with("ready\nmemory_refused: schemas") => Ok(()),
        answer => Err(format!("{answer:?}")),
    });
}
