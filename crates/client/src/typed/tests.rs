//! Checks that the encodings match Kafka's own serializers, and that values round-trip.

use super::*;
use bytes::Bytes;

fn written(value: &(impl Serialize + ?Sized)) -> Option<Vec<u8>> {
    value.serialize().unwrap().as_bytes().map(<[u8]>::to_vec)
}

fn read<T: for<'a> Deserialize<'a>>(bytes: &[u8]) -> Result<T, String> {
    T::deserialize(Some(bytes)).map_err(|error| error.to_string())
}

#[test]
fn numbers_are_encoded_as_in_java() {
    assert_eq!(written(&258i16).unwrap(), [1, 2]);
    assert_eq!(written(&-2i32).unwrap(), [255, 255, 255, 254]);
    assert_eq!(written(&(1i64 << 33)).unwrap(), [0, 0, 0, 2, 0, 0, 0, 0]);
    assert_eq!(written(&1.5f32).unwrap(), [0x3f, 0xc0, 0, 0]);
    assert_eq!(written(&-2.0f64).unwrap(), [0xc0, 0, 0, 0, 0, 0, 0, 0]);
    assert_eq!(written(&true).unwrap(), [1]);
}

#[test]
fn every_type_round_trips() {
    fn same<T: Serialize + for<'a> Deserialize<'a> + PartialEq + fmt::Debug>(value: T) {
        let bytes = written(&value);
        assert_eq!(T::deserialize(bytes.as_deref()).unwrap(), value);
    }
    same(-7i16);
    same(i32::MIN);
    same(i64::MAX);
    same(0.1f32);
    same(0.1f64);
    same(false);
    same(());
    same("größer".to_owned());
    same(vec![0u8, 255]);
    same(Bytes::from_static(b"bytes"));
    same(Text(17u128));
    same(Some(5i32));
    same(None::<String>);
}

#[test]
fn borrowed_values_are_not_copied() {
    let text = "a text".to_owned();
    let bytes = text.serialize().unwrap();
    assert_eq!(bytes.as_bytes().unwrap().as_ptr(), text.as_ptr());
    let again = <&str>::deserialize(bytes.as_bytes()).unwrap();
    assert_eq!(again.as_ptr(), text.as_ptr());
}

#[test]
fn errors_describe_the_invalid_input() {
    assert_eq!(read::<i64>(&[0; 9]).unwrap_err(), "8 bytes are expected, 9 are there");
    assert_eq!(read::<bool>(&[2]).unwrap_err(), "2 is neither 0 (false) nor 1 (true)");
    assert_eq!(read::<()>(b"x").unwrap_err(), "null is expected, 1 bytes are there");
    assert!(read::<String>(&[0xff]).unwrap_err().contains("utf-8"));
    assert!(read::<Text<u8>>(b"256").unwrap_err().contains("too large"));
    let null = String::deserialize(None).unwrap_err();
    assert_eq!(null.to_string(), "it is null, which only an Option can be");
}

#[cfg(feature = "json")]
#[test]
fn a_json_error_gives_line_and_column() {
    let error = read::<Json<Vec<u8>>>(b"[1, 2, x]").unwrap_err();
    assert!(error.contains("line 1 column 8"), "{error}");
    assert_eq!(read::<Json<Vec<u8>>>(b"[1, 2]").unwrap(), Json(vec![1, 2]));
}
