//! Reading with a reader's schema.

use super::{body, codec, parse, record, shown};
use headwater_formats::{Codec, Value};

fn read(writer: &str, reader: &str, json: &str) -> Result<String, String> {
    let resolving =
        Codec::resolving(&parse(writer), &parse(reader)).map_err(|it| it.to_string())?;
    let (written, mut out) = (body(&codec(writer), json), Vec::new());
    resolving.transcode(&written, &mut out).map_err(|it| it.to_string())?;
    assert_eq!(resolving.decode(&written), codec(reader).decode(&out.into()));
    Ok(shown(&resolving, &written))
}

#[test]
fn a_reader_follows_aliases_defaults_and_promotions() {
    let writer = record(
        "Old",
        r#"{"name":"a","type":"int"},{"name":"gone","type":{"type":"map","values":"int"}},{"name":"b","type":"string"}"#,
    );
    let reader = record(
        "New",
        r#"{"name":"c","type":"string","default":"x"},{"name":"renamed","type":"bytes","aliases":["b"]},
           {"name":"a","type":["null","string","float"]}"#,
    );
    let json = r#"{"a":3,"gone":{"k":1},"b":"hi"}"#;
    let expected = r#"{"c":"x","renamed":"aGk=","a":3.0}"#;
    assert_eq!(read(&writer, &reader, json).unwrap(), expected);
    assert_eq!(read(&writer, &format!(r#"["null",{reader}]"#), json).unwrap(), expected);
}

#[test]
fn a_union_takes_the_same_type_before_a_promotion() {
    assert_eq!(read(r#""int""#, r#"["long","int"]"#, "1").unwrap(), r#"{"int":1}"#);
    let resolving = Codec::resolving(&parse(r#"["null","int"]"#), &parse(r#""long""#)).unwrap();
    assert_eq!(resolving.decode(&vec![2, 6].into()), Ok(Value::Int64(3)));
    assert_eq!(
        resolving.decode(&vec![0].into()).unwrap_err().to_string(),
        "the reader's long cannot read the writer's null"
    );
}

#[test]
fn an_unknown_symbol_needs_the_default_of_the_enum() {
    let suit = |rest: &str| format!(r#"{{"type":"enum","name":"E","symbols":{rest}}}"#);
    let writer = suit(r#"["A","B"]"#);
    assert_eq!(read(&writer, &suit(r#"["B"]"#), r#""B""#).unwrap(), r#""B""#);
    assert_eq!(
        read(&writer, &suit(r#"["B"]"#), r#""A""#).unwrap_err(),
        "the enum has no symbol `A`"
    );
    assert_eq!(read(&writer, &suit(r#"["B","C"],"default":"C""#), r#""A""#).unwrap(), r#""C""#);
}

#[test]
fn a_reader_that_cannot_read_gets_the_reason() {
    let reader = record("R", r#"{"name":"a","type":"int"}"#);
    assert_eq!(
        read(&record("R", ""), &reader, "{}").unwrap_err(),
        "a: the writer lacks the field, and the reader has no default"
    );
    let decimal = |scale| {
        format!(r#"{{"type":"bytes","logicalType":"decimal","precision":9,"scale":{scale}}}"#)
    };
    assert_eq!(
        read(&decimal(2), &decimal(3), "1").unwrap_err(),
        "the reader's decimal has scale 3, and the writer's 2"
    );
}
