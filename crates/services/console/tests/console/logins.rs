//! Kafka's users at the console.

use crate::support::*;
use headwater_client::admin::ScramHash;
use headwater_harness::wait::until;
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

const OLD_KEY: &str = "old-0123456789abcdef0123456789abcdef";
const NEW_KEY: &str = "new-0123456789abcdef0123456789abcdef";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_login_holds_on_each_console_that_has_its_key() {
    let site = Site::with_acls();
    let first = site.console_with_form(&format!("session.keys={OLD_KEY}")).await;
    let rotating = site.console_with_form(&format!("session.keys={NEW_KEY},{OLD_KEY}")).await;
    let rotated = site.console_with_form(&format!("session.keys={NEW_KEY}")).await;
    let alone = site.console_with_form("").await;

    let alice = first.log_in("alice").await;
    assert!(alice.at(&rotating).ok("about", json!({})).await.contains(r#""user":"alice""#));
    assert_eq!(alice.at(&rotating).call("acls.list", json!({})).await.0, 403);
    assert_eq!(alice.at(&rotated).login_status().await, 401);
    assert_eq!(alice.at(&alone).login_status().await, 401);
    assert_eq!(rotating.log_in("bob").await.at(&rotated).login_status().await, 200);

    // A console that has never seen the login rejects the cookie after a logout too.
    let bob = first.log_in("bob").await;
    for page in [alice, bob.at(&rotating)] {
        page.ok("session.logout", json!({})).await;
        assert_eq!(page.login_status().await, 401);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_changed_password_ends_the_login_on_each_console() {
    let (site, keys) = (Site::with_acls(), format!("session.keys={OLD_KEY}"));
    site.admin.set_scram_password("erin", ScramHash::Sha256, "erin-secret", 4096).await.unwrap();
    let first = site.console_with_form(&keys).await;
    let (second, unused) =
        (site.console_with_form(&keys).await, site.console_with_form(&keys).await);
    let login = json!({"user": "erin", "password": "erin-secret"});
    until(async || first.call("session.login", login.clone()).await.0 == 200).await;
    let erin = first.log_in("erin").await;
    assert_eq!(erin.at(&second).login_status().await, 200);

    site.admin.set_scram_password("erin", ScramHash::Sha256, "changed", 4096).await.unwrap();
    for console in [&first, &second] {
        until(async || erin.at(console).login_status().await == 401).await;
    }
    assert_eq!(erin.at(&unused).login_status().await, 401);
    assert!(audit_lines("erin-secret").is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_login_expires_at_the_same_time_on_each_console() {
    let (site, keys) = (Site::with_acls(), format!("session.keys={OLD_KEY}"));
    let brief = site.console_with_form(&format!("{keys} session.lifetime.ms=3000")).await;
    let bob = brief.log_in("bob").await;
    until(async || bob.login_status().await == 401).await;
    assert_eq!(bob.at(&site.console_with_form(&keys).await).login_status().await, 401);
}
