//! MySQL and MariaDB. All checks share one server of each kind, because a start is slow.

use crate::debezium::{CLASS, event, of};
use crate::values::{STRICT, decimal, double, long, nested, text, timestamp};
use crate::*;

type Mysql = Database<headwater_mysql::testing::Server>;

#[tokio::test]
#[ignore = "needs MySQL"]
async fn mysql() {
    all("mysql").await;
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn mariadb() {
    all("mariadb").await;
}

async fn all(kind: &str) {
    let server = headwater_mysql::testing::Server::start(kind, &[]);
    let login = format!(
        "connection.url=jdbc:{kind}://127.0.0.1:{}/shop?connectTimeout=600000 connection.user=connect \
         connection.password=connect",
        server.port()
    );
    let db = &Database { client: Client::Mysql(Box::new(server.target())), server, login };
    rows::changes_keep_their_order(db).await;
    rows::modes_and_keys(db).await;
    rows::a_missing_column_rejects_only_its_records(db).await;
    constraints::each_fix_works(db).await;
    evolution::all(db).await;
    evolution::mysql_keeps_the_rest_of_a_definition(db).await;
    evolution::mysql_gives_up_no_digit(db, kind).await;
    offsets::all(db).await;
    debezium::envelopes(db, "shop_public_Orders").await;
    values_keep_their_type(db, kind).await;
    connects_types_get_confluents_columns(db).await;
    debeziums_types_get_its_columns(db, kind).await;
    names_and_texts_stay_data(db).await;
    a_key_finds_only_its_own_row(db).await;
    ddl_and_truncation_commit_no_rows(db).await;
    unsafe_tables_stop_the_task(db).await;
    validate_names_each_fix(db).await;
    large_batches_are_split(db).await;
    offsets::crash(db, || db.server.kill(), || db.server.start_again(&[])).await;
}

fn one(name: &str, (schema, value): (SchemaBuilder, Value)) -> Data {
    fields(vec![(name, schema, value)])
}

async fn values_keep_their_type(db: &Mysql, kind: &str) {
    let truth = || (optional(Type::Boolean), true.into());
    let mut cases = values::common("datetime(3)");
    cases.extend([
        ("int", text("1a"), Err("not a finite number")),
        ("int unsigned", long(-1), Err("error 1264")),
        ("bigint unsigned", decimal("18446744073709551615"), Ok("18446744073709551615")),
        ("tinyint", truth(), Ok("1")),
        ("varchar(1)", truth(), Ok("1")),
        ("char(1)", text("ab"), Err("error 1406")),
        ("double", double(1e300), Ok("1e300")),
        ("double", double(f64::NAN), Err("not a finite number")),
        ("float", (optional(Type::Float32), f32::MAX.into()), Ok("3.40282e38")),
        ("text CHARACTER SET latin1", text("😀"), Err("error 1366")),
        ("enum('a','b')", text("b"), Ok("b")),
        ("enum('a','b')", text("c"), Err("error 1265")),
        ("enum('a','b')", long(2), Err("does not take this number")),
        ("year", long(24), Err("does not take this number")),
        ("bit(8)", long(65), Ok("A")),
        ("date", (SchemaBuilder::date(), Value::Date(-800_000)), Err("outside MySQL's range")),
        ("datetime", timestamp(1), Err("a fraction of a second")),
        ("datetime", timestamp(253_402_300_799_000), Ok("9999-12-31 23:59:59")),
        ("datetime", text("2024-02-29T10:11:12+02:00"), Ok("2024-02-29 08:11:12")),
        ("datetime", text("2024-02-30 10:11:12"), Err("error 1292")),
        ("time", (of(Type::Int64, "time.MicroTime"), (-90_000_000_000i64).into()), Ok("-25:00:00")),
    ]);
    if kind == "mysql" {
        cases.push(("json", nested(), Ok(values::NESTED)));
        cases.push(("json", text("[0.12345678901234567891]"), Err("digits of a number")));
    } else {
        let compact =
            r#"{"a":["1970-01-02"],"b":1.5,"c":"1970-01-01T00:00:00.001000Z","d":"\"'\\"}"#;
        cases.push(("json", nested(), Ok(compact)));
    }
    // The sink's own mode replaces a lax one.
    values::check(db, &format!("{STRICT} connection.sessionVariables=sql_mode=''"), cases).await;
    values::check(db, "", values::lossy()).await;
    values::a_rounded_key_finds_its_row(db, "datetime").await;
    values::avros_times_get_columns(db, "time(6), datetime(6), datetime(6), bigint").await;

    let cases = vec![
        ("timestamp NULL", timestamp(1000), Ok("1970-01-01 00:00:01")),
        ("timestamp NULL", text("2024-02-29 09:00:00"), Ok("2024-02-29 00:00:00")),
        ("datetime", timestamp(0), Ok("1970-01-01 09:00:00")),
        ("date", timestamp(0), Err("the time of day")),
    ];
    let more = "db.timezone=Asia/Tokyo connection.sessionVariables=time_zone='-05:00'";
    values::check(db, &format!("{STRICT} {more}"), cases).await;
}

async fn connects_types_get_confluents_columns(db: &Mysql) {
    db.clear().await;
    let (price, amount) = decimal("-12.50");
    let value = fields(vec![
        ("a", optional(Type::Int8), (-8i8).into()),
        ("b", optional(Type::Int64), i64::MIN.into()),
        ("c", optional(Type::Float32), 0.1f32.into()),
        ("d", optional(Type::Float64), 0.1f64.into()),
        ("e", optional(Type::Boolean).default_value(false), true.into()),
        ("f", optional(Type::Bytes), Value::Bytes(vec![0, 0xf0, b'\'', b'\\', 0xc3].into())),
        ("g", price, amount),
        ("h", SchemaBuilder::date(), Value::Date(-1)),
        ("i", SchemaBuilder::time(), Value::Time(1500)),
        ("j", SchemaBuilder::timestamp().default_value(Value::Timestamp(0)), Value::Timestamp(1)),
        ("k", optional(Type::String).default_value("it's"), Value::Null),
    ]);
    assert_eq!(rejection(&mut db.task("auto.create=true").await, keyed(1, value)).await, "");
    assert_eq!(
        db.types("t").await,
        "tinyint, bigint, float, double, tinyint, varbinary(1024), decimal(65,2), date, time(3), datetime(3), text"
    );
    let expected = "-8|-9223372036854775808|0.1|0.1|1|00F0275CC3|-12.50|1969-12-31|00:00:01.500|1970-01-01 00:00:00.001|∅";
    assert_eq!(db.ask("SELECT a, b, c, d, e, hex(f), g, h, i, j, k FROM t").await, [expected]);
}

async fn debeziums_types_get_its_columns(db: &Mysql, kind: &str) {
    db.clear().await;
    let now = SchemaBuilder::new(Type::String).name("io.debezium.time.ZonedTimestamp");
    let (price, amount) = decimal("1.50");
    let after = fields(vec![
        ("a", of(Type::Int32, "time.Date"), 1.into()),
        ("b", of(Type::Int64, "time.MicroTimestamp"), 1i64.into()),
        ("c", now.default_value("1970-01-01T00:00:00Z"), "2020-01-02T03:04:05.6+01:00".into()),
        ("d", of(Type::String, "time.ZonedTime"), "03:04:05Z".into()),
        ("e", of(Type::Int64, "time.MicroDuration"), 9i64.into()),
        ("f", of(Type::Int32, "time.Year"), 2024.into()),
        ("g", of(Type::Bytes, "data.Bits").parameter("length", "7"), Value::Bytes(vec![65].into())),
        ("h", of(Type::String, "data.Enum").parameter("allowed", r"a\,b,it's"), "a,b".into()),
        ("i", of(Type::String, "data.EnumSet").parameter("allowed", "x,y"), "x,y".into()),
        ("j", price.parameter("connect.decimal.precision", "5"), amount),
        ("k", optional(Type::Bytes).default_value(Value::Bytes(vec![255].into())), Value::Null),
        ("l", array(optional(Type::Int32)), Value::Array(vec![1.into()])),
    ]);
    let mut task = db.task(&format!("{CLASS} use.time.zone=Asia/Tokyo")).await;
    assert_eq!(rejection(&mut task, event("c", 1, after)).await, "");
    let json = if kind == "mysql" { "json" } else { "longtext" };
    let types = "int, date, datetime(6), timestamp(6), time(6), bigint, year, bit(7), enum('a,b','it''s'), \
        set('x','y'), decimal(5,2), longblob";
    assert_eq!(db.types("shop_public_Orders").await, format!("{types}, {json}"));
    let expected = "1|1970-01-02|1970-01-01 00:00:00.000001|2020-01-02 02:04:05.600000|03:04:05.000000|9|2024|A|a,b|x,y|1.50|∅|[1]";
    assert_eq!(db.ask("SELECT * FROM shop_public_Orders").await, [expected]);
}

async fn names_and_texts_stay_data(db: &Mysql) {
    db.clear().await;
    db.ask("ALTER DATABASE shop CHARACTER SET latin1").await;
    let (name, odd) = ("A`; DROP TABLE x.y --", "😀\\'); DROP TABLE t; -- \0?");
    let more = "auto.evolve=true connection.sessionVariables=sql_mode='NO_BACKSLASH_ESCAPES'";
    let mut task = db.task(&format!("{UPSERT} {more}")).await;
    let required = (SchemaBuilder::new(Type::String).default_value("it's"), "new".into());
    let records = vec![
        row(1, odd),
        keyed(2, one(name, required)),
        keyed(3, one("V", text("capital"))),
        keyed(4, one(&"x".repeat(65), long(1))),
    ];
    assert_eq!(put(&mut task, 0, records).await, [3]);
    let expected = [&format!("1|{odd}|it's"), "2|∅|new", "3|capital|it's"];
    assert_eq!(db.ask("SELECT * FROM t ORDER BY id").await, expected);
}

async fn a_key_finds_only_its_own_row(db: &Mysql) {
    db.clear().await;
    let with = |key, value| Record::new("t", one("id", key), value);
    let mut records =
        Vec::from(["a", "A", "a ", "1", "1a", "A"].map(|it| with(text(it), one("v", long(0)))));
    records.insert(5, with(long(1), Data::NULL));
    assert!(put(&mut db.task(UPSERT).await, 0, records).await.is_empty());
    assert_eq!(db.ask("SELECT id FROM t ORDER BY id").await, ["1a", "A", "a", "a "]);

    db.ask("CREATE TABLE u (id int AUTO_INCREMENT PRIMARY KEY, v varchar(9) UNIQUE)").await;
    let mut task = db.task(&format!("{UPSERT} table.name.format=u")).await;
    assert_eq!(put(&mut task, 7, vec![row(0, "a"), row(5, "a"), row(6, "b")]).await, [1]);
    assert!(put(&mut task, 10, vec![row(6, "c")]).await.is_empty());
    assert_eq!(db.ask("SELECT * FROM u ORDER BY id").await, ["0|a", "6|c"]);

    let mut task = db.task(&format!("{UPSERT} table.name.format=w")).await;
    for version in ["old", "new"] {
        let key = fields(vec![
            ("a", optional(Type::Bytes), Value::Bytes(vec![255].into())),
            ("b", SchemaBuilder::timestamp(), Value::Timestamp(1)),
        ]);
        assert_eq!(rejection(&mut task, Record::new("t", key, one("v", text(version)))).await, "");
    }
    assert_eq!(db.ask("SELECT hex(a), b, v FROM w").await, ["FF|1970-01-01 00:00:00.001|new"]);

    db.ask("CREATE TABLE p (a binary(3), b char(3), v text, PRIMARY KEY (a, b))").await;
    let mut task = db.task(&format!("{UPSERT} table.name.format=p")).await;
    let key = fields(vec![
        ("a", optional(Type::Bytes), Value::Bytes(vec![1].into())),
        ("b", optional(Type::String), "b  ".into()),
    ]);
    for (value, count) in [(one("v", text("padded")), "1"), (Data::NULL, "0")] {
        assert_eq!(rejection(&mut task, Record::new("t", key.clone(), value)).await, "");
        assert_eq!(db.ask("SELECT count(*) FROM p").await, [count]);
    }
}

async fn ddl_and_truncation_commit_no_rows(db: &Mysql) {
    db.clear().await;
    let more = format!("{CLASS} truncate.enabled=true");
    let change = |op, id, name| event(op, id, one(name, long(1)));
    let mut zombie = db.task(&more).await;
    put(&mut db.task(&more).await, 0, vec![change("c", 1, "a")]).await;
    let records = [change("t", 0, "a"), change("c", 2, "a"), change("c", 3, "b")];
    assert!(zombie.put(&from(0, records)).await.unwrap_err().is_transient());
    assert_eq!(db.ask("SELECT * FROM shop_public_Orders").await, ["1|1|∅"]);
}

async fn unsafe_tables_stop_the_task(db: &Mysql) {
    db.clear().await;
    db.ask("CREATE TABLE plain (id int PRIMARY KEY, v text) ENGINE=MyISAM").await;
    db.ask("CREATE TABLE keyless (id int, v text, n int AUTO_INCREMENT PRIMARY KEY)").await;
    for (table, fix) in [("plain", "ENGINE=InnoDB"), ("keyless", "a primary key of id")] {
        let mut task = db.task(&format!("{UPSERT} table.name.format={table}")).await;
        let error = task.put(&[row(1, "a")]).await.unwrap_err();
        assert!(!error.is_transient() && error.to_string().contains(fix), "{error}");
    }
    assert!(db.findings("topics=plain").await.contains("ENGINE=InnoDB"));
}

async fn validate_names_each_fix(db: &Mysql) {
    db.clear().await;
    db.ask("CREATE TABLE t (id int PRIMARY KEY, v text); CREATE USER ann IDENTIFIED BY 'hunter2'; GRANT INSERT ON t TO ann")
        .await;
    let ann = "connection.user=ann connection.password=hunter2";
    assert_eq!(db.findings(&format!("{UPSERT} topics=t,u exactly.once=required")).await, "");
    for (more, fixes) in [
        ("topics=t", &[][..]),
        ("connection.password=hunter3", &["check the user and the password"]),
        ("connection.sslMode=VERIFY_IDENTITY", &["check sslMode"]),
        ("db.timezone=Nowhere", &["does not know the time zone"]),
        ("topics=absent", &["auto.create=true"]),
        ("exactly.once=required", &["GRANT CREATE ON `headwater_sink_offsets` TO `ann`@`%`"]),
        (
            &format!("{UPSERT} topics=t,u"),
            &["GRANT SELECT", "GRANT UPDATE", "GRANT DELETE", "GRANT CREATE"],
        ),
    ] {
        let found = db.findings(&format!("{ann} {more}")).await;
        assert_eq!(found.lines().count(), fixes.len(), "{more}: {found}");
        assert!(
            fixes.iter().all(|fix| found.contains(fix)) && !found.contains("hunter"),
            "{found}"
        );
    }
    let context = context(false);
    let mut task = db.task_in(&format!("{ann} pk.mode=record_key"), &context).await;
    assert_eq!(context.progress.all().get("delivery").unwrap(), "at-least-once");
    assert!(put(&mut task, 0, vec![row(1, "a")]).await.is_empty());
}

async fn large_batches_are_split(db: &Mysql) {
    db.clear().await;
    db.ask(
        "CREATE TABLE t (id int PRIMARY KEY, v longtext); SET GLOBAL max_allowed_packet = 65536",
    )
    .await;
    let mut task = db.task(UPSERT).await;
    let sizes = [30_000, 65_000, 30_000, 65_536, 30_000, 30_000];
    let records = (0..).zip(sizes).map(|(id, size)| row(id, &"x".repeat(size))).collect();
    assert_eq!(put(&mut task, 0, records).await, [3]);
    assert_eq!(db.ask("SELECT count(*), sum(length(v)) FROM t").await, ["5|185000"]);
}
