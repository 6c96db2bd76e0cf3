//! Export and import.

use crate::{Gate, impatient, record};
use headwater_registry::testing::start;
use headwater_registry_client::{
    Backup, Compatibility, Config, Deleted, Deletion, Mode, Reference, RegistryClient,
    RegistryError,
};
use serde_json::{Value, json};

/// Has a reference against the order of names, a gap in the ids, deletions, a context, metadata, configs and modes.
async fn filled(client: &RegistryClient) -> Backup {
    client.register("gone", &record("Gone", "")).await.unwrap();
    client.delete_subject("gone", Deletion::Soft).await.unwrap();
    client.delete_subject("gone", Deletion::Permanent).await.unwrap();
    client.register("z", &record("Z", "")).await.unwrap();
    let mut user =
        record("A", r#"{"name":"z","type":"Z"}"#).with_references([Reference::new("Z", "z", 1)]);
    user.metadata = Some(json!({ "properties": { "owner": "billing" } }));
    client.register("a", &user).await.unwrap();
    client.register("a", &record("A", "")).await.unwrap();
    client.delete_version("a", 1, Deletion::Soft).await.unwrap();
    client.delete_subject("z", Deletion::Soft).await.unwrap();
    client.register(":.eu:a", &record("Eu", "")).await.unwrap();
    client.register(":.eu:top", &record("Top", "")).await.unwrap();
    client.delete_subject(":.eu:top", Deletion::Soft).await.unwrap();
    client.delete_subject(":.eu:top", Deletion::Permanent).await.unwrap();
    client.set_config(Some("a"), &Compatibility::Full.into()).await.unwrap();
    client.set_config(Some(":.eu:"), &Compatibility::Forward.into()).await.unwrap();
    client.set_config(None, &Compatibility::None.into()).await.unwrap();
    client.set_mode(Some("a"), Mode::ReadOnly).await.unwrap();
    client.set_mode(None, Mode::ReadOnly).await.unwrap();
    let backup = client.export(&mut |_, _| {}).await.unwrap().0;
    assert_eq!((backup.subject_count(), backup.version_count()), (3, 4));
    serde_json::to_string(&backup).unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_that_is_interrupted_again_and_again_restores_everything() {
    let (source, target) = (start().await.unwrap(), start().await.unwrap());
    let backup = filled(&impatient(&source.url())).await;
    let (gate, direct) = (Gate::to(&target.url()).await, impatient(&target.url()));
    // Each attempt gets one request further.
    for requests in 0.. {
        gate.allow(requests);
        match impatient(&gate.url).import(&backup, &mut |_, _| {}).await {
            Ok(imported) => {
                assert!(imported.kept.is_empty() && requests > 10, "{imported:?}");
                break;
            }
            Err(error) => {
                assert!(matches!(error, RegistryError::Unreachable { .. }), "{requests}: {error}")
            }
        }
    }
    assert_eq!(direct.export(&mut |_, _| {}).await.unwrap().0, backup);
    let again = direct.import(&backup, &mut |_, _| {}).await.unwrap();
    assert_eq!((again.added, again.present), (0, 4));
    assert_eq!(direct.export(&mut |_, _| {}).await.unwrap().0, backup);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_overwrites_nothing() {
    let (source, target) = (start().await.unwrap(), start().await.unwrap());
    let (backup, client) = (filled(&impatient(&source.url())).await, impatient(&target.url()));
    client.register("other", &record("First", "")).await.unwrap();
    client.register("a", &record("Second", "")).await.unwrap();
    let before = client.export(&mut |_, _| {}).await.unwrap().0;
    let Err(RegistryError::Conflicts(conflicts)) = client.import(&backup, &mut |_, _| {}).await
    else {
        panic!("no conflict")
    };
    assert_eq!(
        conflicts,
        [
            "version 1 of a exists with another schema or id",
            "the id 2 of version 1 of z belongs to another schema"
        ]
    );
    assert_eq!(client.export(&mut |_, _| {}).await.unwrap().0, before);

    client.delete_subject("a", Deletion::Soft).await.unwrap();
    client.delete_subject("a", Deletion::Permanent).await.unwrap();
    let imported = client.import(&backup, &mut |_, _| {}).await.unwrap();
    assert_eq!(imported.kept, ["the config of the registry", "the mode of the registry"]);
    assert_eq!(client.versions("a", Deleted::Hidden).await.unwrap(), [2]);
    assert!(client.register("new", &record("New", "")).await.unwrap() > 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_id_of_a_permanently_deleted_schema_is_not_reused() {
    let (source, target) = (start().await.unwrap(), start().await.unwrap());
    let (old, new) = (impatient(&source.url()), impatient(&target.url()));
    for subject in ["a", "top", ":.eu:a", ":.eu:b", ":.eu:top", ":.empty:top"] {
        old.register(subject, &record(subject.rsplit(':').next().unwrap(), "")).await.unwrap();
        if subject.ends_with("top") {
            old.delete_subject(subject, Deletion::Soft).await.unwrap();
            old.delete_subject(subject, Deletion::Permanent).await.unwrap();
        }
    }
    let (backup, notes) = old.export(&mut |_, _| {}).await.unwrap();
    for part in ["without versions", "no aliases", "context '.empty'"] {
        assert!(notes.iter().any(|note| note.contains(part)), "{part}: {notes:?}");
    }
    let mut file = json!(backup);
    let highest_ids = file.as_object_mut().unwrap().remove("highest_ids");
    assert_eq!(highest_ids, Some(json!({ ".": 2, ".eu": 3 })));
    // A file of an older release lacks that member.
    assert_eq!(
        new.import(&file.to_string().parse().unwrap(), &mut |_, _| {}).await.unwrap().added,
        3
    );
    new.import(&backup, &mut |_, _| {}).await.unwrap();
    assert_eq!(new.export(&mut |_, _| {}).await.unwrap().0, backup);
    assert!(new.by_id(2).await.unwrap_err().is_not_found());
    for (subject, id) in [("next", 3), (":.eu:next", 4)] {
        assert_eq!(new.register(subject, &record("Next", "")).await.unwrap(), id);
    }
}

fn config(members: Value) -> Config {
    serde_json::from_value(members).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn contracts_aliases_and_the_global_config_carry_over() {
    let (source, target) = (start().await.unwrap(), start().await.unwrap());
    let (old, new) = (impatient(&source.url()), impatient(&target.url()));
    let mut schema = record("A", "");
    schema.metadata = Some(json!({ "properties": { "key": "k" }, "sensitive": ["key"] }));
    let rule =
        json!({ "name": "r", "kind": "CONDITION", "mode": "WRITE", "type": "CEL", "expr": "true" });
    schema.rule_set = Some(json!({ "domainRules": [rule] }));
    old.register(":.eu:a", &schema).await.unwrap();
    let configs = [
        (":.eu:a", "compatibilityPolicy", json!("LENIENT")),
        (":.eu:b", "alias", json!("a")),
        (":.__GLOBAL:", "validateFields", json!(true)),
    ];
    for (name, member, value) in &configs {
        old.set_config(Some(name), &config(json!({ *member: value }))).await.unwrap();
    }
    old.set_mode(Some(":.eu:"), Mode::ReadOnly).await.unwrap();
    let backup = old.export(&mut |_, _| {}).await.unwrap().0;
    let imported = new.import(&backup, &mut |_, _| {}).await.unwrap();
    assert!(imported.kept.is_empty() && imported.lost.is_empty(), "{imported:?}");
    assert_eq!(new.export(&mut |_, _| {}).await.unwrap().0, backup);
    for (name, member, value) in configs {
        assert_eq!(new.config(Some(name)).await.unwrap().unwrap().others[member], value);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_rejection_names_its_subject_and_a_fix_that_works() {
    let target = start().await.unwrap();
    let client = impatient(&target.url());
    let version = |subject: &str, id: i32, schema: &str| json!({ "subject": subject, "version": 1, "id": id, "schema": schema, "deleted": false });
    let mut file = json!({
        "headwater_schema_export": 1,
        "registry": {},
        "rules": { "a": { "config": { "compatibilityPolicy": "OTHER", "future": 1 }, "mode": "FORWARD" } },
        "versions": [version("a", 3, "\"int\""), version("b", 1, "{"), version("c", 2, "[")],
    });
    let guid = "00000000-0000-0000-0000-000000000001";
    file["versions"][0]["guid"] = guid.into();
    let import = async |file: &Value| {
        client.import(&file.to_string().parse().unwrap(), &mut |_, _| {}).await
    };
    let fails = async |file: &Value, parts: &[&str]| {
        let error = import(file).await.unwrap_err().to_string();
        assert!(parts.iter().all(|part| error.contains(part)), "{error}");
    };
    fails(&file, &["version 1 of b", "version 1 of c", "remove it"]).await;
    file["versions"].as_array_mut().unwrap().truncate(1);
    fails(&file, &["the config of a", "compatibilityPolicy"]).await;
    file["rules"]["a"]["config"]["compatibilityPolicy"] = "STRICT".into();
    fails(&file, &["the mode of a", "Remove that mode"]).await;
    file["rules"]["a"]["mode"] = Value::Null;
    import(&file).await.unwrap();
    for subject in ["a", "b", "c"] {
        assert_eq!(client.mode(Some(subject)).await.unwrap(), None, "{subject}");
    }

    let empty = start().await.unwrap();
    let imported =
        impatient(&empty.url()).import(&file.to_string().parse().unwrap(), &mut |_, _| {}).await;
    let lost = [format!("the GUID {guid} of version 1 of a"), "future in the config of a".into()];
    assert_eq!(imported.unwrap().lost, lost);
}

#[test]
fn a_cut_or_newer_file_is_refused() {
    let error = |text: &str| text.parse::<Backup>().unwrap_err().to_string();
    assert!(error(r#"{"headwater_schema_export":1,"registry":{"#).contains("not a whole export"));
    assert!(error(r#"{"headwater_schema_export":2}"#).contains("format 2"));
}
