//! Bytes after a key are never ignored in silence.

use super::*;
use headwater_registry::testing::start;

async fn read(converter: &mut Converter, topic: &str, key: Vec<u8>) -> String {
    let key = Bytes::from(key);
    match converter.decode(topic, Some(&key)).await {
        Ok(data) => shown(&data),
        Err(error) => converter.explain_key(topic, Some(&key), error).await.to_string(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_window_after_a_key_is_named() {
    let registry = start().await.unwrap();
    let url = format!("schema.registry.url={}", registry.url());
    let keys = |class, more: &str| {
        Converter::new(class, &properties(&format!("{url} {more}")), Part::Key).unwrap()
    };
    let city = data(record("Key", [("city", of(Type::String))]), vec!["Oslo".into()]);
    let time = 1_700_000_000_000_i64.to_be_bytes();
    for class in ["Json", "JsonSchema", "Protobuf", "Avro"] {
        let (mut converter, mut key) = (keys(class, ""), Vec::new());
        converter.encode(class, &city, &mut key).await.unwrap();
        assert_eq!(read(&mut converter, class, key.clone()).await, "Struct{city=Oslo}");
        for window in [time.to_vec(), time.repeat(2)] {
            let error = read(&mut converter, class, [&key[..], &window].concat()).await;
            assert!(error.contains("windowed table"), "{class}: {error}");
        }
        if class == "Avro" {
            let error = read(&mut converter, class, [&key[..], b"abc"].concat()).await;
            assert!(error.starts_with("3 bytes follow the key"), "{error}");
            converter.ignore_trailing_bytes();
            for mut lax in [converter, keys(class, "ignore.trailing.bytes=true")] {
                assert_eq!(
                    read(&mut lax, class, [&key[..], &time].concat()).await,
                    "Struct{city=Oslo}"
                );
            }
        }
    }
}

async fn decoded(keys: &mut KeyDecoder, topic: &str, key: &[u8]) -> Option<String> {
    let data = keys.decode(topic, &Bytes::copy_from_slice(key)).await;
    (!data.value.is_null()).then(|| shown(&data))
}

#[tokio::test]
async fn a_tables_keys_are_json_or_text_without_a_registry() {
    let mut keys = KeyDecoder::new(Properties::new());
    let fields = r#"[{"field": "id", "type": "int32"}]"#;
    let envelope = format!(
        r#"{{"schema": {{"type": "struct", "fields": {fields}}}, "payload": {{"id": 7}}}}"#
    );
    let cases: [(&[u8], _); 9] = [
        (b"007", Some("007")),
        (b"", Some("")),
        (br#""a b""#, Some("a b")),
        (br#"{"id": 7}"#, Some("{id=7}")),
        (br#"{"id": 7"#, Some(r#"{"id": 7"#)),
        (br#"{"schema": "public"}"#, Some("{schema=public}")),
        (envelope.as_bytes(), Some("Struct{id=7}")),
        (&[0, 0, 0, 0, 1, 2], None),
        (&[b'a', 0xff], None),
    ];
    for (key, text) in cases {
        assert_eq!(decoded(&mut keys, "t", key).await.as_deref(), text, "{key:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tables_keys_have_any_format_of_the_registry() {
    let registry = start().await.unwrap();
    let url = properties(&format!("schema.registry.url={}", registry.url()));
    let city = data(record("Key", [("city", of(Type::String))]), vec!["Ås".into()]);
    for class in ["Avro", "JsonSchema", "Protobuf"] {
        let (mut keys, mut key) = (KeyDecoder::new(url.clone()), Vec::new());
        Converter::new(class, &url, Part::Key)
            .unwrap()
            .encode(class, &city, &mut key)
            .await
            .unwrap();
        for binary in [&[0][..], &[0; 8], &[0, 9, 9, 9, 9, 9], &[&key[..], &[0; 8]].concat()] {
            assert_eq!(decoded(&mut keys, class, binary).await, None, "{class}: {binary:?}");
        }
        assert_eq!(decoded(&mut keys, class, &key).await.unwrap(), "Struct{city=Ås}");
    }
    // This number is also a key of the first schema.
    let long = 0x0104_4142_i64.to_be_bytes();
    for (topic, text) in [("Avro", Some("Struct{city=AB}")), ("longs", None)] {
        assert_eq!(decoded(&mut KeyDecoder::new(url.clone()), topic, &long).await.as_deref(), text);
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_registry_delays_a_tables_keys_once() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("schema.registry.url=http://{}", silent.local_addr().unwrap());
    let (mut keys, start) = (KeyDecoder::new(properties(&url)), tokio::time::Instant::now());
    for id in 1..200 {
        assert_eq!(decoded(&mut keys, "t", &[0, 0, 0, 0, id, 2]).await, None);
    }
    assert_eq!(start.elapsed().as_secs(), 5);
}

#[tokio::test]
async fn a_failed_request_for_a_keys_subjects_is_repeated() {
    use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
    static IS_DOWN: AtomicBool = AtomicBool::new(true);
    let url = super::apicurio::serve(|request| match request.contains("/schemas/ids/1/") {
        true if IS_DOWN.load(Relaxed) => (503, String::new()),
        true => (200, r#"[{"subject": "t-key", "version": 1}]"#.to_owned()),
        false => (200, r#"{"schema": "\"string\""}"#.to_owned()),
    });
    let mut keys = KeyDecoder::new(properties(&format!("schema.registry.url={url} max.retries=0")));
    let key = 0x0104_4142_i64.to_be_bytes();
    assert_eq!(decoded(&mut keys, "t", &key).await, None);
    IS_DOWN.store(false, Relaxed);
    tokio::time::pause();
    tokio::time::advance(std::time::Duration::from_secs(30)).await;
    tokio::time::resume();
    assert_eq!(decoded(&mut keys, "t", &key).await.as_deref(), Some("AB"));
}
