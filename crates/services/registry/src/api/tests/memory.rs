//! The budget of the store.

use super::*;
use headwater_settings::{Budget, Memory, Pool, Servers};

pub(super) fn budget(max_bytes: Option<usize>) -> StoredState {
    let account = Pool::of_process().account(Budget::Schemas);
    account.set_max(max_bytes, "a.setting");
    StoredState::of(account)
}

#[test]
fn a_registry_above_its_budget_rejects_only_growth_and_deletions_free_all_bytes() {
    let mut rig = Rig::new();
    let (full, none) = (json!({"compatibility": "FULL"}), json!({"compatibility": "NONE"}));
    let writable = json!({"mode": "READWRITE"});
    rig.call("POST /subjects/a/versions", avro(&["x"])).unwrap();
    rig.call("POST /subjects/b/versions", holder("a", 1)).unwrap();
    rig.call("PUT /config/a", full.clone()).unwrap();
    assert_eq!(Vec::from_iter(rig.store.holders().into_iter().map(|it| it.0)), ["a", "b"]);
    rig.policy.budget = budget(Some(1_000));

    for (line, body) in [
        ("POST /subjects/a/versions", avro(&["x", "y?"])),
        ("POST /subjects/c/versions", avro(&["x"])),
        ("PUT /config/c", full),
        ("PUT /mode/c", writable.clone()),
    ] {
        let (code, message) = rig.call(line, body).unwrap_err();
        assert!(code == 42205 && message.contains("a.setting allows"), "{line}: {message}");
    }
    rig.call("POST /subjects/a/versions", avro(&["x"])).unwrap();
    rig.call("PUT /config/a", none).unwrap();
    rig.call("PUT /mode/a", writable).unwrap();

    rig.ok("DELETE /config/a");
    rig.ok("DELETE /mode/a");
    for subject in ["b", "a"] {
        rig.ok(&format!("DELETE /subjects/{subject}"));
        rig.ok(&format!("DELETE /subjects/{subject}?permanent=true"));
    }
    let mut empty = Rig::new();
    empty.append(r#"{"keytype":"CONTEXT","context":"."}"#, Some("{}")).unwrap();
    assert_eq!(rig.store.bytes, empty.store.bytes);
}

#[test]
fn a_shortage_of_the_pool_is_retriable() {
    let (mut rig, pool) = (Rig::new(), Pool::new(Memory::new(256 << 20, Servers::Both)));
    rig.policy.budget = StoredState::of(pool.account(Budget::Schemas));
    let other_registry = pool.account(Budget::Schemas).charge(256 << 20);
    assert_eq!(rig.call("POST /subjects/a/versions", avro(&["x"])).unwrap_err().0, 503);
    drop(other_registry);
    rig.call("POST /subjects/a/versions", avro(&["x"])).unwrap();
}

#[test]
fn contexts_cannot_use_up_the_budget() {
    let mut rig = Rig::new();
    rig.policy.budget = budget(Some(64_000));
    let mut register = |context: &str, subject: &str| {
        rig.call(&format!("POST /subjects/:.{context}:{subject}/versions"), avro(&["x"]))
    };
    let names = ["a", "b", "c", "d", "e"].map(|letter| letter.repeat(400));
    for name in &names[..4] {
        register(name, "s").unwrap();
    }
    let (code, message) = register(&names[4], "s").unwrap_err();
    assert!(code == 42205 && message.starts_with("The contexts"), "{message}");
    register(&names[0], "t").unwrap();
}
