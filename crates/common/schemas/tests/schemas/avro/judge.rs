//! Compares verdicts and texts with those of Java's Avro.

use super::random;
use headwater_schemas::{Import, ParsedSchema, SchemaType};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

const PAIRS: usize = 10_000;

/// Each odd schema: Java's verdict, and the imports followed by the schema.
fn odd_schemas() -> impl Iterator<Item = (&'static str, Vec<&'static str>)> {
    let lines = include_str!("odd.txt").lines().filter(|line| !line.starts_with('#'));
    lines
        .map(|line| line.split_once(' ').unwrap_or((line, "")))
        .map(|(verdict, texts)| (verdict, texts.split(" | ").collect()))
}

fn text_answer(texts: &[&str]) -> String {
    let (text, imports) = texts.split_last().unwrap();
    let imports: Vec<_> = imports.iter().map(|text| Import::new("import", *text)).collect();
    let Ok(schema) = ParsedSchema::parse(SchemaType::Avro, text, &imports) else {
        return "refused".into();
    };
    let verdict = if schema.validate().is_ok() { "new" } else { "stored" };
    format!("{verdict} {} {}", schema.canonical(), schema.formatted("resolved").unwrap())
}

fn pair_answer([reader, writer]: &[String; 2]) -> String {
    let mut differences = super::parse(reader).differences(&super::parse(writer));
    differences.retain(|difference| !difference.compatible);
    let joined = |words: BTreeSet<String>| Vec::from_iter(words).join(" ");
    let kinds = joined(differences.iter().map(|one| one.rule.to_owned()).collect());
    let places =
        joined(differences.iter().map(|one| format!("{}{}", one.rule, one.path)).collect());
    format!("{kinds};{places}")
}

fn output(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let [out, errors] = [&output.stdout, &output.stderr].map(|all| String::from_utf8_lossy(all));
    assert!(output.status.success(), "{command:?}: {errors}{out:.2000}");
    out.into_owned()
}

fn ask_java(questions: &[String]) -> Vec<String> {
    let java = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/schemas/avro/java");
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let [jars, file] = ["jars", "questions"]
        .map(|name| folder.join(format!("avro-{name}-{}", std::process::id())));
    std::fs::write(&file, questions.join("\n")).unwrap();
    output(
        Command::new("mvn")
            .args(["-q", "-B", "dependency:build-classpath", "-f"])
            .arg(java.join("pom.xml"))
            .arg(format!("-Dmdep.outputFile={}", jars.display())),
    );
    let answers = output(
        Command::new("java")
            .args(["-Xmx512m", "-XX:TieredStopAtLevel=1", "-cp"])
            .arg(std::fs::read_to_string(&jars).unwrap())
            .args([&java.join("Judge.java"), &file]),
    );
    [jars, file].iter().for_each(|path| std::fs::remove_file(path).unwrap());
    answers.lines().map(String::from).collect()
}

#[test]
fn odd_schemas_get_the_verdict_of_java() {
    for (verdict, texts) in odd_schemas() {
        assert_eq!(text_answer(&texts).split(' ').next(), Some(verdict), "{texts:?}");
    }
}

/// Java's Avro refuses these since 1.12. Earlier releases take them, and so the subjects of many registries have them.
#[test]
fn a_new_schema_may_have_any_namespace() {
    for namespace in ["a-b", "a..b", "1a"] {
        let text =
            format!(r#"{{"type":"record","name":"R","namespace":"{namespace}","fields":[]}}"#);
        assert_eq!(text_answer(&[&text]), format!("new {text} {text}"));
    }
}

#[test]
fn a_random_schema_equals_its_own_canonical_and_normal_form() {
    // Java's text drops the dot that frees an alias from the namespace of its type.
    for [text, _] in (0..300).map(random::pair).filter(|[text, _]| !text.contains("\".T")) {
        let Ok(schema) = ParsedSchema::parse(SchemaType::Avro, &text, &[]) else { continue };
        let again = super::parse(schema.canonical());
        assert_eq!(again.canonical(), schema.canonical());
        assert_eq!(again.differences(&schema), [], "{text}");
        let normal = super::parse(&schema.normalized());
        assert_eq!([normal.canonical(), &normal.normalized()], [&schema.normalized(); 2]);
    }
}

#[test]
#[ignore = "needs Java and Maven"]
fn random_pairs_and_odd_schemas_agree_with_java() {
    let is_valid = |text: &String| ParsedSchema::parse(SchemaType::Avro, text, &[]).is_ok();
    let pairs = (0..).map(random::pair).filter(|[a, b]| a != b && is_valid(a) && is_valid(b));
    let pairs: Vec<_> = pairs.take(PAIRS).collect();
    let mut texts: Vec<_> = odd_schemas().map(|(_, texts)| texts).collect();
    // These schemas are not filtered, so that Java also judges those that we refuse.
    let unfiltered: Vec<_> = (0..PAIRS as u64).map(random::pair).collect();
    texts.extend(unfiltered.iter().map(|[text, _]| vec![text.as_str()]));

    let mut questions: Vec<_> =
        pairs.iter().map(|pair| format!("pair\x1f{}", pair.join("\x1f"))).collect();
    questions.extend(texts.iter().map(|texts| format!("text\x1f{}", texts.join("\x1f"))));
    let answers = ask_java(&questions);
    assert_eq!(answers.len(), questions.len());
    let ours = pairs.iter().map(pair_answer).chain(texts.iter().map(|texts| text_answer(texts)));

    let (mut counts, mut other_places, mut disputes) = (BTreeMap::new(), 0, Vec::new());
    let mut crashes = 0;
    for (index, (ours, java)) in ours.zip(&answers).enumerate() {
        let [our_kinds, kinds] = [&ours, java].map(|answer| answer.split(';').next().unwrap());
        if index < PAIRS {
            kinds.split(' ').for_each(|kind| *counts.entry(kind.to_owned()).or_insert(0) += 1);
        }
        if index < PAIRS && our_kinds == kinds {
            other_places += usize::from(ours != *java);
        } else if java == "no verdict" {
            crashes += 1;
        } else if ours != *java {
            disputes.push(format!("{}\n  ours {ours}\n  Java {java}\n", questions[index]));
        }
    }
    println!(
        "{counts:?}, and {other_places} pairs with other locations, {crashes} crashes of Java"
    );
    disputes.sort_by_key(String::len);
    assert!(disputes.is_empty(), "{} disputes:\n{:.6000}", disputes.len(), disputes.concat());
    assert!((PAIRS * 2 / 5..PAIRS * 3 / 5).contains(&counts[""]), "about half are compatible");
    assert!(counts.len() == 7 && counts.values().all(|count| *count > 100), "every kind occurs");
    // If Java first meets a named type inside a union, it reports locations relative to that type.
    assert!(other_places < PAIRS / 100);
    assert!(crashes < 10);
}
