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

    /// The new documented items outside the crates `for_users`.
    fn added(&self, released: &Listings, for_users: &[&str]) -> Vec<String> {
        let for_users = for_users.iter().map(ToString::to_string).collect();
        boundary::new_items(released, &self.document().unwrap(), &for_users)
    }

    #[track_caller]
    fn assert_unchanged(&self, released: &Listings) {
        let libraries = self.document().unwrap();
        assert_eq!(faults(released, &libraries), NOTHING);
        assert_eq!(boundary::new_items(released, &libraries, &BTreeSet::new()), NOTHING);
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
fn each_run_reads_the_current_source() {
    let upper = r#"pub struct Outer(lower::Inner); include!("../../out side.rs");"#;
    let sample = Sample::new(upper, "pub struct Inner(u8);");
    let released = sample.write("out side.rs", "pub fn old() {}").record();
    sample.write("out side.rs", "pub fn new() {}");
    assert_eq!(sample.broken(&released), ["old function()"]);
    sample.write(LOWER, "pub struct Inner(std::cell::Cell<u8>);");
    assert!(sample.broken(&released).contains(&"Outer implements Sync".to_owned()));
    sample.package("lower", "0.1.0", "lib.doc = false").foreign_version("0.8.1");
    assert!(sample.document().err().unwrap().to_string().ends_with("lower.json"));
}

#[test]
fn the_architecture_page_names_the_crates_for_users() {
    let root = commands::root().unwrap();
    let listings = read_listings(&root.join("xtask/api")).unwrap();
    let page = std::fs::read_to_string(root.join(boundary::PAGE)).unwrap();
    let read = |page: &str| boundary::crates_for_users(page, &listings);
    let crates = read(&page).unwrap();
    assert!(crates.contains("headwater-log") && !crates.contains("headwater-node"));
    assert!(read(&page.replace("`log`", "`lag`")).unwrap_err().to_string().contains("`lag`"));
    assert!(read("# Architecture").is_err());
}

#[test]
#[ignore = "needs the gate's version of rustdoc"]
fn only_a_crate_for_users_may_gain_documented_items() {
    let sample = Sample::new("pub use lower::Opaque;", RELEASED);
    let released = sample.record();
    let grown = RELEASED
        .replace("First", "First, Second")
        .replace("hidden: i8", "hidden: i8, pub more: u8")
        .replace("Clone,", "Clone, Default,")
        .replace("fn write", "fn flush(&self) {} fn write")
        .replace("pub fn get", r#"#[doc(alias = "size")] pub fn len() {} pub const fn get"#);
    let more = r#"
        #[doc(alias = "Plain")] #[derive(Clone)] pub struct Fresh;
        impl Sink for u8 { fn write(&self) {} }
    "#;
    sample.write(LOWER, &(grown + more));
    sample.write(UPPER, "pub use {foreign::Router, lower::{Opaque, Plain}};");
    let new = [
        "Fresh",
        "Opaque.more",
        "Opaque::len",
        "Open::Second",
        "Plain implements Default",
        "Sink for u8",
        "Sink::flush",
    ];
    assert_eq!(sample.added(&released, &["upper"]), new.map(|item| format!("lower: {item}")));
    assert_eq!(sample.added(&released, &["lower"]), ["upper: Plain", "upper: Router"]);
}

const OLD_LOWER: &str = "
    pub mod disk { #[derive(Clone)] pub struct Place(pub u8); }
    pub mod net { pub struct Place; }
    pub mod kept { pub struct Place; pub struct Address; }
    pub trait Teller { fn tell(&self, at: disk::Place); }
    impl disk::Place { pub const fn attend(&self) {} }
    pub fn look(_: net::Place, _: kept::Place, _: kept::Address) {}
";
const OLD_UPPER: &str = "
    pub use lower::{disk::Place, disk::Place as Spot, look};
    pub struct Holder { pub at: Place, pub to: Box<dyn lower::Teller> }
    impl lower::Teller for Holder { fn tell(&self, _: Place) {} }
    impl From<Holder> for Place { fn from(it: Holder) -> Self { it.at } }
";
const NEW_LOWER: &str = r#"
    pub mod disk { #[doc(alias = "Place")] #[derive(Clone)] pub struct Position(pub u8); pub use Position as Place; }
    pub mod net { #[doc(alias = "Place")] pub struct Address; pub use Address as Place; }
    pub mod kept { pub struct Place; pub struct Address; }
    #[doc(alias = "Teller")] pub trait Listener { fn tell(&self, at: disk::Position); }
    impl disk::Position { #[doc(alias = "attend")] pub const fn poll(&self) {} }
    mod compat { impl crate::disk::Position { pub const fn attend(&self) {} } }
    #[doc(alias = "look")] pub fn check(_: net::Address, _: kept::Place, _: kept::Address) {}
    pub use {Listener as Teller, check as look};
"#;
const NEW_UPPER: &str = "
    pub use lower::disk::{Position, Position as Place, Position as Spot};
    pub use lower::{check, check as look};
    pub struct Holder { pub at: Position, pub to: Box<dyn lower::Listener> }
    impl lower::Listener for Holder { fn tell(&self, _: Position) {} }
    impl From<Holder> for Position { fn from(it: Holder) -> Self { it.at } }
";

/// The workspace after the renames, and its listings from before.
fn renamed() -> (Sample, Listings) {
    let sample = Sample::new(OLD_UPPER, OLD_LOWER);
    let released = sample.record();
    sample.write(UPPER, NEW_UPPER).write(LOWER, NEW_LOWER);
    (sample, released)
}

#[test]
#[ignore = "needs the gate's version of rustdoc"]
fn a_renamed_item_is_checked_under_its_old_name() {
    let (sample, released) = renamed();
    sample.assert_unchanged(&released);
    let look = "look function(Place, Place, Address)";
    for (old, new, broken) in [
        ("pub use Position as Place;", "", "disk::Place struct { 0: u8 }"),
        ("pub const fn attend", "const fn attend", "Place::attend function(self: &Self)"),
        ("pub u8", "pub u16", "Place struct { 0: u8 }"),
        ("_: net::Address", "_: kept::Address", look),
        ("_: kept::Address", "_: net::Address", look),
    ] {
        let found = sample.write(LOWER, &NEW_LOWER.replace(old, new)).broken(&released);
        assert!(found.iter().any(|line| line == broken), "{old}: {found:?}");
    }
    sample.write(LOWER, &NEW_LOWER.replace(r#"#[doc(alias = "attend")]"#, ""));
    assert_eq!(sample.added(&released, &["upper"]), ["lower: disk::Place::poll"]);
}

#[test]
#[ignore = "needs the gate's version of rustdoc"]
fn both_names_must_stay_after_the_next_release() {
    let (sample, mut released) = renamed();
    add_items(&mut released, &sample.document().unwrap());
    sample.assert_unchanged(&released);
    assert_eq!(released["upper"].iter().filter(|it| it.starts_with("Holder struct")).count(), 1);
    for (gone, broken) in [("check,", "check is check"), ("check as look", "look is look")] {
        let found = sample.write(UPPER, &NEW_UPPER.replace(gone, "")).broken(&released);
        assert!(found.iter().any(|line| line == broken), "{gone}: {found:?}");
    }
}

#[test]
#[ignore = "needs the gate's version of rustdoc"]
fn a_hidden_type_may_take_over_the_name_of_a_released_type_but_not_its_uses() {
    let upper = "pub use lower::Effect; pub fn run(_: Effect) {}";
    let sample =
        Sample::new(upper, "#[derive(Clone)] pub struct Effect; pub fn push(_: Effect) {}");
    let released = sample.record();
    let lower = "
        mod compat { #[derive(Clone)] pub struct ReleasedEffect; }
        mod open { pub struct Effect; pub trait Carry {} }
        #[doc(hidden)] pub mod internal { pub use crate::open::{Carry, Effect}; }
        pub use compat::ReleasedEffect as Effect;
        use compat::ReleasedEffect as Closed;
        impl From<Closed> for open::Effect { fn from(_: Closed) -> Self { Self } }
        impl From<open::Effect> for Closed { fn from(_: open::Effect) -> Self { Self } }
        impl open::Carry for Closed {}
        pub fn push(_: Closed) {}
    ";
    sample.write(LOWER, lower).assert_unchanged(&released);
    assert_eq!(sample.record(), released);
    sample.write(LOWER, &lower.replace("push(_: Closed", "push(_: open::Effect"));
    sample.write(UPPER, &upper.replace("_: Effect", "_: lower::internal::Effect"));
    assert_eq!(sample.broken(&released), ["push function(Effect)", "run function(Effect)"]);
}
