//! The sink against real servers. Each client has keys and an address on this machine.

use crate::*;
use headwater_connector::json;
use headwater_connector::testing::Server;
use headwater_formats::{Decimal, SchemaBuilder, Type, Value};
use object_store::ClientOptions;
use object_store::client::{HttpConnector, HttpRequest, ReqwestConnector};

const KEYS: &str = "catalog.s3.access-key-id=connect catalog.s3.secret-access-key=";

fn store(s3: &Server) -> String {
    format!("catalog.s3.endpoint=http://127.0.0.1:{} catalog.s3.path-style-access=true", s3.port())
}

async fn load(port: u16) -> Json {
    let mut request = HttpRequest::new(String::new().into());
    *request.uri_mut() =
        format!("http://127.0.0.1:{port}/v1/namespaces/db/tables/t").parse().unwrap();
    let http =
        ReqwestConnector::default().connect(&ClientOptions::new().with_allow_http(true)).unwrap();
    let body = http.execute(request).await.unwrap().into_body().bytes().await.unwrap();
    serde_json::from_slice::<Json>(&body).unwrap()["metadata"].take()
}

/// From offset 20 on, `id` is wider and may be null.
fn order(offset: i64) -> Record {
    let of = |kind| SchemaBuilder::new(kind).build().unwrap();
    let (kind, id) = match offset {
        ..20 => (SchemaBuilder::new(Type::Int32), Value::Int32(offset as i32)),
        _ => (
            SchemaBuilder::new(Type::Int64).optional(),
            Value::from(Some(offset).filter(|it| *it != 25)),
        ),
    };
    let schema = SchemaBuilder::new(Type::Struct)
        .field("id", kind.build().unwrap())
        .field("city", of(Type::String))
        .field("price", SchemaBuilder::decimal(2).build().unwrap())
        .field("sizes", SchemaBuilder::map(of(Type::String), of(Type::Float64)).build().unwrap());
    let price = Decimal::new((offset * 100 - 1000).into(), 2).unwrap();
    let sizes = Value::Map(vec![("w".into(), 0.5.into())]);
    let value =
        Value::Struct(vec![id, format!("Évora and beyond {offset}").into(), price.into(), sizes]);
    record(offset, Data::new(schema.build().unwrap(), value))
}

#[tokio::test]
#[ignore = "needs S3 and Apache's catalogue"]
async fn apaches_catalogue_takes_commits_schemas_and_expiry() {
    let s3 = Server::start("s3", &[]);
    let s3_port = s3.port().to_string();
    let catalog = Server::start("iceberg", &[&s3_port]);
    let pairs = format!(
        "{} {KEYS}connect-secret tables.record-layout=envelope tables.write-props.history.expire.min-snapshots-to-keep=2
         tables.default-partition-by=day(_kafka.timestamp),bucket(id,2),truncate(city,3)",
        store(&s3)
    );
    let settings = settings(catalog.port(), &pairs);
    let open = || open_with(IcebergSink::default(), &settings, StartReason::Continued);
    let (mut task, _) = open().await.unwrap();
    for offset in 0..30 {
        assert_eq!(write(&mut task, &[order(offset)]).await.unwrap(), [""; 0]);
    }
    catalog.kill();
    catalog.start_again(&[&s3_port]);
    assert_eq!(open().await.unwrap().1, Some(30));
    let table = load(catalog.port()).await;
    let snapshots = table["snapshots"].as_array().unwrap();
    let head =
        snapshots.iter().find(|it| it["snapshot-id"] == table["current-snapshot-id"]).unwrap();
    assert_eq!((snapshots.len(), &head["summary"]["total-records"]), (10, &json!("30")));
    let id = &table["schemas"][1]["fields"][0];
    assert_eq!((&id["type"], &id["required"]), (&json!("long"), &json!(true)));
    assert_eq!(table["schemas"][2]["fields"][0]["required"], false);
}

#[tokio::test]
#[ignore = "needs S3"]
async fn vended_keys_replace_wrong_ones() {
    let (s3, mock) = (Server::start("s3", &[]), Mock::start().await);
    mock.state.lock().location = "s3://lake/vended".to_owned();
    let pairs = format!("{} {KEYS}wrong", store(&s3));
    let error = write(&mut mock.open(&pairs).await.0, &numbered(0..1)).await.unwrap_err();
    assert!(error.to_string().contains("check iceberg.catalog.s3.access-key-id"), "{error}");
    let config = json!({"s3.access-key-id": "connect", "s3.secret-access-key": "connect-secret"});
    mock.state.lock().vended = json!([{"prefix": "s3://lake/", "config": config}]);
    write(&mut mock.open(&pairs).await.0, &numbered(0..1)).await.unwrap();
    assert_eq!(mock.open(&pairs).await.1, Some(1));
}

#[tokio::test]
#[ignore = "needs S3"]
async fn the_built_in_catalog_commits_to_a_bucket() {
    let (s3, sink) = (Server::start("s3", &[]), IcebergSink::default());
    let settings = built_in("s3://lake/tables", &format!("{} {KEYS}connect-secret", store(&s3)));
    let open = || open_with(sink.clone(), &settings, StartReason::Continued);
    let (mut task, mut zombie) = (open().await.unwrap().0, open().await.unwrap().0);
    zombie.put(&[order(0)]).await.unwrap();
    for offset in 0..30 {
        assert_eq!(write(&mut task, &[order(offset)]).await.unwrap(), [""; 0]);
    }
    assert!(zombie.flush().await.unwrap_err().is_transient());
    assert_eq!(open().await.unwrap().1, Some(30));
    let catalog = sink.open_warehouse(&settings).unwrap();
    assert_eq!(catalog.tables("db").await.unwrap(), ["t"]);
    let table = catalog.load("db", "t").await.unwrap().unwrap();
    let table: Json = serde_json::from_slice(&table.metadata).unwrap();
    assert_eq!(table["snapshots"][29]["summary"]["total-records"], "30");
}
