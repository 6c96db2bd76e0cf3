//! Tests the store options, operations on an in-memory store, and the handling of errors from a local test server.

use crate::explain::{Action, explain};
use crate::open;
use crate::options::{Cloud, Options, target};
use crate::store::{CloudStore, PART_BYTES};
use bytes::Bytes;
use headwater_tier::{Error, ErrorKind, Store, StoreSettings, Version};
use object_store::memory::InMemory;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, mpsc};

const SECRET: &str = "hunter2";

fn settings(url: &str, options: &str) -> StoreSettings {
    StoreSettings { url: url.into(), options: Some(options.into()), ..StoreSettings::default() }
}

fn with_keys(endpoint: &str, options: &str) -> StoreSettings {
    StoreSettings {
        endpoint: Some(endpoint.into()),
        region: Some("here".into()),
        access_key_id: Some("me".into()),
        secret_access_key: Some(SECRET.into()),
        ..settings("s3://bucket/prefix", options)
    }
}

fn options(settings: &StoreSettings, variables: &str) -> Result<Options, Error> {
    let variable = |name: &str| {
        let mut pairs = variables.split_whitespace();
        pairs.find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')).map(str::to_owned)
    };
    target(settings, &variable).map(|target| target.options)
}

#[test]
fn the_environment_fills_only_what_the_settings_leave_open() {
    let variables = "AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b AWS_SESSION_TOKEN=c AWS_REGION=d \
                     AWS_ENDPOINT_URL_S3=https://e.test AWS_SKIP_SIGNATURE=true";
    let own = with_keys("http://127.0.0.1:1/", "");
    assert_eq!(options(&own, variables), options(&own, ""));
    assert_eq!(options(&own, "").unwrap()["aws_endpoint"], "http://127.0.0.1:1");
    assert_eq!(options(&own, "").unwrap()["allow_http"], "true");
    let open = options(&settings("s3://bucket", " Region = f ,"), variables).unwrap();
    let values: Vec<&str> = open.values().map(String::as_str).collect();
    assert_eq!(values, ["a", "bucket", "true", "https://e.test", "f", "b", "c"]);

    let variables = "AZURE_STORAGE_ACCOUNT_NAME=a AZURE_STORAGE_ACCESS_KEY=b";
    let azure = options(&settings("az://box/p", "sas_token=sig=c"), variables).unwrap();
    assert_eq!(azure.values().map(String::as_str).collect::<Vec<_>>(), ["box", "a", "sig=c"]);
    let google = options(&settings("gs://b/p", ""), "GOOGLE_APPLICATION_CREDENTIALS=/f").unwrap();
    assert_eq!(google["google_application_credentials"], "/f");
    assert!(options(&settings("s3://b", ""), "AWS_EC2_METADATA_DISABLED=true").is_err());
}

#[test]
fn bad_settings_are_rejected_without_revealing_their_values() {
    let local = "http://127.0.0.1:1";
    let url = |url: &str| StoreSettings { url: url.into(), ..with_keys(local, "") };
    for (settings, part) in [
        (url("s3://me:hunter2@bucket/p"), "storage.url"),
        (url("s3://bucket/p?key=hunter2"), "storage.url"),
        (url("s3://bucket/../p"), "storage.url"),
        (url("s3:///p"), "storage.url"),
        (url("hunter2"), "storage.url"),
        (url("gs://bucket/p"), "does not use it"),
        (with_keys("http://me:hunter2@127.0.0.1:1", ""), "aws_endpoint"),
        (with_keys(local, "token=a,hunter2=b"), "entry 2"),
        (with_keys(local, "token=hunter2\nb"), "aws_session_token"),
        (with_keys(local, "sse_kms_key_id=hunter2"), "aws_server_side_encryption"),
        (with_keys(local, "timeout=hunter2x"), "refuses the option timeout: "),
        (with_keys(local, "timeout=60"), "give a unit"),
        (with_keys("http://127.0.0.1:1/bucket/", ""), "leave out the bucket"),
        (with_keys("http://127.0.0.1:1/bucket/hunter2", ""), "leave out the bucket"),
        (StoreSettings { access_key_id: None, ..with_keys(local, "") }, "together"),
    ] {
        let error = open(&settings).err().unwrap();
        assert_eq!(error.kind, ErrorKind::Misconfigured);
        assert!(error.message.contains(part) && !error.message.contains(SECRET), "{error}");
    }
}

#[test]
fn an_endpoint_may_have_a_path_that_does_not_repeat_the_bucket() {
    for (endpoint, given) in [
        ("http://127.0.0.1:1/s3", ""),
        ("http://127.0.0.1:1/bucket", "virtual_hosted_style_request=true"),
    ] {
        assert_eq!(options(&with_keys(endpoint, given), "").unwrap()["aws_endpoint"], endpoint);
    }
}

#[test]
fn the_other_clouds_accept_their_options() {
    let endpoint = Some("http://127.0.0.1:1".to_owned());
    let google = settings("gs://bucket/p", "bearer_token=t,disable_system_certificates=true");
    let azure = settings("az://box/p", "account_name=me,account_key=a2V5");
    for settings in [google, azure] {
        assert_eq!(open(&StoreSettings { endpoint: endpoint.clone(), ..settings }).err(), None);
    }
}

#[test]
fn objects_of_any_size_are_written_read_and_listed() {
    let store = CloudStore::new(Box::new(InMemory::new()), "a/b".to_owned(), Cloud::Amazon);
    let first = store.put_if("cluster.json", "1".into(), None).unwrap();
    store.put_if("cluster.json", "2".into(), Some(&first)).unwrap();
    for outdated in [None, Some(&first)] {
        let error = store.put_if("cluster.json", "3".into(), outdated).unwrap_err();
        assert_eq!(error.kind, ErrorKind::Conflict);
    }
    let all = Bytes::from((0..=250u8).collect::<Vec<u8>>().repeat(2 * PART_BYTES / 250));
    for size in [0, 5, PART_BYTES, 2 * PART_BYTES + 1] {
        let mut parts = all[..size].chunks(3 << 20).map(|part| all.slice_ref(part));
        store.upload("t/0/x.log", &mut || Ok(parts.next())).unwrap();
        assert!(store.get("t/0/x.log", size as u64).unwrap().0 == all.slice(..size), "{size}");
    }
    let end = 2 * PART_BYTES as u64 + 1;
    assert_eq!(store.get_range("t/0/x.log", 1..3).unwrap(), all.slice(1..3));
    assert_eq!(store.get("t/0/x.log", end - 1).err().unwrap().kind, ErrorKind::Damaged);
    assert_eq!(store.get_range("t/0/x.log", 1..end + 1).err().unwrap().kind, ErrorKind::Damaged);
    let mut read = Vec::new();
    store.get_ranges("t/0/x.log", 1, &[2, 5], &mut |bytes| read.push(bytes)).unwrap();
    let short = store.get_ranges("t/0/x.log", end - 3, &[2, 2], &mut |bytes| read.push(bytes));
    assert_eq!(short.unwrap_err().kind, ErrorKind::Damaged);
    let last = 2 * PART_BYTES;
    assert_eq!(read, [all.slice(1..3), all.slice(3..8), all.slice(last - 2..last)]);
    assert_eq!(store.list("").unwrap(), ["cluster.json", "t/"]);
    assert_eq!(store.list("t/0/").unwrap(), ["x.log"]);
    let uploaded_ms = store.write_times("t/0/").unwrap()["x.log"].unsigned_abs();
    let uploaded = std::time::UNIX_EPOCH + std::time::Duration::from_millis(uploaded_ms);
    assert!(uploaded.elapsed().unwrap().as_secs() < 3_600);
    store.delete("t/0/x.log").unwrap();
    assert_eq!(store.get("t/0/x.log", 1).unwrap_err().kind, ErrorKind::NotFound);
    // The broker may drop the store inside an async task. Check that this does not panic: the store now owns a tokio
    // runtime, and dropping one there normally would.
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(async move { drop(store) });
}

/// Returns a store backed by a mock HTTP server that always responds with `status` and `body`, and a channel that
/// receives each HTTP request line.
fn store_responding_with(status: u16, body: String) -> (Arc<dyn Store>, mpsc::Receiver<String>) {
    store_with(move |_| (status, body.clone()))
}

/// The same with a response that depends on the request's head. Each object has the tag `"1"`.
fn store_with(
    mut respond: impl FnMut(&[String]) -> (u16, String) + Send + 'static,
) -> (Arc<dyn Store>, mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let (sender, requests) = mpsc::channel();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut reader = BufReader::new(stream.unwrap());
            let lines = reader.by_ref().lines().map_while(Result::ok);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let length = head.iter().find_map(|line| line.strip_prefix("content-length: "));
            let mut content = vec![0u8; length.map_or(0, |length| length.parse().unwrap())];
            reader.read_exact(&mut content).unwrap();
            let _ = sender.send(head[0].clone());
            let (status, body) = respond(&head);
            let length = body.len();
            let answer = format!(
                "HTTP/1.1 {status} X\r\netag: \"1\"\r\ncontent-length: {length}\r\n\
                 last-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\nconnection: close\r\n\r\n{body}"
            );
            let _ = reader.get_mut().write_all(answer.as_bytes());
        }
    });
    (open(&with_keys(&endpoint, "")).unwrap(), requests)
}

#[test]
fn each_error_response_maps_to_its_kind_and_leaks_no_secret() {
    use ErrorKind::{Conflict, Damaged, Misconfigured, NotFound, Unavailable};
    for (status, code, read, write, part) in [
        (404, "NoSuchKey", NotFound, Conflict, "key"),
        (404, "NoSuchBucket", Misconfigured, Misconfigured, "storage.url"),
        (403, "SignatureDoesNotMatch", Misconfigured, Misconfigured, "secret.access.key"),
        (403, "AccessDenied", Misconfigured, Misconfigured, "allow it"),
        (412, "PreconditionFailed", Unavailable, Conflict, "412"),
        (409, "ConditionalRequestConflict", Unavailable, Conflict, "409"),
        (416, "InvalidRange", Damaged, Damaged, "cut short"),
        (501, "NotImplemented", Misconfigured, Misconfigured, "conditional writes"),
        (400, "XMinioAdminBucketQuotaExceeded", Unavailable, Unavailable, "the bucket is full"),
        (503, "SlowDown", Unavailable, Unavailable, "SlowDown Sorry"),
    ] {
        let body =
            format!("<Error><Code>{code}</Code><Message>Sorry</Message><T>{SECRET}</T></Error>");
        let (store, _) = store_responding_with(status, body);
        let version = Version { tag: Some("1".to_owned()), id: None };
        for (error, kind) in [
            (store.get_range("key", 0..1).unwrap_err(), read),
            (store.put_if("key", Bytes::new(), Some(&version)).unwrap_err(), write),
        ] {
            assert_eq!(error.kind, kind, "{error}");
            assert!(error.message.contains(part) && !error.message.contains(SECRET), "{error}");
        }
    }
}

#[test]
fn the_errors_of_a_wrong_endpoint_name_the_setting() {
    let (store, _) = store_responding_with(200, String::new());
    let error = store.list("check/").unwrap_err();
    assert!(error.message.contains("without the bucket"), "{error}");
    let source = "received corrupt message of type InvalidContentType".into();
    let error = explain(&object_store::Error::Generic { store: "S3", source }, Action::Read, "key");
    assert!(error.message.contains("scheme and port of remote.log.storage.endpoint"), "{error}");
}

#[test]
fn a_failed_upload_is_aborted() {
    let body =
        "<InitiateMultipartUploadResult><UploadId>7</UploadId></InitiateMultipartUploadResult>";
    let (store, requests) = store_responding_with(200, body.to_owned());
    let stop = Error::new(ErrorKind::Local, "stop");
    let mut parts = [Ok(Some(Bytes::from(vec![0u8; PART_BYTES]))), Err(stop.clone())].into_iter();
    assert_eq!(store.upload("key", &mut || parts.next().unwrap()), Err(stop));
    let requests: Vec<String> = requests.try_iter().collect();
    let starts: Vec<&str> = requests.iter().filter_map(|line| line.split('?').next()).collect();
    let expected = ["POST", "PUT", "DELETE"].map(|method| format!("{method} /bucket/prefix/key"));
    assert_eq!(starts, expected);
}

#[test]
fn a_server_that_never_answers_is_unavailable() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let store = open(&with_keys(&endpoint, "timeout=50ms")).unwrap();
    assert_eq!(store.get("key", 1).unwrap_err().kind, ErrorKind::Unavailable);
}

#[test]
fn a_store_that_takes_only_bare_tags_gets_them_once_the_right_tag_was_refused() {
    let (store, requests) = store_with(|head| {
        let tag = head.iter().find_map(|line| line.strip_prefix("if-match: "));
        (if tag.is_none_or(|tag| tag == "1") { 200 } else { 412 }, String::new())
    });
    let put = |tag: &str| {
        let version = Version { tag: Some(format!("\"{tag}\"")), id: None };
        let written = store.put_if("key", Bytes::new(), Some(&version));
        let puts = requests.try_iter().filter(|line| line.starts_with("PUT")).count();
        (written.map(drop).map_err(|error| error.kind), puts)
    };
    let conflict = (Err(ErrorKind::Conflict), 1);
    assert_eq!(["0", "1", "1", "0"].map(put), [conflict, (Ok(()), 2), (Ok(()), 1), conflict]);
}

#[test]
fn a_throttled_write_is_repeated_and_later_ones_are_spaced() {
    // The client's own retries use up the first three responses.
    let mut statuses = [429; 3].into_iter();
    let (store, requests) = store_with(move |_| (statuses.next().unwrap_or(200), String::new()));
    let began = std::time::Instant::now();
    for _ in 0..2 {
        store.put_if("key", Bytes::new(), None).unwrap();
    }
    assert!(began.elapsed() >= 2 * crate::pacing::CHANGE_GAP);
    assert_eq!(requests.try_iter().count(), 5);
}
