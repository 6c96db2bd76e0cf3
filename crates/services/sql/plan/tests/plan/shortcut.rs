//! The shortcut of a JSON filter gives what its operators give. A source with a column of headers has no shortcut.

use crate::service::*;
use headwater_sql_plan::ProblemKind;
use headwater_streams::{Header, Record};

type Bytes = Option<Vec<u8>>;

const COLUMNS: &str = "n BIGINT, i INT, t STRING, u STRING, d DECIMAL(2,1), x DOUBLE, b BOOLEAN, \
    at TIME, s STRUCT<t STRING>";

/// Each of them stands for each column.
const VALUES: &str = r#"0 -0 7 -7 007 -07 9.9 1.0 1e3 1E400 86400000 2147483648 -2147483648 - 1x
    999999999999999999 9223372036854775807 -9223372036854775808 9223372036854775808 true null nul
    "" "7" "true" "Ulm" "größe" "😀" "\ud83d\ude00" "\ud83d" "\u0041" "a\/b" "\n\"" "\x" "open
    [] [1,[2]] {} {"t":"a"} {"T":1,"v":{}} {"t"}"#;

/// No query has a problem with this record.
const USUAL: &str =
    r#"{"n":7,"i":2,"t":"Kiel","u":"Ulm","d":1.5,"x":1.5,"b":true,"at":7,"s":{"t":"a"}}"#;

fn records() -> Vec<Record<Bytes, Bytes>> {
    let mut values = Vec::new();
    for value in VALUES.split_whitespace() {
        for name in ["n", "I", "t", "u", "d", "x", "b", "at", "s", "other", r"\u006e"] {
            values.push(format!(r#"{{"{name}":{value}}}"#));
            values.push(format!(
                "\u{feff} {{ \"T\" : \"Kiel\", \"{name}\" :\t{value} , \"N\":3 }}\n"
            ));
        }
        values.push(value.to_owned());
    }
    values.extend(["{} {}", r#"{"n":1,}"#, "{\"t\":\"\t\"}", ""].map(str::to_owned));
    let values = values.into_iter().map(|it| Some(it.into_bytes()));
    let values = values.chain([None, Some(b"{\"u\":\"\xff\"}".to_vec())]);
    let keys = [Some(&b"1234"[..]), None, Some(b"\xffabc"), Some(b""), Some(b"null")];
    let record = |(index, value): (usize, Bytes)| {
        Record::new(keys[index % keys.len()].map(Vec::from), value, index as i64)
            .with_headers([Header::null("h")])
    };
    values.enumerate().map(record).collect()
}

/// The results, the problems, and the count of skipped records.
fn run(
    source: &str,
    query: &str,
    has_shortcut: bool,
) -> (Vec<Record<Bytes, Bytes>>, Vec<ProblemKind>, u64) {
    let mut service = Service::with(&[source]);
    let mut driver = service.start(query);
    // Some of the filters drop the second record.
    for (count, value) in [(1, USUAL.to_owned()), (2, USUAL.replace(r#""n":7"#, r#""n":-7"#))] {
        let record = Record::new(Some(b"1234".to_vec()), Some(value.into_bytes()), 10);
        driver.send_record("s", &record).unwrap();
        assert_eq!(driver.shortcuts(), if has_shortcut { count } else { 0 }, "{query}");
    }
    records().iter().for_each(|record| driver.send_record("s", record).unwrap());
    assert_eq!(driver.shortcuts() > 50, has_shortcut, "{query}");
    (driver.read("O").unwrap(), service.problem_kinds(), driver.dropped())
}

#[test]
fn the_shortcut_and_the_operators_agree() {
    for (key, format, query) in [
        ("k STRING KEY,", "kafka", "AS SELECT k, n, i, t, u, d, x, b, at, s FROM s"),
        ("k STRING KEY,", "kafka", "AS SELECT k, t, n FROM s WHERE n >= 3"),
        ("k STRING KEY,", "kafka", "AS SELECT k, u FROM s WHERE t = 'Kiel' AND k <> ''"),
        ("k STRING KEY,", "kafka", "AS SELECT k, AS_VALUE(k) AS v, t, t AS w, s->t AS y FROM s"),
        ("k STRING KEY,", "kafka", "WITH (key_format='json') AS SELECT k, ROWOFFSET AS o FROM s"),
        ("k INT KEY,", "kafka", "AS SELECT k, CEIL(d) AS c, 6 / i AS q FROM s WHERE ROWTIME > 9"),
        ("k STRING KEY,", "json", "AS SELECT k, CAST(u AS STRING) AS v FROM s WHERE 7 / n > 0"),
        ("k STRING KEY,", "kafka", "WITH (partitions=2) AS SELECT k, t FROM s WHERE 7 / n > 0"),
        ("", "kafka", "AS SELECT t, UCASE(u) AS v, ARRAY[1 / n] AS a FROM s"),
    ] {
        let [short, plain] = ["", ", h BYTES HEADER('h')"].map(|more| {
            let source = format!(
                "CREATE STREAM s ({key} {COLUMNS}{more}) \
                 WITH (kafka_topic='s', key_format='{format}', value_format='json', partitions=1)"
            );
            run(&source, &format!("CREATE STREAM o {query}"), more.is_empty())
        });
        assert!(plain.0.len() > 50 && !plain.1.is_empty(), "{query}");
        for (short, plain) in short.0.iter().zip(&plain.0) {
            assert_eq!(short, plain, "{query}");
        }
        assert_eq!((short.0.len(), short.1, short.2), (plain.0.len(), plain.1, plain.2), "{query}");
    }
}
