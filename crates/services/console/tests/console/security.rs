//! The forms for users, ACLs and quotas.

use crate::support::Site;
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_one_of_two_admins_creates_a_user() {
    let site = Site::start("");
    let console = site.console_with_form("").await;
    let (alice, bob) = (console.log_in("alice").await, console.log_in("bob").await);
    let user = |password: &str| json!({"name": "newcomer", "password": password, "is_new": true});
    let (first, second) =
        tokio::join!(alice.call("users.set", user("one")), bob.call("users.set", user("two")));
    let mut statuses = [first.0, second.0];
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 409], "{first:?} {second:?}");
    bob.ok("users.set", json!({"name": "newcomer", "password": "three"})).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_form_refuses_a_name_that_matches_nobody() {
    let site = Site::start("");
    let page = site.console_with_form("").await.log_in("alice").await;
    let acl = |principal: &str, kind: &str, name: &str| {
        json!([{"principal": principal, "host": "*", "operation": "read", "kind": kind, "name": name,
            "is_prefix": false, "denies": true}])
    };
    let quota = |kind: &str, name: &str| json!({"quota": {"entity": {kind: name}, "limits": {"producer_byte_rate": 9}}, "was": {}});
    for (call, input, said) in [
        ("users.set", json!({"name": "bob ", "password": "p"}), "write 'bob'"),
        ("quotas.set", quota("user", "al "), "write 'al'"),
        ("quotas.set", quota("client-id", "app-*"), "would match no client id"),
        ("acls.add", acl("User: al", "topic", "t"), "write 'al'"),
        ("acls.add", acl("User:", "topic", "t"), "is missing"),
        ("acls.add", acl("User:al", "topic", "shop-orders, hr-salaries"), "one ACL for each"),
        ("acls.add", acl("User:al", "group", "shop-*"), "would match no group"),
    ] {
        let (status, text) = page.call(call, input).await;
        assert!(status == 400 && text.contains(said), "{call}: {status} {text}");
    }
}
