//! Asks each route of the services, and the admin port.

use super::pages::{self, own_file};
use super::{ADMIN, Site, Texts, User};
use crate::support::{PATIENCE, ask, exchange};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// The services by their chapters of the reference page.
const SERVICES: [(&str, &str); 5] = [
    ("Schema registry", "REGISTRY"),
    ("REST proxy", "REST"),
    ("Connect", "CONNECT"),
    ("SQL routes", "SQL"),
    ("Console", "CONSOLE"),
];
const OF_EACH_SERVICE: [&str; 4] = ["GET /metrics", "GET /healthz", "GET /readyz", "GET /whoami"];
const READING: &str = r#""start":"oldest","is_committed_only":false,"formats":{"key":"detect","value":"detect","headers":"detect"}"#;
/// A response without an end is read for about so long.
const STREAM_TIME: Duration = Duration::from_secs(1);

pub fn ask_all(site: &Site, user: User) -> Texts {
    let (page, bodies) = (pages::reference("permissions"), own_file("bodies.txt"));
    let route_count =
        page.lines().filter(|row| row.starts_with("| `") && row.contains(" /")).count();
    let (mut texts, mut asked) = (Texts::default(), 0);
    let login =
        format!("authorization: Basic {}\r\n", STANDARD.encode(format!("{}:{}", user.0, user.1)));
    let cluster: Value =
        ask(site.variable("REST"), "GET /v3/clusters", &login, "").1.parse().unwrap();
    let cluster = cluster["data"][0]["cluster_id"].as_str().unwrap();
    for (chapter, service) in SERVICES {
        let address = site.variable(service);
        let login = if service == "CONSOLE" { log_in(address, user) } else { login.clone() };
        let rows = pages::section(&page, chapter).lines().filter(|row| row.starts_with("| `"));
        let mut routes: Vec<_> = rows.map(|row| row.split('`').nth(1).unwrap()).collect();
        asked += routes.len();
        routes.extend(OF_EACH_SERVICE);
        routes.sort_by_key(|route| (route.ends_with("logout"), route.starts_with("DELETE")));
        for route in routes {
            let body = pages::lines(&bodies).filter_map(|line| line.split_once(' '));
            let body = body.filter(|it| route.ends_with(it.0)).max_by_key(|it| it.0.len());
            let body = if route.starts_with("GET") { "" } else { body.map_or("{}", |it| it.1) };
            for (request, body) in requests(site, &route.replace("{cluster}", cluster), body) {
                let response = send(address, &request, &login, &body);
                assert!(
                    !response[9..].starts_with("401") || route.contains("session."),
                    "{request}: {response}"
                );
                texts.add(format!("{}: {service} {request}", user.0), response);
            }
        }
    }
    assert_eq!(asked, route_count, "the reference page has another service");
    // The admin port has no caller, so it may name each topic.
    if user == ADMIN {
        for request in
            ["GET /metrics", "GET /readyz", "GET /log-level", "PUT /log-level", "POST /compact"]
        {
            let login = "authorization: Bearer hush-wrong\r\n";
            texts.add(
                format!("admin port {request}"),
                send(site.variable("ADMIN"), request, login, ""),
            );
        }
    }
    texts
}

fn log_in(console: &str, (user, password): User) -> String {
    let login = json!({"user": user, "password": password}).to_string();
    let head = exchange(console, "POST /api/session.login", "", &login).0;
    format!("cookie: {}\r\n", head.split_once("set-cookie: ").unwrap().1.split(';').next().unwrap())
}

/// The requests for one route, with their bodies. One about a connector is repeated for each connector.
fn requests(site: &Site, route: &str, body: &str) -> Vec<(String, String)> {
    let reads = route.starts_with("GET");
    let own = |name: &'static str| if reads { name } else { "team-spare" };
    let segments = route.split('/').map(|segment| match segment {
        "{topic}" | "{table}" => own("team"),
        "{group}" if route.contains("/consumer-groups/") => "team-live",
        "{group}" => "team-rest",
        "{subject}" if reads => "team-avro-value",
        "{subject}" => "team-spare-value",
        "{connector}" => own("$NAME"),
        "{class}" => "$CLASS",
        "{namespace}" => "headwater",
        "{name}" => "sasl.jaas.config",
        "{task}" | "{partition}" => "0",
        _ if segment.starts_with('{') => "1",
        _ => segment,
    });
    let mut request = segments.collect::<Vec<_>>().join("/");
    match route {
        "GET /connectors" => request += "?expand=info&expand=status",
        "GET /api/records/download" => {
            let query = format!(r#"{{"topic":"connect-configs",{READING}}}"#);
            request += &format!(
                "?kind=csv&query={}",
                query.replace('"', "%22").replace('{', "%7B").replace('}', "%7D")
            );
        }
        _ => {}
    }
    let body = body.replace("$READING", READING);
    let mut all = Vec::new();
    for (class, config) in &site.connectors {
        let mut config = config.clone();
        config["name"] = json!("team-spare");
        for name in [format!("team-{class}"), format!("team-{class}-all"), "team-sink".to_owned()] {
            let fill = |text: &str| {
                text.replace("$NAME", &name)
                    .replace("$CLASS", class)
                    .replace("$CONNECTOR", &config.to_string())
            };
            all.push((fill(&request), fill(&body)));
        }
    }
    if reads && request.contains("/v3/") && request.contains("/topics/team/") {
        all.push((request.replace("/team/", "/-/").replace("/0/", "/-/"), body));
    }
    all.sort();
    all.dedup();
    all
}

/// Gives the whole response.
fn send(address: &str, request: &str, login: &str, body: &str) -> String {
    let is_v2 = request.contains(" /consumers/");
    let kind = if is_v2 { "application/vnd.kafka.v2+json" } else { "application/json" };
    let mut stream = TcpStream::connect(address).unwrap();
    let length = body.len();
    write!(stream, "{request} HTTP/1.0\r\ncontent-type: {kind}\r\ncontent-length: {length}\r\n{login}\r\n{body}").unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut response = vec![0; "HTTP/1.0 200".len()];
    stream.read_exact(&mut response).unwrap();
    let is_endless =
        request.ends_with("/live") || request.ends_with("/records") && request.contains("/v3/");
    if is_endless {
        let (end, mut chunk) = (Instant::now() + STREAM_TIME, [0; 4096]);
        stream.set_read_timeout(Some(STREAM_TIME)).unwrap();
        while let Ok(count @ 1..) = stream.read(&mut chunk) {
            response.extend(&chunk[..count]);
            if Instant::now() >= end {
                break;
            }
        }
    } else if let Err(error) = stream.read_to_end(&mut response) {
        panic!("{request}: {error}");
    }
    String::from_utf8_lossy(&response).into_owned()
}
