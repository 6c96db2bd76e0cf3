//! Each record once, the upkeep of metadata, and logins.

use crate::*;
use apache_avro::{Codec, Reader, Writer};
use headwater_connector::{Topics, async_trait};
use std::collections::BTreeSet;
use std::sync::Arc;

#[tokio::test]
async fn a_crash_a_zombie_and_a_lost_answer_repeat_nothing() {
    let mock = Mock::start().await;
    let (mut zombie, _) = mock.open("").await;
    write(&mut zombie, &numbered(0..3)).await.unwrap();
    zombie.put(&numbered(3..5)).await.unwrap();
    assert_eq!(Vec::from_iter(zombie.pre_commit().await.unwrap().into_values()), [3]);
    let (mut task, next) = mock.open("").await;
    assert_eq!(next, Some(3));
    for (status, offsets) in [(504, 3..6), (409, 6..8)] {
        mock.state.lock().false_status = Some(status);
        write(&mut task, &numbered(offsets)).await.unwrap();
    }
    assert!(zombie.flush().await.unwrap_err().is_transient());
    assert_eq!(mock.rows("db.t"), numbered_rows(0..8));
    assert_eq!(mock.folder.path().join("db.t/data").read_dir().unwrap().count(), 3);
}

#[tokio::test]
async fn a_rolled_back_or_dropped_table_gets_its_records_again() {
    let mock = Mock::start().await;
    let (mut task, _) = mock.open("").await;
    write(&mut task, &numbered(0..2)).await.unwrap();
    let earlier = mock.table("db.t")["refs"].clone();
    write(&mut task, &numbered(2..4)).await.unwrap();
    mock.state.lock().tables.get_mut("db.t").unwrap()["refs"] = earlier;
    assert!(write(&mut task, &numbered(4..5)).await.unwrap_err().is_transient());
    let (mut task, next) = mock.open("").await;
    assert_eq!(next, Some(2));
    write(&mut task, &numbered(2..5)).await.unwrap();
    assert_eq!(mock.rows("db.t"), numbered_rows(0..5));
    mock.state.lock().tables.clear();
    assert!(write(&mut task, &numbered(5..6)).await.unwrap_err().is_transient());
    assert_eq!(mock.open("").await.1, None);
}

#[tokio::test]
async fn a_rollback_shows_after_foreign_commits_and_an_expiry() {
    for is_rolled_back in [false, true] {
        let mock = Mock::start().await;
        let (mut task, _) = mock.open("").await;
        write(&mut task, &numbered(0..2)).await.unwrap();
        write(&mut task, &numbered(2..4)).await.unwrap();
        let (mut table, mut log) = (mock.table("db.t"), Vec::new());
        let mut head = table["snapshots"][usize::from(!is_rolled_back)].clone();
        for id in 3..6 {
            head = serde_json::json!({
                "snapshot-id": id, "sequence-number": id,
                "parent-snapshot-id": head["snapshot-id"], "manifest-list": head["manifest-list"],
            });
            table["snapshots"].as_array_mut().unwrap().push(head.clone());
            table["refs"]["main"]["snapshot-id"] = Json::from(id);
            table["last-sequence-number"] = Json::from(id);
            let path = mock.folder.path().join(format!("{id}.metadata.json"));
            std::fs::write(&path, table.to_string()).unwrap();
            log.push(serde_json::json!({"metadata-file": path}));
            table["snapshots"] = Json::Array(vec![head.clone()]);
        }
        log.push(serde_json::json!({"metadata-file": mock.folder.path().join("deleted")}));
        table["metadata-log"] = Json::Array(log);
        mock.state.lock().tables.insert("db.t".to_owned(), table);
        assert_eq!(mock.open("").await.1, Some(if is_rolled_back { 2 } else { 4 }));
        let outcome = write(&mut task, &numbered(4..5)).await;
        assert_eq!(outcome.err().map(|it| it.is_transient()), is_rolled_back.then_some(true));
        let (mut task, next) = mock.open("").await;
        write(&mut task, &numbered(next.unwrap()..6)).await.unwrap();
        assert_eq!(mock.rows("db.t"), numbered_rows(0..6));
    }
}

#[tokio::test]
async fn old_offsets_count_again_only_in_a_new_topic_or_after_a_person_sets_them() {
    let mock = Mock::start().await;
    let settings = settings(mock.port, "");
    for (reason, end) in
        [(StartReason::Continued, 2), (StartReason::Reset, 3), (StartReason::Recreated, 1)]
    {
        let (mut task, _) = open_with(mock.sink(), &settings, reason).await.unwrap();
        write(&mut task, &numbered(0..end)).await.unwrap();
    }
    assert_eq!(mock.rows("db.t"), numbered_rows([0, 1, 2, 0]));
    let offsets = [(("t".into(), 0), Some(7))].into();
    for (offsets, next) in [(Some(&offsets), Some(7)), (None, None)] {
        mock.sink().alter_positions(&settings, "c", "first", offsets).await.unwrap();
        assert_eq!(mock.open("").await.1, next);
    }
}

#[tokio::test]
async fn metadata_stays_small_and_only_unused_files_go() {
    let mock = Mock::start().await;
    let (mut task, _) =
        mock.open("tables.auto-create-props.history.expire.min-snapshots-to-keep=3").await;
    for offset in 0..90 {
        write(&mut task, &numbered(offset..offset + 1)).await.unwrap();
        if offset == 4 {
            let mut state = mock.state.lock();
            let refs = &mut state.tables.get_mut("db.t").unwrap()["refs"];
            refs["kept"] =
                serde_json::json!({"type": "tag", "snapshot-id": refs["main"]["snapshot-id"]});
        }
    }
    assert_eq!(mock.rows("db.t"), numbered_rows(0..90));
    let (table, mut used) = (mock.table("db.t"), BTreeSet::new());
    let snapshots = table["snapshots"].as_array().unwrap();
    assert!(snapshots.len() < 14 && snapshots[0]["sequence-number"] == 5);
    for snapshot in snapshots {
        used.insert(snapshot["manifest-list"].as_str().unwrap().to_owned());
        assert!(manifests(snapshot).len() < 16);
        for manifest in manifests(snapshot) {
            let Avro::String(path) = get(&manifest, "manifest_path") else { panic!() };
            used.insert(path.clone());
        }
    }
    let files = mock.folder.path().join("db.t/metadata").read_dir().unwrap();
    assert_eq!(used, files.map(|it| format!("file://{}", it.unwrap().path().display())).collect());
    let merged =
        Vec::from_iter(entries(&table).into_iter().filter(|it| *get(it, "status") == Avro::Int(0)));
    assert_eq!(merged.len(), 88);
    for entry in merged {
        let Avro::Long(sequence) = get(&entry, "sequence_number") else { panic!() };
        let Avro::Array(bounds) = get(get(&entry, "data_file"), "upper_bounds") else { panic!() };
        assert_eq!(*get(&bounds[0], "value"), Avro::Bytes((sequence - 1).to_le_bytes().into()));
    }
}

#[tokio::test]
async fn each_login_works_and_a_wrong_one_is_explained() {
    let mock = Mock::start().await;
    let signed = "catalog.rest.sigv4-enabled=true catalog.rest.signing-region=eu-north-1
        catalog.rest.secret-access-key=s catalog.rest.access-key-id=";
    for (login, pairs, right) in [
        ("AWS4-HMAC-SHA256 Credential=key/", signed, "key"),
        ("Bearer one", "catalog.token=", "one"),
        ("Bearer one", "catalog.credential=me:", "s&cret"),
    ] {
        mock.state.lock().login = Some(login.to_owned());
        mock.open(&format!("{pairs}{right}")).await;
        let error = mock.try_open(&format!("{pairs}hunter2")).await.err().unwrap();
        assert!(
            !error.is_transient() && error.to_string().contains("check iceberg.catalog."),
            "{error}"
        );
        assert!(!error.to_string().contains("hunter2"));
    }
    let (mut task, _) = mock.open("catalog.credential=me:s&cret").await;
    mock.state.lock().login = Some("Bearer two".to_owned());
    write(&mut task, &numbered(0..1)).await.unwrap();
}

#[tokio::test]
async fn a_forbidden_directory_and_a_missing_file_are_named() {
    let mock = Mock::start().await;
    let (mut task, _) = mock.open("").await;
    write(&mut task, &numbered(0..1)).await.unwrap();
    let refused =
        open_with(IcebergSink::default(), &settings(mock.port, ""), StartReason::Continued).await;
    assert!(refused.err().unwrap().to_string().contains("file.connectors.allowed.paths"));
    let list = mock.table("db.t")["snapshots"][0]["manifest-list"].as_str().unwrap().to_owned();
    std::fs::remove_file(&list["file://".len()..]).unwrap();
    assert!(write(&mut task, &numbered(1..2)).await.unwrap_err().to_string().contains(&list));
}

#[tokio::test]
async fn a_routed_table_that_has_lost_rows_is_reported_and_can_be_filled_again() {
    let pairs = "tables.route-field=id table.db.t.route-regex=.*";
    for is_dropped in [false, true] {
        let (mock, context) = (Mock::start().await, SinkContext::default());
        let mut task = mock.open_in(&context, pairs).await;
        write(&mut task, &numbered(0..1)).await.unwrap();
        let earlier = mock.table("db.t")["refs"].clone();
        write(&mut task, &numbered(1..2)).await.unwrap();
        assert_eq!(context.progress.all()["tables"]["db.t"]["gaps"], 0);
        if is_dropped {
            mock.state.lock().tables.clear();
        } else {
            mock.state.lock().tables.get_mut("db.t").unwrap()["refs"] = earlier;
        }
        write(&mut mock.open_in(&context, pairs).await, &numbered(0..3)).await.unwrap();
        assert_eq!(mock.rows("db.t"), numbered_rows(0..3));
        let facts = context.progress.all();
        assert_eq!(facts["tables"]["db.t"]["gaps"], 1);
        assert_eq!(facts["table_rows"], 3);
    }
}

#[tokio::test]
async fn a_compressed_manifest_list_is_read() {
    for codec in
        [Codec::Deflate(Default::default()), Codec::Snappy, Codec::Zstandard(Default::default())]
    {
        let mock = Mock::start().await;
        let (mut task, _) = mock.open("").await;
        write(&mut task, &numbered(0..1)).await.unwrap();
        let list = mock.table("db.t")["snapshots"][0]["manifest-list"].as_str().unwrap().to_owned();
        let bytes = read(&list.as_str().into());
        let reader = Reader::new(&bytes[..]).unwrap();
        let schema = reader.writer_schema().clone();
        let mut writer = Writer::with_codec(&schema, Vec::new(), codec).unwrap();
        for entry in reader {
            writer.append_value(entry.unwrap()).unwrap();
        }
        std::fs::write(&list["file://".len()..], writer.into_inner().unwrap()).unwrap();
        write(&mut task, &numbered(1..2)).await.unwrap();
        assert_eq!(mock.rows("db.t"), numbered_rows(0..2));
    }
}

#[tokio::test]
async fn a_branch_starts_from_main_and_has_its_own_offsets() {
    let (mock, branch) = (Mock::start().await, "tables.default-commit-branch=audit");
    write(&mut mock.open("").await.0, &numbered(0..1)).await.unwrap();
    write(&mut mock.open(branch).await.0, &numbered(0..3)).await.unwrap();
    assert_eq!((mock.open("").await.1, mock.open(branch).await.1), (Some(1), Some(3)));
    assert_eq!(mock.rows("db.t"), numbered_rows(0..1));
    let audit = mock.table("db.t")["refs"]["audit"].clone();
    mock.state.lock().tables.get_mut("db.t").unwrap()["refs"]["main"] = audit;
    assert_eq!(mock.rows("db.t"), numbered_rows([0, 0, 1, 2]));
}

#[derive(Debug)]
pub struct TopicId(pub &'static str);

#[async_trait]
impl Topics for TopicId {
    async fn id(&self, _: &str) -> Result<Option<String>, Error> {
        Ok(Some(self.0.to_owned()))
    }
}

/// A log that has lost its records from offset 2 on.
#[derive(Debug)]
pub struct Truncated;

#[async_trait]
impl Topics for Truncated {
    async fn id(&self, _: &str) -> Result<Option<String>, Error> {
        Ok(None)
    }

    async fn divergence(
        &self,
        _: &headwater_connector::TopicPartition,
        _: &headwater_connector::SinkPosition,
    ) -> Result<Option<i64>, Error> {
        Ok(Some(2))
    }
}

#[tokio::test]
async fn a_table_gets_only_the_records_from_the_point_of_divergence_on() {
    let (mock, config) = (Mock::start().await, "tables.route-field=id table.db.t.route-regex=.*");
    let mut context = SinkContext::default();
    write(&mut mock.open_in(&context, config).await, &numbered(0..4)).await.unwrap();
    context.topics = Some(Arc::new(Truncated));
    write(&mut mock.open_in(&context, config).await, &numbered(0..3)).await.unwrap();
    assert_eq!(mock.rows("db.t"), numbered_rows([0, 1, 2, 3, 2]));
}

#[tokio::test]
async fn the_offsets_of_another_topic_id_hide_no_record() {
    let mock = Mock::start().await;
    for (id, end) in [("old", 2), ("new", 1), ("new", 3)] {
        let mut context = SinkContext::default();
        context.topics = Some(Arc::new(TopicId(id)));
        let mut task =
            mock.open_in(&context, "tables.route-field=id table.db.t.route-regex=.*").await;
        write(&mut task, &numbered(0..end)).await.unwrap();
    }
    assert_eq!(mock.rows("db.t"), numbered_rows([0, 1, 0, 1, 2]));
}

#[tokio::test]
async fn a_new_table_gets_a_location_if_the_catalog_chooses_none() {
    let mock = Mock::start().await;
    let root = mock.state.lock().location.clone();
    mock.state.lock().glue = Some(Json::Null);
    let error = write(&mut mock.open("").await.0, &numbered(0..1)).await.unwrap_err();
    assert!(error.to_string().contains("set iceberg.catalog.base-location"), "{error}");
    let own = serde_json::json!({"location": format!("{root}/own/")});
    for (glue, path) in [(Some(own), "own/t"), (Some(Json::Null), "base/db/t"), (None, "db.t")] {
        mock.state.lock().glue = glue;
        mock.state.lock().tables.clear();
        let (mut task, _) = mock.open(&format!("catalog.base-location={root}/base")).await;
        write(&mut task, &numbered(0..1)).await.unwrap();
        assert_eq!(mock.table("db.t")["location"], format!("{root}/{path}"));
    }
}

#[tokio::test]
async fn a_catalog_that_cannot_vend_keys_is_used_without_them() {
    let mock = Mock::start().await;
    mock.state.lock().cannot_vend = true;
    write(&mut mock.open("").await.0, &numbered(0..1)).await.unwrap();
    assert_eq!(mock.rows("db.t"), numbered_rows(0..1));
}
