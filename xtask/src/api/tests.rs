//! The real rustdoc reads a small crate before and after a change.

use super::*;
use std::process::Command;

const RELEASED: &str = "
    pub enum Closed { One, Two(u8) }
    #[non_exhaustive] pub enum Open { First }
    #[derive(Clone, Debug)] pub struct Plain { pub size: u32 }
    pub struct Opaque { pub name: String, hidden: i8 }
    impl Opaque { pub fn get(&self, index: usize) -> Option<&str> { None } }
    pub trait Sink { fn write(&self); }
    mod inner { pub struct Moved; } pub use inner::Moved;
";

fn promises(source: &str) -> BTreeSet<String> {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("sample.rs"), source).unwrap();
    let mut rustdoc = Command::new(commands::root().unwrap().join("xtask/api/rustdoc"));
    rustdoc.args(JSON).args(["--edition=2024", "sample.rs"]).current_dir(folder.path());
    commands::run(&mut rustdoc).unwrap();
    items::read(&folder.path().join("doc/sample.json")).unwrap()
}

#[test]
fn each_kind_of_break_is_noticed() {
    let released = parse(&print(&promises(RELEASED)));
    for (old, new, broken) in [
        ("Two(u8)", "Two(u8), Three", "Closed enum { One, Two }"),
        ("pub enum Closed", "#[non_exhaustive] pub enum Closed", "Closed enum { One, Two }"),
        ("Two(u8)", "Two(u16)", "Closed::Two variant { 0: u8 }"),
        ("size: u32", "size: u32, pub more: u8", "Plain struct { size: u32 }"),
        ("size: u32", "size: u32, private: u8", "Plain struct { size: u32 }"),
        ("Clone, Debug", "Debug", "Plain implements Clone"),
        ("hidden: i8", "hidden: std::cell::Cell<i8>", "Opaque implements Sync"),
        ("pub name", "name", "Opaque.name: String"),
        ("usize", "u64", "Opaque::get function(self: &Self, usize) -> Option<&str>"),
        ("fn write", "fn flush(&self); fn write", "Sink trait dyn requires { write }"),
    ] {
        let changed = promises(&RELEASED.replace(old, new));
        assert_eq!(released.difference(&changed).collect::<Vec<_>>(), [broken], "{new}");
    }
}

#[test]
fn additions_and_private_changes_pass() {
    let grown = RELEASED
        .replace("First", "First, Second")
        .replace("hidden: i8", "hidden: i64, pub more: u8")
        .replace("Clone,", "Clone, Default,")
        .replace("index", "position")
        .replace("inner", "elsewhere")
        .replace("fn write", "fn flush(&self) {} fn write");
    assert_eq!(promises(RELEASED).difference(&promises(&grown)).next(), None);
}
