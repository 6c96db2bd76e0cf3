//! Several clusters in one console.

use crate::support::*;
use serde_json::json;

const FORM: &str = "client.security.protocol=SASL_PLAINTEXT client.sasl.mechanism=PLAIN";

/// The settings of a named cluster with the login form.
fn cluster(name: &str, site: &Site, more: &str) -> String {
    let lines = format!("bootstrap.servers={} {FORM} {more}", site.broker.bootstrap());
    lines.split_whitespace().flat_map(|line| ["clusters.", name, ".", line, " "]).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_cluster_has_its_own_login_topics_and_settings() {
    let (east, west) = (Site::with_acls(), Site::with_acls());
    east.fill("of-east", &[]).await;
    west.fill("of-west", &[]).await;
    let lines = [
        "public.url=https://tools.example/kafka default.cluster=west ".to_owned(),
        "session.keys=0123456789abcdef0123456789abcdef ".to_owned(),
        cluster("east", &east, "read.only=true"),
        cluster("west", &west, ""),
        cluster("broken", &west, "connect.url=http://a,http://b"),
    ];
    let console = console(&lines.concat()).await;

    // Both clusters would accept this user's password.
    let at_east = console.below("/clusters/east").log_in("broker").await;
    assert_eq!(at_east.below("/clusters/west").login_status().await, 401);
    let at_west = console.below("/clusters/west").log_in("broker").await;
    for (page, prefix, own, other) in [
        (&at_east, "/clusters/east", "of-east", "of-west"),
        (&at_east, "/kafka/clusters/east", "of-east", "of-west"),
        (&at_west, "/clusters/west", "of-west", "of-east"),
        (&at_west, "/kafka", "of-west", "of-east"),
        (&at_west, "", "of-west", "of-east"),
    ] {
        let topics = page.below(prefix).ok("topics.list", json!({})).await;
        assert!(topics.contains(own) && !topics.contains(other), "{prefix}: {topics}");
    }

    let (status, text) = at_east.call("topics.delete", json!({"name": "of-east"})).await;
    assert!(status == 403 && text.contains("The cluster east is read-only"), "{text}");
    at_west.ok("topics.delete", json!({"name": "of-west"})).await;
    assert_eq!(audit_lines(r#"object="west: topic of-west" outcome="succeeded""#).len(), 1);

    assert_eq!(at_west.below("/clusters/broken").login_status().await, 503);
    assert_eq!(at_west.below("/clusters/north").login_status().await, 404);
}
