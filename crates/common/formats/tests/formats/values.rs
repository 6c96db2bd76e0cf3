//! Decimals, schemas and the framing.

use bigdecimal::BigDecimal;
use bytes::Bytes;
use headwater_formats::framing::{self, SchemaId};
use headwater_formats::limits::{
    DECIMAL_DIGITS_MAX, MESSAGE_INDEXES_MAX, SCHEMA_DEPTH_MAX, VALUE_DEPTH_MAX,
};
use headwater_formats::{Decimal, Logical, Schema, SchemaBuilder, Type, Value};
use proptest::prelude::*;

fn decimal(text: &str) -> Decimal {
    text.parse().unwrap()
}

fn int() -> Schema {
    SchemaBuilder::new(Type::Int32).build().unwrap()
}

fn record() -> SchemaBuilder {
    SchemaBuilder::new(Type::Struct)
}

/// `A { b: B? }` and `B { a: A?, <last>: int32 }`.
fn mutual(last: &str) -> Schema {
    let to = |index| SchemaBuilder::reference(index).optional().build().unwrap();
    let a = record().name("A").field("b", to(1)).build().unwrap();
    let b = record().name("B").field("a", to(0)).field(last, int()).build().unwrap();
    SchemaBuilder::reference(0).build().unwrap().with_definitions(vec![a, b]).unwrap()
}

#[test]
fn decimals_print_all_digits() {
    for (text, plain) in [
        ("-0.05", "-0.05"),
        (".5", "0.5"),
        ("+1.", "1"),
        ("1e3", "1000"),
        ("0e3", "0"),
        ("-0.00", "0.00"),
        ("12E-4", "0.0012"),
    ] {
        assert_eq!(decimal(text).to_string(), plain);
    }
    for text in ["", ".", "-", "1e", "1.2.3", "--1", "1 ", "NaN", "1_0"] {
        assert!(text.parse::<Decimal>().is_err(), "{text}");
    }
}

#[test]
fn decimals_are_bounded() {
    for text in ["1e999999999", "1e-999999999", "1e-9223372036854775808", "1e20001"] {
        assert!(text.parse::<Decimal>().is_err(), "{text}");
    }
    let longest = decimal(&"9".repeat(DECIMAL_DIGITS_MAX));
    assert_eq!(Decimal::from_be_bytes(&longest.to_be_bytes(), 0).unwrap(), longest);
    assert!(longest.rescale(1).is_err());
    assert!("9".repeat(DECIMAL_DIGITS_MAX + 1).parse::<Decimal>().is_err());
    assert!(Decimal::from_be_bytes(&vec![1; 1 << 20], 0).is_err());
    assert!(Decimal::from_be_bytes(&[], 0).is_err());
    assert_eq!(Decimal::from_be_bytes(&[0xff; 100], 1).unwrap(), decimal("-0.1"));
}

proptest! {
    #[test]
    fn decimals_agree_with_bigdecimal(text in "-?[0-9]{1,45}(\\.[0-9]{0,6}0{1,3})?", scale in -3..45_i32) {
        let (ours, theirs) = (decimal(&text), text.parse::<BigDecimal>().unwrap());
        prop_assert_eq!(ours.to_string(), theirs.to_plain_string());
        prop_assert_eq!(u64::from(ours.precision()), theirs.digits());
        let bytes = theirs.as_bigint_and_exponent().0.to_signed_bytes_be();
        prop_assert_eq!(&ours.to_be_bytes(), &bytes);
        prop_assert_eq!(&Decimal::from_be_bytes(&bytes, ours.scale()).unwrap(), &ours);
        let exact = Some(theirs.with_scale(scale.into())).filter(|it| *it == theirs);
        prop_assert_eq!(ours.rescale(scale).ok(), exact.map(|it| Decimal::try_from(it).unwrap()));
    }
}

#[test]
fn the_builder_refuses_what_connect_refuses() {
    for (builder, reason) in [
        (record().field("a", int()).field("a", int()), "two fields have the name `a`"),
        (SchemaBuilder::new(Type::Int8).field("a", int()), "only a struct"),
        (SchemaBuilder::new(Type::Array), "needs the type of its content"),
        (SchemaBuilder::new(Type::Bytes).name(Logical::DECIMAL), "needs the parameter `scale`"),
        (SchemaBuilder::date().default_value(1), "invalid default: expected date, found int32"),
    ] {
        let error = builder.build().unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
    let wrap = |inner, _| SchemaBuilder::array(inner).build();
    assert!((0..SCHEMA_DEPTH_MAX).try_fold(int(), wrap).is_ok());
    assert!((0..=SCHEMA_DEPTH_MAX).try_fold(int(), wrap).is_err());
    assert!(SchemaBuilder::reference(1).build().unwrap().with_definitions(vec![int()]).is_err());
}

#[test]
fn fields_and_parameters_keep_their_order() {
    let builder = record().field("z", int()).field("a", int()).field("m", int());
    let schema =
        builder.parameter("y", "1").parameter("b", "2").parameter("y", "3").build().unwrap();
    assert_eq!(schema.fields().map(|field| field.name()).collect::<Vec<_>>(), ["z", "a", "m"]);
    let found = ["z", "a", "m", "x"].map(|name| schema.field(name).map(|field| field.index()));
    assert_eq!(found, [Some(0), Some(1), Some(2), None]);
    assert_eq!(schema.parameters(), [("y".into(), "3".into()), ("b".into(), "2".into())]);
}

#[test]
fn recursive_types_compare_print_and_outlive_their_root() {
    assert_eq!(mutual("n"), mutual("n"));
    assert_ne!(mutual("n"), mutual("other"));
    assert_eq!(
        format!("{:?}", mutual("n")),
        "struct A {b: struct? B {a: struct? A {..}, n: int32}}"
    );

    let b = mutual("n").field("b").unwrap().schema().into_owned();
    let wider = b.to_builder().field("more", mutual("other")).build().unwrap();
    let a = wider.field("a").unwrap().schema();
    assert_eq!(*a.field("b").unwrap().schema(), b);
    assert_eq!(*wider.field("more").unwrap().schema(), mutual("other"));
}

#[test]
fn a_type_on_very_many_paths_is_visited_once() {
    let double =
        |half: Schema, _| record().field("l", half.clone()).field("r", half).build().unwrap();
    let (one, other) = ((0..100).fold(int(), double), (0..100).fold(int(), double));
    assert_eq!(one, other);
    assert!(format!("{one:?}").len() < 10_000);
}

#[test]
fn the_check_names_the_field() {
    let map =
        SchemaBuilder::map(int(), SchemaBuilder::decimal(2).build().unwrap()).build().unwrap();
    let count = SchemaBuilder::new(Type::Int32).default_value(1).build().unwrap();
    let schema = record().field("prices", map).field("count", count).build().unwrap();
    let with = |price| Value::Struct(vec![Value::Map(vec![(1.into(), price)]), Value::Null]);
    schema.check(&with(decimal("1.5").into())).unwrap();
    let error = |value| schema.check(&value).unwrap_err().to_string();
    assert_eq!(error(with(Value::Null)), "prices[0]: expected decimal, found null");
    assert_eq!(error(Value::Struct(vec![])), "expected 2 fields, found 0");

    let pair = |a, _| Value::Struct(vec![Value::Struct(vec![a, 1.into()])]);
    mutual("n").check(&(0..VALUE_DEPTH_MAX / 2).fold(Value::Null, pair)).unwrap();
    assert!(mutual("n").check(&(0..=VALUE_DEPTH_MAX / 2).fold(Value::Null, pair)).is_err());
}

#[test]
fn the_framing_has_confluents_bytes() {
    for (indexes, bytes) in [(&[0][..], &[0][..]), (&[1], &[2, 2]), (&[0, 64], &[4, 0, 0x80, 1])] {
        let mut record = Vec::new();
        framing::write(SchemaId::Id(258), Some(indexes), &mut record);
        assert_eq!(record, [&[0, 0, 0, 1, 2], bytes].concat());
        record.push(9);
        let (id, rest) = framing::read(&record.into()).unwrap();
        assert_eq!(id, SchemaId::Id(258));
        assert_eq!(framing::read_indexes(&rest).unwrap(), (indexes.to_vec(), Bytes::from(vec![9])));
    }
    let text = "00010203-0405-0607-0809-0a0b0c0d0e0f";
    let mut header = Vec::new();
    framing::write(SchemaId::Guid(text.parse().unwrap()), None, &mut header);
    assert_eq!(header, [1].into_iter().chain(0..16).collect::<Vec<u8>>());
    assert_eq!(framing::read(&header.into()).unwrap().0.to_string(), text);
}

#[test]
fn broken_framing_is_refused() {
    for record in [&b""[..], b"\0\0\0\0", b"\x01short", b"{\"id\":1}"] {
        assert!(framing::read(&Bytes::from_static(record)).is_err(), "{record:?}");
    }
    let huge = b"\xfe\xff\xff\xff\x0f";
    for indexes in [&b""[..], b"\x01", b"\x04\x00", b"\x02\x01", b"\x80\x80\x80\x80\x80\x00", huge]
    {
        assert!(framing::read_indexes(&Bytes::from_static(indexes)).is_err(), "{indexes:?}");
    }
    for count in [MESSAGE_INDEXES_MAX, MESSAGE_INDEXES_MAX + 1] {
        let mut record = Vec::new();
        framing::write(SchemaId::Id(1), Some(&vec![0; count]), &mut record);
        let read = framing::read_indexes(&Bytes::from(record).slice(5..));
        assert_eq!(read.is_ok(), count == MESSAGE_INDEXES_MAX);
    }
}
