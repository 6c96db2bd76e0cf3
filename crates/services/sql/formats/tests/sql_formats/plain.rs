//! DELIMITED, KAFKA, NONE and PROTOBUF_NOSR, and the guess of a format.

use crate::{Topic, decimal};
use bytes::Bytes;
use headwater_formats::Value::{self, Null};
use headwater_sql_formats::{Format, Guesser, NullForm, Part};

#[test]
fn a_line_has_quotes_where_a_field_needs_them() {
    let trips = Topic::values(Format::Delimited, "n INT, a STRING, b STRING, d DECIMAL(3,1)");
    for (row, line) in [
        ([1.into(), "x y".into(), Null, decimal("-2.0")], "1,x y,,-2.0"),
        ([(-1).into(), "a,b".into(), "say \"hi\"".into(), Null], r#""-1","a,b","say ""hi""","#),
        ([Null, " a".into(), "b\nc".into(), Null], ",\" a\",\"b\nc\","),
    ] {
        assert_eq!(trips.bytes(&row), line);
        assert_eq!(trips.row(line), row);
        assert_eq!(trips.row(format!("{line}\r\n")), row);
    }
}

#[test]
fn a_damaged_line_is_refused() {
    let mut trips = Topic::values(Format::Delimited, "a STRING, b BOOLEAN");
    trips.spec.set(Part::Value, "DELIMITER", "§").unwrap();
    assert_eq!(trips.row("x,y§TRUE"), ["x,y".into(), true.into()]);
    for (line, error) in [
        ("x", "expected 2 fields in the line, found fewer"),
        ("x§true§", "expected 2 fields in the line, found more"),
        ("\"x§true", "A: the closing quote is missing"),
        ("\"x\"y§true", "A: expected a delimiter or the end of the record"),
        ("x§true\ny§false", "B: expected a delimiter or the end of the record"),
        ("x§1", "B: expected BOOLEAN, found other text"),
    ] {
        assert_eq!(trips.refusal(line), error);
    }
}

#[test]
fn a_line_with_one_null_is_not_a_deletion() {
    let trips = Topic::values(Format::Delimited, "n INT");
    assert_eq!(trips.bytes(&[Null]), "");
    assert_eq!(trips.row(""), [Null]);
}

#[test]
fn kafka_has_the_bytes_of_the_java_client() {
    for (ty, value, bytes) in [
        ("INT", Value::Int32(-2), &b"\xff\xff\xff\xfe"[..]),
        ("BIGINT", Value::Int64(258), b"\0\0\0\0\0\0\x01\x02"),
        ("DOUBLE", Value::Float64(1.0), b"\x3f\xf0\0\0\0\0\0\0"),
        ("STRING", "ü".into(), b"\xc3\xbc"),
    ] {
        let (keys, row) = (Topic::keys(Format::Kafka, &format!("k {ty}")), [value]);
        assert_eq!(keys.bytes(&row), bytes);
        assert_eq!(keys.row(bytes), row);
    }
    let doubles = Topic::keys(Format::Kafka, "k DOUBLE");
    assert_eq!(doubles.bytes(&[f64::NAN.into()]), doubles.bytes(&[(-f64::NAN).into()]));
    assert_eq!(doubles.refusal("abc"), "DOUBLE has 8 bytes in the format KAFKA, not 3");
}

#[test]
fn a_part_without_columns_ignores_its_bytes() {
    for format in Format::ALL {
        let keys = Topic::keys(format, "");
        assert_eq!((keys.row(b"\xff"), keys.write(&[])), (vec![], Ok(None)));
    }
}

#[test]
fn protobuf_keeps_a_null_only_with_a_form_of_nulls() {
    let mut trips = Topic::values(Format::ProtobufNosr, "n INT, s STRING");
    assert_eq!(trips.bytes(&[150.into(), Null]), &b"\x08\x96\x01"[..]);
    assert_eq!(trips.row(""), [0.into(), "".into()]);
    for form in [NullForm::Optional, NullForm::Wrapper] {
        trips.spec.nulls = Some(form);
        assert_eq!(trips.row(trips.bytes(&[0.into(), Null])), [0.into(), Null]);
    }
}

#[test]
fn each_record_narrows_the_guess() {
    let trips = Topic::values(Format::Avro, "n INT");
    let mut guesser = Guesser::new(trips.registry.clone());
    let mut guess = |bytes: &[u8]| {
        let text = guesser.text(Some(&Bytes::copy_from_slice(bytes)));
        format!("{text} {}", guesser.formats().join("|"))
    };
    assert_eq!(guess(b"{ }"), "{} JSON|KAFKA_STRING");
    assert_eq!(guess(b"Kiel"), "Kiel KAFKA_STRING");
    assert_eq!(guess(b"[ ]"), "[ ] KAFKA_STRING");
    assert_eq!(guess(b"\0\0\0\x07"), "7 KAFKA_INT");
    assert_eq!(guess(b"Ulm\0\0\0\0\0\0\x03\xe8"), "[Ulm@1000/-] WINDOW(KAFKA_STRING)");
    assert!(guess(&trips.bytes(&[3.into()])).ends_with("} AVRO"));
    assert_eq!(guess(b"\xff\x01"), "0xFF01 ");
}
