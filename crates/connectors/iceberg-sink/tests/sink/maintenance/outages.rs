//! A full bucket and lost answers, at each kind of upload of an append and of a merge.

use super::*;
use crate::mock::FailedUpload;

fn failures() -> impl Iterator<Item = FailedUpload> {
    // The S3 client itself repeats a request after a 500.
    let answers = [
        (403, "QuotaExceeded", false),
        (400, "RequestTimeout", true),
        (500, "InternalError", true),
    ];
    [".parquet", ".avro", ".metadata.json"].into_iter().flat_map(move |suffix| {
        answers.map(|(status, code, is_stored)| FailedUpload { suffix, status, code, is_stored })
    })
}

async fn open(mock: &Mock) -> Writer {
    mock.state.lock().has_conditional_writes = true;
    let pairs = format!(
        "{FILE_PER_RECORD} catalog.s3.endpoint=http://127.0.0.1:{} catalog.s3.path-style-access=true
         catalog.s3.access-key-id=key catalog.s3.secret-access-key=secret control.commit.interval-ms=3600000",
        mock.port
    );
    Writer::open(&built_in("s3://lake/tables", &pairs), 0).await.unwrap()
}

/// The rows of the current snapshot.
fn rows(mock: &Mock) -> Vec<String> {
    let file = |name: &str| mock.object(&format!("s3://lake/tables/db/t/metadata/{name}").into());
    let hint = String::from_utf8(file("version-hint.text")).unwrap();
    let table: Json = serde_json::from_slice(&file(&format!("v{hint}.metadata.json"))).unwrap();
    let head = table["snapshots"].as_array().unwrap().last().unwrap();
    mock.rows_in(&mock.avro(&head["manifest-list"].as_str().unwrap().into()))
}

#[tokio::test]
async fn a_failed_upload_of_an_append_loses_and_repeats_no_row() {
    for failure in failures() {
        let mock = Mock::start().await;
        let mut writer = open(&mock).await;
        writer.commit(0..1).await;
        mock.state.lock().failed_upload = Some(failure);
        if let Err(error) = write(&mut writer.task, &numbered(1..3)).await {
            assert!(error.is_transient() && error.to_string().contains(failure.suffix), "{error}");
        }
        assert!(mock.state.lock().failed_upload.is_none());
        open(&mock).await.commit(0..4).await;
        assert_eq!(rows(&mock), numbered_rows(0..4), "{failure:?}");
    }
}

#[tokio::test]
async fn a_merge_is_committed_once_after_a_failed_upload_and_deletes_nothing() {
    for failure in failures() {
        let mock = Mock::start().await;
        let mut writer = open(&mock).await;
        writer.commit(0..40).await;
        mock.state.lock().failed_upload = Some(failure);
        writer.settle().await.unwrap();
        assert!(mock.state.lock().failed_upload.is_none());
        assert_eq!(writer.warning().contains(failure.suffix), failure.status != 500, "{failure:?}");
        writer.commit(40..41).await;
        writer.settle().await.unwrap();
        assert_eq!((writer.fact("merges"), writer.warning().contains("failed")), (1.into(), false));
        assert_eq!(rows(&mock), numbered_rows(0..41), "{failure:?}");
        assert_eq!(mock.state.lock().traffic.deletions, 0);
    }
}
