//! Apicurio's converter, against a server that plays back the answers of its registry.

use super::*;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;

const CLASS: &str = "io.apicurio.registry.utils.converter.AvroConverter";
const IDS: &str = r#"{"globalId":7,"contentId":3}"#;
const ORDER: &str = r#"{"type":"record","name":"Order","fields":[{"name":"item","type":"Item"}]}"#;
const ITEM: &str = r#"{"type":"record","name":"Item","fields":[{"name":"id","type":"int"}]}"#;
const PAIR: &str = r#"{"type":"record","name":"Pair","fields":[{"name":"a","type":"int"},{"name":"b","type":"int"}]}"#;
const NOTE: &str =
    r#"{"type":"record","name":"Note","fields":[{"name":"n","type":["int","null"],"default":1}]}"#;
const REFERENCES: &str = r#"[{"groupId":null,"artifactId":"Item","version":"1","name":"Item"}]"#;

fn answer(request: &str) -> (u16, String) {
    let body = match request.split(" HTTP").next().unwrap() {
        "POST /v2/groups/default/artifacts?ifExists=RETURN_OR_UPDATE"
        | "POST /v2/groups/default/artifacts/t%2Dvalue/meta?canonical=true"
        | "GET /v3/groups/default/artifacts/t%2Dvalue/versions/branch=latest" => IDS,
        "POST /v3/groups/default/artifacts?ifExists=FIND_OR_CREATE_VERSION" => {
            &format!(r#"{{"version":{IDS}}}"#)
        }
        path if path.starts_with("POST /v3/search/versions?") && path.contains("order=desc") => {
            &format!(r#"{{"versions":[{{"contentId":4,"state":"DISABLED"}},{IDS}]}}"#)
        }
        "POST /v2/groups/default/artifacts/pair/meta?canonical=true" => r#"{"globalId":8}"#,
        "GET /v2/ids/globalIds/8" => PAIR,
        "GET /v2/ids/globalIds/8/references" => "[]",
        "GET /v2/ids/globalIds/7" | "GET /v2/ids/contentIds/3" | "GET /v3/ids/contentIds/3" => {
            ORDER
        }
        "GET /v2/groups/default/artifacts/Item/versions/1"
        | "GET /v3/groups/default/artifacts/Item/versions/1/content" => ITEM,
        path if path.ends_with("/versions/1/references") => "[]",
        path if path.ends_with("/references") => REFERENCES,
        "POST /v3/groups/strict/artifacts?ifExists=FIND_OR_CREATE_VERSION" => {
            return (400, r#"{"name":"RuleViolationException"}"#.into());
        }
        "POST /v2/groups/default/artifacts/note/meta?canonical=true" => r#"{"globalId":9}"#,
        "GET /v2/ids/globalIds/9" => NOTE,
        "GET /v2/ids/globalIds/9/references" => "[]",
        "GET /v3/ids/contentIds/9" => {
            return (404, r#"{"name":"ContentNotFoundException"}"#.into());
        }
        _ => return (404, "no such page".into()),
    };
    (200, body.to_owned())
}

fn start_registry() -> String {
    serve(answer)
}

/// Returns the URL of a server that answers by the request's first line.
pub(super) fn serve(answer: impl Fn(&str) -> (u16, String) + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = BufReader::new(stream.unwrap());
            let head = (&mut stream).lines().map(Result::unwrap).take_while(|it| !it.is_empty());
            let head: Vec<_> = head.collect();
            let length = head.iter().find_map(|it| it.strip_prefix("content-length: "));
            stream.read_exact(&mut vec![0; length.map_or(0, |it| it.parse().unwrap())]).unwrap();
            let (status, body) = answer(&head[0]);
            let text = format!(
                "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
            stream.get_mut().write_all(text.as_bytes()).unwrap();
        }
    });
    url
}

#[tokio::test]
async fn each_way_to_name_a_schema_has_apicurios_bytes_and_comes_back() {
    let url = start_registry();
    let item = record("Item", [("id", of(Type::Int32))]);
    // Its only byte is the magic byte.
    let order = data(record("Order", [("item", item)]), vec![Value::Struct(vec![0.into()])]);
    let cases: [(_, _, &[u8], _); 7] = [
        ("v2", "auto-register=true find-latest=true", &[0], Some(("globalId", 7))),
        ("v2", "use-id=contentId", &[0], Some(("contentId", 3))),
        ("v2", "headers.enabled=false", &[0, 0, 0, 0, 0, 0, 0, 0, 7, 0], None),
        (
            "v2",
            "headers.enabled=false as-confluent=true id-handler=DefaultIdHandler",
            &[0, 0, 0, 0, 7, 0],
            None,
        ),
        ("v3", "auto-register=false", &[0, 0, 0, 0, 3, 0], None),
        ("v3", "auto-register=true", &[0, 0, 0, 0, 3, 0], None),
        ("v3", "find-latest=true", &[0, 0, 0, 0, 3, 0], None),
    ];
    for (version, settings, bytes, header) in cases {
        let settings =
            format!(" url={url}/{version} {settings}").replace(' ', " apicurio.registry.");
        let (mut writer, mut reader) = (converter(CLASS, &settings), converter(CLASS, &settings));
        let written = encode(&mut writer, &order).await.unwrap();
        assert_eq!(written.as_deref(), Some(bytes), "{settings}");
        let mut headers = Vec::new();
        writer.add_headers(&mut headers);
        let expected = header.into_iter().flat_map(|(name, id)| {
            [(name, i64::to_be_bytes(id).to_vec()), ("encoding", b"BINARY".to_vec())]
        });
        let expected =
            expected.map(|(name, it)| (format!("apicurio.value.{name}").into(), Some(it)));
        assert_eq!(headers, Vec::from_iter(expected), "{settings}");
        reader.read_headers(headers.iter().map(|(name, it)| (&name.as_bytes()[..], it.as_deref())));
        let back = reader.decode("t", written.as_ref()).await.unwrap();
        assert_eq!(shown(&back), "Struct{item=Struct{id=0}}", "{settings}");

        assert_eq!(encode(&mut writer, &Data::NULL).await, Ok(None));
        headers.clear();
        writer.add_headers(&mut headers);
        assert_eq!(headers, []);
    }
}

#[tokio::test]
async fn a_version_that_is_looked_up_decides_the_order_of_the_fields() {
    let url = start_registry();
    let settings =
        format!("apicurio.registry.url={url}/v2 apicurio.registry.artifact.artifact-id=pair");
    let pair = record("Pair", [("b", of(Type::Int32)), ("a", of(Type::Int32))]);
    let pair = data(pair, vec![2.into(), 1.into()]);
    let written = encode(&mut converter(CLASS, &settings), &pair).await.unwrap();
    assert_eq!(written.as_deref(), Some(&[2, 4][..]));
}

#[tokio::test]
async fn only_the_registrys_own_answer_blames_a_record() {
    let url = start_registry();
    for (path, is_transient) in [("v3", false), ("wrong/v3", true)] {
        let mut reader = converter(CLASS, &format!("apicurio.registry.url={url}/{path}"));
        let error = reader.decode("t", Some(&Bytes::from_static(&[0, 0, 0, 0, 9]))).await;
        assert_eq!(error.unwrap_err().is_transient(), is_transient, "{path}");
    }
}

#[tokio::test]
async fn only_a_key_or_a_setting_replaces_a_null() {
    let url = start_registry();
    let note = record("Note", [("n", of(Type::Int32).optional().default_value(1))]);
    let note = data(note, vec![Value::Null]);
    let cases: [(_, _, &[u8]); 3] = [
        (Part::Value, "", &[2]),
        (Part::Value, "ignore.default.for.nullables=false", &[0, 2]),
        (Part::Key, "", &[0, 2]),
    ];
    for (part, more, bytes) in cases {
        let settings = format!(
            "apicurio.registry.url={url}/v2 apicurio.registry.artifact.artifact-id=note {more}"
        );
        let mut writer = Converter::new(CLASS, &properties(&settings), part).unwrap();
        assert_eq!(encode(&mut writer, &note).await.unwrap().unwrap(), bytes, "{part} {more}");
    }
}

#[tokio::test]
async fn bytes_after_a_key_are_refused_unless_the_sink_ignores_keys() {
    let settings = properties(&format!("apicurio.registry.url={}/v3", start_registry()));
    let mut reader = Converter::new(CLASS, &settings, Part::Key).unwrap();
    let key = Bytes::from_static(&[0, 0, 0, 0, 3, 2, 9, 9]);
    let error = reader.decode("t", Some(&key)).await.unwrap_err().to_string();
    assert!(error.starts_with("2 bytes follow the key"), "{error}");
    reader.ignore_trailing_bytes();
    assert_eq!(shown(&reader.decode("t", Some(&key)).await.unwrap()), "Struct{item=Struct{id=1}}");
}

#[tokio::test]
async fn a_rejected_schema_names_the_rule() {
    let settings =
        format!(" url={}/v3 auto-register=true artifact.group-id=strict", start_registry());
    let mut writer = converter(CLASS, &settings.replace(' ', " apicurio.registry."));
    let item = data(record("Item", [("id", of(Type::Int32))]), vec![1.into()]);
    let error = encode(&mut writer, &item).await.unwrap_err().to_string();
    assert!(error.contains("COMPATIBILITY to NONE"), "{error}");
}

#[test]
fn a_security_setting_is_honoured_or_refused() {
    for name in [
        "auth.client.secret",
        "registry.tls.keystore.location",
        "registry.tls.truststore.location",
        "registry.request.headers.Authorization",
        "registry.proxy.host",
    ] {
        let settings = format!("apicurio.registry.url=http://127.0.0.1/v3 apicurio.{name}=x");
        assert!(refusal(CLASS, &settings).contains(name), "{name}");
    }
}
