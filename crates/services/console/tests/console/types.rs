//! The pages' types follow the calls.

/// With `UPDATE_TYPES=1` the test writes the file.
#[test]
fn types_are_fresh() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/web/src/types.ts");
    let fresh = headwater_console::typescript();
    if std::env::var_os("UPDATE_TYPES").is_some() {
        std::fs::write(path, &fresh).unwrap();
    }
    assert!(std::fs::read_to_string(path).unwrap() == fresh, "run this test with UPDATE_TYPES=1");
}
