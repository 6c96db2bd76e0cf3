//! Programs of users of `headwater-types`.

#[test]
fn first_steps() {
    use headwater_types::{EndOffset, Offset};

    let end = EndOffset::after(Offset(41));
    assert_eq!(end, EndOffset(42));
    assert!(end.covers(Offset(41)) && !end.covers(Offset(42)));
}

#[test]
fn nearest() {
    let known = ["group.id", "client.id"];
    assert_eq!(headwater_types::nearest("gruop_id", known.into_iter()), Some("group.id"));
    assert_eq!(headwater_types::nearest("acks", known.into_iter()), None);
}

#[test]
fn properties() {
    fn program() -> Result<(), impl std::fmt::Debug> {
        let entries = headwater_types::properties::parse("linger.ms = 20\n# not this\n")?;
        assert_eq!((entries[0].key.as_str(), entries[0].value.as_str()), ("linger.ms", "20"));
        Ok::<(), headwater_types::properties::BadEscape>(())
    }
    program().unwrap();
}

#[test]
fn split_mix() {
    let mut random = headwater_types::SplitMix64::new(0);
    assert_eq!(random.draw(), 0xe220_a839_7b1d_cdaf);
    assert_eq!(random.draw(), 0x6e78_9e6a_a1b9_65f4);
}
