//! Kafka's users at the console.

use crate::support::*;
use headwater_client::admin::ScramHash;
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_user_loses_her_session_and_her_streams() {
    let site = Site::with_acls();
    site.admin.set_scram_password("dora", ScramHash::Sha256, "dora-secret", 4096).await.unwrap();
    site.fill("orders", &[]).await;
    site.allow(&[("dora", "READ topic orders")]).await;
    let form = site.console_with_form("").await;
    let wrong = json!({"user": "dora", "password": "mistyped"});
    assert_eq!(form.call("session.login", wrong).await.0, 403);
    let alice = form.log_in("alice").await;
    let pages =
        [form.log_in("dora").await, site.console_as_node(&site.kafka_login()).await.of("dora")];
    let mut streams = Vec::new();
    for page in &pages {
        let (_, mut live) = page.open("records/live", &records_of("orders")).await;
        assert!(line(&mut live).await.starts_with(r#"{"item""#));
        streams.push(live);
    }
    assert_eq!(pages[0].call("topics.delete", json!({"name": "orders"})).await.0, 403);

    site.admin.delete_scram_password("dora", ScramHash::Sha256).await.unwrap();
    for (page, live) in pages.iter().zip(streams) {
        assert!(rest(live).await.contains("The login has ended"));
        assert_eq!(page.call("about", json!({})).await.0, 401);
    }
    assert!(alice.ok("about", json!({})).await.contains(r#""user":"alice""#));

    let lines = audit_lines("User:dora").join("\n");
    for expected in [
        r#"address=127.0.0.1 action="log in" object="console" outcome="succeeded""#,
        r#"action="delete a topic" object="topic orders" outcome="denied: "#,
        r#"action="log out" object="console" outcome="the brokers no longer accept the password""#,
    ] {
        assert!(lines.contains(expected), "{lines}");
    }
    assert!(!audit_lines(r#"action="log in" outcome="denied""#).is_empty());
    assert!(audit_lines("mistyped").is_empty());
}
