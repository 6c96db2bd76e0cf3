//! Failover, logins and answers that a good registry never gives.

use crate::{PATIENCE, impatient};
use headwater_registry_client::formats::framing::SchemaId;
use headwater_registry_client::{Deleted, RegistryClient, RegistryError};
use parking_lot::Mutex;
use serde_json::json;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

/// Serves requests without a body. Gives its address and the heads of the requests.
async fn serve(
    answer: impl Fn(usize) -> (u16, String) + Send + 'static,
) -> (String, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, heads) =
        (listener.local_addr().unwrap().to_string(), Arc::new(Mutex::new(Vec::new())));
    let seen = Arc::clone(&heads);
    tokio::spawn(async move {
        for number in 0.. {
            let (mut stream, mut head) =
                (BufReader::new(listener.accept().await.unwrap().0), String::new());
            while stream.read_line(&mut head).await.unwrap() > 2 {}
            seen.lock().push(head);
            let (status, body) = answer(number);
            let text = format!(
                "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
            stream.write_all(text.as_bytes()).await.unwrap();
        }
    });
    (address, heads)
}

#[tokio::test]
async fn a_call_goes_on_to_the_next_url_and_stays_there() {
    let (broken, failures) = serve(|_| (503, String::new())).await;
    let (good, heads) = serve(|_| (200, "[2,1]".into())).await;
    let client = impatient(&format!("{broken},http://alice:secret@{good}/apis/ccompat/v7/"));
    for _ in 0..2 {
        assert_eq!(client.versions("a/b c%", Deleted::Hidden).await.unwrap(), [1, 2]);
    }
    let head = heads.lock()[0].clone();
    assert!(head.starts_with("GET /apis/ccompat/v7/subjects/a%2Fb%20c%25/versions?"), "{head}");
    assert!(head.contains("authorization: Basic YWxpY2U6c2VjcmV0\r\n"), "{head}");
    assert_eq!(failures.lock().len(), 1);
    assert!(!failures.lock()[0].contains("authorization"));
    assert!(!format!("{client:?}").contains("secret"));
}

#[tokio::test]
async fn only_passing_failures_are_retried_and_not_for_ever() {
    for (status, requests) in [(500, 3), (429, 3), (401, 1), (302, 1)] {
        let (url, heads) =
            serve(move |_| (status, json!({ "error_code": 50003, "message": "no" }).to_string()))
                .await;
        let settings = [
            ("schema.registry.url", &*url),
            ("max.retries", "2"),
            ("retries.wait.ms", "1"),
            ("bearer.auth.token", "t"),
            PATIENCE,
        ];
        let error = RegistryClient::from_properties(settings).unwrap().by_id(1).await.unwrap_err();
        assert_eq!(
            (error.to_string().as_str(), heads.lock().len()),
            ("no (the registry's error 50003)", requests)
        );
        assert!(heads.lock()[0].contains("authorization: Bearer t\r\n"));
    }
}

#[tokio::test]
async fn a_silent_server_times_out() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = silent.local_addr().unwrap().to_string();
    let settings =
        [("schema.registry.url", &*url), ("max.retries", "0"), ("http.read.timeout.ms", "20")];
    let error = RegistryClient::from_properties(settings).unwrap().by_id(1).await.unwrap_err();
    assert!(matches!(error, RegistryError::Unreachable { .. }), "{error}");
}

#[tokio::test]
async fn only_the_registrys_own_word_makes_an_id_the_records_fault() {
    let unknown = r#"{"error_code":40403,"message":"Schema not found"}"#;
    for (status, body, is_bad) in
        [(404, unknown, true), (404, "<html>", false), (200, "<html>", false), (403, "", false)]
    {
        let (url, _) = serve(move |_| (status, body.into())).await;
        for id in [SchemaId::Id(7), SchemaId::Guid([7; 16].into())] {
            let error = impatient(&url).schema(id).await.unwrap_err();
            assert_eq!(error.is_bad_record(), is_bad, "{error}");
        }
    }
}

#[tokio::test]
async fn endless_references_end() {
    let (url, heads) = serve(|number| {
        let references = json!([{ "name": format!("n{number}"), "subject": "s", "version": 1 }]);
        (200, json!({ "subject": "s", "version": 1, "id": 1, "schema": "\"int\"", "references": references }).to_string())
    })
    .await;
    let error = impatient(&url).schema(SchemaId::Id(1)).await.unwrap_err();
    assert!(error.to_string().contains("more than 1000 schemas"), "{error}");
    assert_eq!(heads.lock().len(), 1_001);
}

#[tokio::test]
async fn a_list_of_subjects_that_the_registry_cuts_is_read_to_its_end() {
    let (url, heads) = serve(|page| {
        let names = (page * 1_000..2_500).take(1_000).map(|number| format!("s{number}"));
        (200, json!(Vec::from_iter(names)).to_string())
    })
    .await;
    assert_eq!(impatient(&url).subjects("", Deleted::Hidden).await.unwrap().len(), 2_500);
    assert!(heads.lock()[2].contains("&offset=2000 "));
}
