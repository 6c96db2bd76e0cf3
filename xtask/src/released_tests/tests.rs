//! Runs the command on a small repository whose library has changed since its release.

use super::*;

const MANIFEST: &str = "package = { name = 'toy', edition = '2024' }
workspace = {}
features = { default = ['on'], on = [] }
lib.test = false
bin = [{ name = 'toy', test = false }]
";

/// Commits `released`. Today's tree has other tests and no page, and the function `code` returns 2.
fn repository(released: &[(&str, &str)]) -> (tempfile::TempDir, Workspace) {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().to_owned();
    let write = |files: &[(&str, &str)]| {
        for (path, text) in files {
            std::fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
            std::fs::write(root.join(path), text).unwrap();
        }
    };
    let both =
        [("Cargo.toml", MANIFEST), ("src/main.rs", "fn main() { print!(\"{}\", toy::code()) }")];
    write(&both);
    write(&[("src/lib.rs", "pub fn code() -> u8 { 1 } pub fn gone() {}"), ("page", "old")]);
    write(released);
    let commit = "git init && git add . && git -c user.name=test -c user.email=test@example.org \
                  commit --no-gpg-sign --no-verify -m release && rm -r tests page";
    let mut shell = Command::new("sh");
    // Git's variables could name another repository.
    shell.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
    commands::output(shell.args(["-c", commit]).current_dir(&root)).unwrap();
    write(&both);
    write(&[("src/lib.rs", "pub fn code() -> u8 { 2 }"), ("tests/new.rs", "")]);
    metadata(&root, "--offline").unwrap();
    (directory, Workspace { target: root.join("target"), root })
}

fn list(entries: &[(&str, &str)]) -> String {
    let entry = |(program, name): &(&str, &str)| {
        format!(
            "[[difference]]\nprogram='{program}'\nname='{name}'\nkind='wording'\nreason='why'\n"
        )
    };
    format!("commit = 'HEAD'\n{}", entries.iter().map(entry).collect::<String>())
}

#[track_caller]
fn assert_fails<T>(result: Result<T>, messages: &[&str]) {
    let error = format!("{:#}", result.err().unwrap());
    assert!(messages.iter().all(|message| error.contains(message)), "{error}");
}

#[test]
fn only_the_listed_differences_are_accepted() {
    let tests = r#"mod hidden;
        #[cfg(feature = "on")] #[test] fn changed() { assert_eq!(toy::code(), 1) }
        #[test] fn page() { assert_eq!(std::fs::read("page").unwrap(), b"old") }
        #[test] fn program() {
            let output = std::process::Command::new(env!("CARGO_BIN_EXE_toy")).output();
            assert_eq!(output.unwrap().stdout, b"2");
        }"#;
    let (_directory, workspace) =
        repository(&[("tests/a/main.rs", tests), ("tests/a/hidden.rs", "use toy::gone;")]);
    let check =
        |entries: &[_]| workspace.check(&Differences::parse(&list(entries))?, &[], PROGRAM_LIMIT);
    let hidden = ("toy/a", "tests/a/hidden.rs");
    check(&[hidden, ("toy/a", "changed")]).unwrap();
    assert_fails(check(&[]), &["does not compile:\ntests/a/hidden.rs"]);
    assert_fails(
        check(&[hidden, ("toy/a", "page"), ("toy/b", "page")]),
        &["toy/a: changed fails", "toy/a: stale entry: page", "toy/b: stale entry"],
    );
}

#[test]
fn a_program_that_hangs_exits_or_tests_nothing_fails() {
    let no_harness = format!("{MANIFEST}test = [{{ name = 'a', harness = false }}]");
    for (manifest, test, limit, message) in [
        (MANIFEST, "#[test] fn a() { loop { std::thread::park() } }", Duration::ZERO, "it hangs"),
        (MANIFEST, "#[test] fn a() { std::process::exit(0) }", PROGRAM_LIMIT, "without a result"),
        (MANIFEST, "", PROGRAM_LIMIT, "no test ran"),
        (&no_harness, "fn main() { assert_eq!(toy::code(), 1) }", PROGRAM_LIMIT, "main fails"),
    ] {
        let (_directory, workspace) = repository(&[("Cargo.toml", manifest), ("tests/a.rs", test)]);
        assert_fails(
            workspace.check(&Differences::parse(&list(&[])).unwrap(), &[], limit),
            &[message],
        );
    }
}

#[test]
fn each_difference_stands_once_with_a_kind_and_a_reason() {
    Differences::parse(include_str!("../../released-tests.toml")).unwrap();
    let good = list(&[("a", "b")]);
    assert_fails(Differences::parse(&good.replace("wording", "other")), &["the kind"]);
    assert_fails(Differences::parse(&good.replace("why", " ")), &["`reason` is missing"]);
    assert_fails(Differences::parse(&list(&[("a", "b"); 2])), &["listed twice"]);
}

#[test]
fn replacements_apply_in_order_and_each_must_match() {
    let test = r#"#[test] fn a() {
        assert_eq!(toy::gone() + toy::gone(), 4);
        assert_eq!(include_str!("fixture").len(), 4);
    }"#;
    let (_directory, workspace) =
        repository(&[("tests/a/main.rs", test), ("tests/a/fixture", "gone")]);
    let good = "commit = 'HEAD'
        replacement = [
            { path = 'tests', from = 'gone', to = 'new_code', reason = 'why' },
            { path = 'tests/a/main.rs', from = 'new_', to = '', reason = 'why' },
        ]";
    let check = |list: &str| workspace.check(&Differences::parse(list)?, &[], PROGRAM_LIMIT);
    check(good).unwrap();
    assert_fails(check(&good.replace("gone", "absent")), &["tests: stale replacement"]);
    assert_fails(check(&good.replace("why", " ")), &["`reason` is missing"]);
    assert_fails(check(&good.replace("'tests'", "'../tests'")), &["inside the release"]);
}
