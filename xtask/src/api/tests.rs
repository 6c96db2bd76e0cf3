//! The real rustdoc reads a small workspace before and after a change.

use super::*;

const RELEASED: &str = "
    pub enum Closed { One, Two(u8) }
    #[non_exhaustive] pub enum Open { First }
    #[derive(Clone, Debug)] pub struct Plain { pub size: u32 }
    pub struct Opaque { pub name: String, hidden: i8 }
    impl Opaque { pub fn get(&self, index: usize) -> Option<&str> { None } }
    pub trait Sink { fn write(&self); }
    mod inner { pub struct Moved; } pub use inner::Moved;
";

/// A workspace in which `upper` depends on `lower`, and both on `foreign`, which is no member.
struct Sample(tempfile::TempDir);

impl Sample {
    fn new(upper: &str, lower: &str) -> Self {
        let sample = Self(tempfile::tempdir().unwrap());
        let root = "workspace = { resolver = '3', members = ['upper'], exclude = ['foreign'] }";
        sample.write("Cargo.toml", root);
        sample.write(UPPER, upper).write(LOWER, lower);
        sample.write("foreign/src/lib.rs", "pub struct Router; pub trait Layer {}");
        let foreign = "dependencies.foreign.path = '../foreign'";
        sample.package(
            "upper",
            "0.1.0",
            &format!("{foreign}\ndependencies.lower.path = '../lower'"),
        );
        sample.package("lower", "0.1.0", foreign).foreign_version("0.8.1");
        sample
    }

    fn write(&self, file: &str, text: &str) -> &Self {
        let file = self.0.path().join(file);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, text).unwrap();
        self
    }

    fn package(&self, name: &str, version: &str, more: &str) -> &Self {
        let package = format!("name = '{name}'\nversion = '{version}'\nedition = '2024'");
        self.write(&format!("{name}/Cargo.toml"), &format!("{more}\n[package]\n{package}"))
    }

    fn foreign_version(&self, version: &str) -> &Self {
        self.package("foreign", version, "");
        commands::run(self.cargo().unwrap().args(["generate-lockfile", "--quiet"])).unwrap();
        self
    }

    fn cargo(&self) -> Result<std::process::Command> {
        let mut cargo = commands::cargo(&["--offline"])?;
        cargo.current_dir(&self.0).env("CARGO_TARGET_DIR", self.0.path().join("target"));
        Ok(cargo)
    }

    fn document(&self) -> Result<Libraries> {
        rustdoc::document(|| self.cargo(), &[])
    }

    fn record(&self) -> Listings {
        let mut listings = Listings::new();
        add_items(&mut listings, &self.document().unwrap());
        listings.into_iter().map(|(name, lines)| (name, parse(&print(&lines)))).collect()
    }

    /// The released lines that no longer hold.
    fn broken(&self, released: &Listings) -> Vec<String> {
        let faults = faults(released, &self.document().unwrap());
        faults.iter().map(|it| it.lines().nth(1).unwrap().replace("  released: ", "")).collect()
    }
}

const UPPER: &str = "upper/src/lib.rs";
const LOWER: &str = "lower/src/lib.rs";
const NOTHING: [&str; 0] = [];

#[test]
#[ignore = "needs the gate's version of rustdoc"]
fn each_kind_of_break_is_noticed() {
    let sample = Sample::new(RELEASED, "");
    let released = sample.record();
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
        sample.write(UPPER, &RELEASED.replace(old, new));
        assert_eq!(sample.broken(&released), [broken], "{new}");
    }
}

#[test]
#[ignore = "needs the gate's version of rustdoc"]
fn additions_and_private_changes_pass() {
    let grown = RELEASED
        .replace("First", "First, Second")
        .replace("hidden: i8", "hidden: i64, pub more: u8")
        .replace("Clone,", "Clone, Default,")
        .replace("index", "position")
        .replace("inner", "elsewhere")
        .replace("fn write", "fn flush(&self) {} fn write");
    let sample = Sample::new(RELEASED, "");
    let released = sample.record();
    assert_eq!(sample.write(UPPER, &grown).broken(&released), NOTHING);
}

#[test]
#[ignore = "needs the gate's version of rustdoc"]
fn each_published_library_needs_a_listing_and_each_listing_a_library() {
    let libraries = Sample::new(RELEASED, "").document().unwrap();
    let check = |names: &[&str]| {
        let listings = names.iter().map(|name| (name.to_string(), parse(""))).collect();
        faults(&listings, &libraries).concat()
    };
    assert_eq!(check(&["lower", "upper"]), "");
    assert!(check(&["lower"]).starts_with("upper has no listing"));
    assert_eq!(check(&["lower", "upper", "old"]), "the released crate old is gone");
}

#[test]
fn another_format_is_refused() {
    let json = r#"{"format_version": 1, "index": {}}"#;
    let error = rustdoc::Library::parse(json, &().into(), &BTreeMap::new()).err().unwrap();
    assert!(error.to_string().starts_with("rustdoc wrote format 1,"), "{error}");
}

#[test]
#[ignore = "needs the gate's version of rustdoc"]
fn an_item_may_move_to_another_crate_and_its_members_stay_checked() {
    let stays = "pub trait Stays {} impl Stays for Plain {}";
    let moves = format!("{RELEASED} pub mod nested {{ pub fn route(_: foreign::Router) {{}} }}");
    let sample = Sample::new(&format!("{moves} {stays}"), "");
    let released = sample.record();
    for names in ["*", "{Closed, Open, Plain, Opaque, Sink, Moved, nested}"] {
        sample.write(UPPER, &format!("pub use lower::{names}; {stays}")).write(LOWER, &moves);
        assert_eq!(sample.broken(&released), NOTHING);
        sample.write(LOWER, &moves.replace("pub name", "name"));
        assert_eq!(sample.broken(&released), ["Opaque.name: String"]);
    }
    let mut again = released.clone();
    add_items(&mut again, &sample.document().unwrap());
    assert!(again["upper"].is_superset(&released["upper"]));
}

#[test]
#[ignore = "needs the gate's version of rustdoc"]
fn a_re_export_must_stay_and_keep_its_members() {
    let sample = Sample::new("pub use lower::{self as all, *};", "pub struct One(pub u8);");
    let released = sample.record();
    let of_module: Vec<_> = released["upper"].iter().filter(|it| it.starts_with("all")).collect();
    assert_eq!(of_module, ["all is lower"]);
    assert_eq!(sample.write(UPPER, "pub use lower::One;").broken(&released), ["all is lower"]);
    sample.write(UPPER, "pub use lower as all; pub struct One;");
    assert_eq!(sample.broken(&released), ["One struct { 0: u8 }"]);
}

#[test]
#[ignore = "needs the gate's version of rustdoc"]
fn a_foreign_crate_in_the_api_keeps_its_compatible_version() {
    let sample = Sample::new("", "pub struct Private(foreign::Router);");
    for source in [
        "pub use foreign::Router;",
        "pub struct Public(pub foreign::Router);",
        "pub struct Own; impl foreign::Layer for Own {}",
        "pub fn serve(_: Option<foreign::Router>) {}",
    ] {
        let listings = sample.write(UPPER, source).record();
        assert!(listings["upper"].contains("[dependency] foreign 0.8"), "{source}");
    }
    let released = sample.record();
    assert_eq!(sample.foreign_version("0.8.2").broken(&released), NOTHING);
    assert_eq!(sample.foreign_version("0.9.0").broken(&released), ["[dependency] foreign 0.8"]);
    assert!(sample.foreign_version("1.2.3").record()["upper"].contains("[dependency] foreign 1"));
}

#[test]
#[ignore = "needs the gate's version of rustdoc"]
fn a_broken_link_fails_each_run_in_a_library_and_in_a_program() {
    let sample = Sample::new("", "pub struct One;");
    let released = sample.record();
    for file in [UPPER, "upper/src/bin/lower.rs"] {
        sample.write(file, "//! [`Missing`]\npub fn main() {}");
        for _ in 0..2 {
            let error = sample.document().err().unwrap().to_string();
            assert!(error.contains("unresolved link to `Missing`"), "{error}");
        }
        sample.write(file, "//! [`String`]\npub fn main() {}");
        assert_eq!(sample.broken(&released), NOTHING);
    }
}

#[test]
#[ignore = "needs the gate's version of rustdoc"]
fn json_is_reused_only_while_all_inputs_are_unchanged() {
    let upper = r#"pub struct Outer(lower::Inner); include!("../../out side.rs");"#;
    let sample = Sample::new(upper, "pub struct Inner(u8);");
    let released = sample.write("out side.rs", "pub fn old() {}").record();
    let json = sample.0.path().join("target/api/upper/upper.json");
    let written = || json.metadata().unwrap().modified().unwrap();
    let first = written();
    assert_eq!(sample.write(UPPER, upper).broken(&released), NOTHING);
    assert_eq!(written(), first);

    sample.write("out side.rs", "pub fn new() {}");
    assert_eq!(sample.broken(&released), ["old function()"]);
    sample.write(LOWER, "pub struct Inner(std::cell::Cell<u8>);");
    assert!(sample.broken(&released).contains(&"Outer implements Sync".to_owned()));
    sample.package("lower", "0.1.0", "lib.doc = false").foreign_version("0.8.1");
    assert!(sample.document().err().unwrap().to_string().ends_with("lower.json"));
}
