//! Each call of the API.

use crate::{impatient, record};
use headwater_registry_client::formats::framing::SchemaId;
use headwater_registry_client::{Compatibility, Deleted, Deletion, Mode, Reference, Version};

#[tokio::test(flavor = "multi_thread")]
async fn a_subject_is_registered_checked_configured_and_deleted() {
    let registry = headwater_registry::testing::start().await.unwrap();
    let (client, subject) = (impatient(&registry.url()), "a/b ü?");
    let (first, second) = (record("A", ""), record("A", r#"{"name":"x","type":"int"}"#));
    let id = client.register(subject, &first).await.unwrap();
    let found = client.lookup(subject, &first).await.unwrap();
    assert_eq!((found.subject.as_str(), found.version, found.id), (subject, 1, id));
    assert_eq!(client.by_id(id).await.unwrap(), first);
    let guid = found.guid.unwrap();
    assert_eq!(client.by_guid(&guid).await.unwrap(), first);
    assert_eq!(client.subjects_of("", id, Deleted::Hidden).await.unwrap(), [subject]);
    assert!(client.subjects_of("", id + 1, Deleted::Hidden).await.unwrap_err().is_not_found());

    let verdict = client.check(subject, &second, None).await.unwrap();
    assert!(
        !verdict.is_compatible
            && verdict.messages.concat().contains("READER_FIELD_MISSING_DEFAULT_VALUE"),
        "{verdict:?}"
    );
    assert_eq!(client.register(subject, &second).await.unwrap_err().code(), Some(40901));
    assert_eq!(client.config(Some(subject)).await.unwrap(), None);
    client.set_config(Some(subject), &Compatibility::Forward.into()).await.unwrap();
    assert_eq!(
        client.config(Some(subject)).await.unwrap().unwrap().compatibility,
        Some(Compatibility::Forward)
    );
    assert!(client.check(subject, &second, Some(Version::Latest)).await.unwrap().is_compatible);
    client.register(subject, &second).await.unwrap();
    client.delete_config(Some(subject)).await.unwrap();

    client.set_mode(Some(subject), Mode::ReadOnly).await.unwrap();
    assert_eq!(client.mode(Some(subject)).await.unwrap(), Some(Mode::ReadOnly));
    assert_eq!(
        client.delete_version(subject, 1, Deletion::Soft).await.unwrap_err().code(),
        Some(42205)
    );
    client.delete_mode(subject).await.unwrap();
    client.delete_version(subject, 1, Deletion::Soft).await.unwrap();
    assert_eq!(client.versions(subject, Deleted::Hidden).await.unwrap(), [2]);
    assert_eq!(client.versions(subject, Deleted::Included).await.unwrap(), [1, 2]);
    assert!(client.subjects_of("", id, Deleted::Hidden).await.unwrap().is_empty());
    assert_eq!(client.subjects_of("", id, Deleted::Included).await.unwrap(), [subject]);
    let holder = client.subject_with_guid(&guid, vec![subject.to_owned()]).await.unwrap();
    assert_eq!(holder.as_deref(), Some(subject));
    assert_eq!(client.delete_subject(subject, Deletion::Soft).await.unwrap(), [2]);
    assert_eq!(client.subjects("a/", Deleted::Included).await.unwrap(), [subject]);
    client.delete_subject(subject, Deletion::Permanent).await.unwrap();
    assert!(
        client
            .version(subject, Version::Latest, Deleted::Included)
            .await
            .unwrap_err()
            .is_not_found()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn references_resolve_through_several_levels() {
    let registry = headwater_registry::testing::start().await.unwrap();
    let client = impatient(&registry.url());
    client.register("c", &record("C", "")).await.unwrap();
    let b =
        record("B", r#"{"name":"c","type":"C"}"#).with_references([Reference::new("C", "c", 1)]);
    client.register("b", &b).await.unwrap();
    let a = record("A", r#"{"name":"b","type":"B"},{"name":"c","type":"C"}"#);
    let id = client.register("a", &a.with_references([Reference::new("B", "b", 1)])).await.unwrap();
    assert_eq!(client.schema(SchemaId::Id(id)).await.unwrap().field_names(), ["b", "c"]);
}
