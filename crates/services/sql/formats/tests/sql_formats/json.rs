//! JSON in records and in the REST API.

use crate::{Topic, columns, decimal};
use headwater_formats::Value::{self, Array, Map, Null, Struct};
use headwater_sql_formats::{Content, Format, JsonCopier, Places, rest};
use headwater_sql_syntax::{Column, SqlType};

fn topic(columns: &str) -> Topic {
    Topic::values(Format::Json, columns)
}

#[test]
fn a_key_matches_its_own_name_first_and_then_its_upper_case() {
    let trips = topic("city STRING, `fare` INT, `GRÖSSE` INT");
    let row = trips.row(r#"{"größe":3,"other":[{}],"FARE":1,"CITY":"Kiel","City":"Ulm"}"#);
    assert_eq!(row, ["Kiel".into(), Null, 3.into()]);
    assert_eq!(
        trips.row(r#"{"city":"Ulm","CITY":"Kiel","fare":2}"#),
        ["Kiel".into(), 2.into(), Null]
    );
}

#[test]
fn the_last_key_with_the_exact_name_wins_or_else_the_last_key() {
    let (flat, nested) = (topic("ab INT"), topic("s STRUCT<ab INT>"));
    let copy = |trips: &Topic, record: &str| {
        let (reader, mut row) = (trips.layout().reader(&trips.registry).unwrap(), Vec::new());
        let copier = JsonCopier::new(reader, vec![true], trips.layout()).unwrap();
        copier.read(record.as_bytes(), &mut row, &mut Places::default()).map(|()| row)
    };
    for (object, value) in [
        (r#"{"ab":1,"ab":9}"#, Value::from(9)),
        (r#"{"AB":1,"AB":9}"#, 9.into()),
        (r#"{"ab":1,"other":[{"AB":2}],"ab":5,"ab":9}"#, 9.into()),
        (r#"{"ab":1,"ab":null}"#, Null),
        (r#"{"ab":null,"ab":9}"#, 9.into()),
        (r#"{"ab":1,"Ab":9}"#, 9.into()),
        (r#"{"AB":1,"ab":5,"ab":9}"#, 1.into()),
        (r#"{"ab":1,"ab":5,"AB":9}"#, 9.into()),
        (r#"{"AB":null,"ab":9}"#, Null),
    ] {
        let record = format!(r#"{{"s":{object}}}"#);
        let expected = vec![Struct(vec![value.clone()])];
        assert_eq!(flat.row(object), [value], "{object}");
        assert_eq!(nested.row(record.as_str()), expected, "{record}");
        // The copier leaves a repeated column to the reader.
        assert_eq!(copy(&flat, object), None, "{object}");
        assert_eq!(copy(&nested, &record), Some(expected), "{record}");
    }
}

#[test]
fn values_are_coerced_to_their_columns() {
    let trips = topic("a INT, b BIGINT, c DOUBLE, d DECIMAL(5,2), e STRING, f STRING, g DATE");
    let row =
        trips.row(r#"{"a":-7.9,"b":"12","c":"1e3","d":3,"e":1.50,"f":{"x": [1, 2]},"g":"9"}"#);
    let numbers = [(-7).into(), 12_i64.into(), 1000.0.into(), decimal("3.00")];
    assert_eq!(row[..4], numbers);
    assert_eq!(row[4..], ["1.50".into(), r#"{"x":[1,2]}"#.into(), Value::Date(9)]);
}

#[test]
fn a_value_that_does_not_fit_fails_the_record_and_names_the_field() {
    let trips = topic("n INT, d DECIMAL(3,1), t TIME, b BOOLEAN, s STRUCT<l ARRAY<INT>>");
    for (json, error) in [
        (r#"{"n":2147483648}"#, "N: expected INTEGER, found a number beyond its range"),
        (r#"{"n":1e400}"#, "N: expected INTEGER, found a number beyond its range"),
        (r#"{"n":"secret"}"#, "N: expected INTEGER, found other text"),
        (r#"{"d":100}"#, "D: expected DECIMAL(3, 1), found a number beyond its range"),
        (r#"{"d":0.25}"#, "D: expected DECIMAL(3, 1), found more digits after the point"),
        (r#"{"t":86400000}"#, "T: expected TIME, found a number beyond its range"),
        (r#"{"b":1}"#, "B: expected BOOLEAN, found number"),
        (r#"{"s":{"l":[1,true]}}"#, "S.L[1]: expected INTEGER, found boolean"),
        ("[]", "expected a JSON object, found array"),
        ("{} {}", "invalid JSON: expected the end of the text at byte 3"),
    ] {
        assert_eq!(trips.refusal(json), error);
    }
    assert_eq!(trips.read(" null "), Ok(None));
}

#[test]
fn a_map_is_an_object_or_a_list_of_entries_and_keeps_the_last_value_of_a_key() {
    let trips = topic("m MAP<STRING, INT>");
    let expected = [Map(vec![("b".into(), Null), ("a".into(), 3.into())])];
    assert_eq!(trips.row(r#"{"m":{"a":1,"b":null,"a":3}}"#), expected);
    assert_eq!(trips.row(r#"{"m":[{"key":"b"},{"key":"a","value":3}]}"#), expected);
    assert_eq!(trips.bytes(&[Map(vec![(Null, 1.into())])]), r#"{"M":{"null":1}}"#);
}

#[test]
fn deep_and_wasteful_records_are_refused() {
    let deep = format!(r#"{{"other":{}}}"#, "[".repeat(100_000));
    assert!(topic("n INT").refusal(deep).contains("levels deep"));
    let fields: Vec<_> = (0..500).map(|index| format!("f{index} INT")).collect();
    let wide = topic(&format!("l ARRAY<STRUCT<{}>>", fields.join(",")));
    let empty_structs = format!(r#"{{"l":[{}{{}}]}}"#, "{},".repeat(1000));
    assert!(wide.refusal(empty_structs).contains("too many structs"));
}

#[test]
fn an_ignored_column_must_still_fit() {
    let (trips, mut row) = (topic("city STRING, note STRING, km INT"), vec![]);
    let mut reader = trips.layout().reader(&trips.registry).unwrap();
    reader.ignore(&|index| index > 0);
    reader.read(br#"{"city":"Kiel","note":[1],"km":2}"#, &mut row).unwrap();
    assert_eq!(row, ["Kiel".into(), Null, 2.into()]);
    assert!(reader.read(br#"{"km":"far"}"#, &mut row).is_err());
    assert!(reader.read(br#"{"note":"\x"}"#, &mut row).is_err());
}

#[test]
fn the_copier_keeps_only_the_bytes_that_the_writer_would_print() {
    let (trips, mut row, mut places) =
        (topic("a INT, b INT, c STRING, d STRING, e INT"), vec![], Places::default());
    let reader = trips.layout().reader(&trips.registry).unwrap();
    let copier = JsonCopier::new(reader, vec![false; 5], trips.layout()).unwrap();
    let record = br#"{"a": -1, "b": 02, "c": "Ulm", "d": "\u0041", "f": []}"#;
    copier.read(record, &mut row, &mut places).unwrap();
    assert_eq!(row, [(-1).into(), 2.into(), Null, "A".into(), Null]);
    let mut out = Vec::new();
    for (index, value) in row.iter().enumerate() {
        let content = places.json(index, record).map_or(Content::Value(value), Content::Json);
        copier.write(index, content, &mut out).unwrap();
    }
    assert_eq!(out, trips.bytes(&trips.row(record)));
    assert_eq!(copier.read(br#"{"a":1,"A":2}"#, &mut row, &mut places), None);
}

#[test]
fn the_keys_of_earlier_records_do_not_change_what_the_copier_reads() {
    let (trips, mut places) = (topic("a INT, ab INT, c STRING"), Places::default());
    let reader = trips.layout().reader(&trips.registry).unwrap();
    let copier = JsonCopier::new(reader, vec![true; 3], trips.layout()).unwrap();
    let long = format!(r#"{{"a":1,"{}":2,"ab":3}}"#, "x".repeat(5_000));
    let records = [
        (r#"{"a":1,"ab":2,"c":"Ulm"}"#, true),
        (r#"{"ab":1,"a":2}"#, true),
        (r#"{"a":1,"other":2,"c":"Ulm"}"#, true),
        (r#"{ "a" : 1, "AB": 2}"#, true),
        (r#"{"\u0061":3}"#, true),
        ("{}", true),
        (long.as_str(), true),
        (r#"{"a":1,"a":2}"#, false),
        (r#"{"a":1,"ab"2}"#, false),
        (r#"{"a":1,"ab":"#, false),
    ];
    for (earlier, _) in records {
        for (record, is_read) in records {
            let mut row = Vec::new();
            _ = copier.read(earlier.as_bytes(), &mut Vec::new(), &mut places);
            let found = copier.read(record.as_bytes(), &mut row, &mut places).map(|()| row);
            assert_eq!(found, is_read.then(|| trips.row(record)), "{record} after {earlier}");
        }
    }
}

#[test]
fn one_key_column_is_bare_and_one_value_column_is_wrapped() {
    let (keys, mut values) = (Topic::keys(Format::Json, "id INT"), topic("id INT"));
    assert_eq!(keys.bytes(&[5.into()]), "5");
    assert_eq!(keys.write(&[Null]), Ok(None));
    assert_eq!(values.bytes(&[Null]), r#"{"ID":null}"#);
    values.spec.apply_wrap_setting(Some(false), 1);
    assert_eq!(values.row("5"), [5.into()]);
}

#[test]
fn equal_decimal_keys_have_equal_bytes() {
    for format in [Format::Json, Format::Delimited, Format::Avro, Format::ProtobufNosr] {
        let keys = Topic::keys(format, "fare DECIMAL(4,2)");
        assert_eq!(keys.bytes(&[decimal("1.5")]), keys.bytes(&[decimal("1.500")]), "{format}");
    }
}

#[test]
fn a_failed_write_leaves_the_buffer_as_it_was() {
    let (trips, mut out) = (topic("n INT, s STRUCT<a INT>"), b"before".to_vec());
    let writer = trips.layout().writer(&trips.registry).unwrap();
    assert!(writer.write(&[1.into(), Struct(vec![])], &mut out).unwrap_err().is_bad_record());
    assert!(writer.write(&[1.into()], &mut out).unwrap_err().is_bad_record());
    assert_eq!(out, b"before");
}

#[test]
fn the_rest_api_spells_times_as_text_in_both_directions() {
    let columns = columns("ts TIMESTAMP, d DATE, t ARRAY<TIME>, b BYTES, m MAP<INT, DOUBLE>");
    let row = [
        Value::Timestamp(-1),
        Value::Date(-2),
        Array(vec![Value::Time(60_000), Value::Time(1_500)]),
        Value::Bytes("hi".into()),
        Map(vec![(4.into(), f64::INFINITY.into())]),
    ];
    let mut out = Vec::new();
    rest::write_row(&row, &columns, &mut out).unwrap();
    let expected = concat!(
        r#"["1969-12-31T23:59:59.999","1969-12-30",["00:01:00","00:00:01.500"],"#,
        r#""aGk=",{"4":"Infinity"}]"#
    );
    assert_eq!(String::from_utf8(out).unwrap(), expected);
    let read = |json: &[u8], column: &Column| {
        let object = format!(r#"{{"{}":{}}}"#, column.name, str::from_utf8(json).unwrap());
        rest::ObjectReader::new(std::slice::from_ref(column)).read(&object.into()).unwrap()
    };
    for (value, column) in row.chunks(1).zip(columns.chunks(1)) {
        let mut json = Vec::new();
        rest::write_row(value, column, &mut json).unwrap();
        assert_eq!(read(&json[1..json.len() - 1], &column[0]), value);
    }
    let with_offset =
        read(br#""1970-01-01T01:00:01+01:00""#, &Column::value("AT", SqlType::Timestamp));
    assert_eq!(with_offset, [Value::Timestamp(1000)]);
}

#[test]
fn the_last_day_of_the_year_9999_has_a_text() {
    let row =
        [Value::Date(2_932_896), Value::Timestamp(253_402_300_799_999), Value::Date(2_932_897)];
    let mut out = Vec::new();
    rest::write_row(&row, &columns("a DATE, b TIMESTAMP, c DATE"), &mut out).unwrap();
    assert_eq!(out, br#"["9999-12-31","9999-12-31T23:59:59.999",2932897]"#);
}

#[test]
fn an_insert_refuses_what_a_record_would_lose() {
    let reader = rest::ObjectReader::new(&columns("city STRING, seats INT"));
    let read = |json: &'static str| reader.read(&json.into()).map_err(|error| error.to_string());
    assert_eq!(read(r#"{"seats":2.0}"#), Ok(vec![Null, 2.into()]));
    assert_eq!(read(r#"{"seats":2.5}"#).unwrap_err(), "SEATS: expected INTEGER, found a fraction");
    assert!(read(r#"{"cty":"Ulm"}"#).unwrap_err().ends_with("the nearest name is CITY"));
    assert!(read("null").is_err());
}

#[test]
fn an_insert_takes_quoted_names_and_drops_no_member() {
    let columns = columns("id INT, `a``b` INT, s STRUCT<`x` INT>, n MAP<STRING, INT>");
    let reader = rest::ObjectReader::new(&columns);
    for (json, error) in [
        (r#"{"id":1,"idd":2}"#, "there is no column idd; the nearest name is ID"),
        (r#"{"s":{"x":1,"other":2}}"#, "S: there is no field other"),
        (r#"{"id":1,"`n`":{}}"#, "there is no column `n`"),
        (r#"{"id":1,"ID":2}"#, "ID: it is given twice"),
        (r#"{"n":{"1":1,"1":2}}"#, "N: the map has a key twice"),
    ] {
        let found = reader.read(&json.into()).unwrap_err().to_string();
        assert!(found.starts_with(error), "{found}");
    }
    let json = r#"{"`ID`":1,"`a``b`":2,"\"S\"":{"`x`":3}}"#;
    let row = reader.read(&json.into()).unwrap();
    assert_eq!(row, [1.into(), 2.into(), Struct(vec![3.into()]), Null]);
}
