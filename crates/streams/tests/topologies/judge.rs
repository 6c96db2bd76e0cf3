//! Compares all that random topologies write: with Kafka Streams, and with a run that restarts.

use super::random::{Case, OPERATORS, Operator, text};
use headwater_streams::TestDriver;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const SEEDS: u64 = 200;

/// In this case a row moves to a missing partner, and changes again before the response. Java keeps its result,
/// so the comparison ends at our tombstone.
const MISSED_BY_JAVA: (u64, &str) = (67, "45 app-n6-changelog 6b31 null 69");

fn hex(bytes: &Option<Vec<u8>>) -> String {
    bytes
        .as_ref()
        .map_or("null".into(), |bytes| bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

/// Gives a line for each record that the topology writes, and the count of dropped records.
fn run(case: &Case, restart_every: usize) -> Vec<String> {
    let topology = case.topology();
    let (plan, mut driver) = (topology.plan().unwrap(), TestDriver::new(&topology).unwrap());
    let written = plan
        .topics
        .iter()
        .map(|topic| &topic.name)
        .filter(|name| name.contains('-') && !name.starts_with("in-"));
    let written: BTreeSet<_> = written.collect();
    let mut lines: Vec<_> = topology.describe().lines().map(String::from).collect();
    let mut dropped = 0;
    for (step, (topic, record)) in case.inputs.iter().enumerate() {
        driver.send_record(topic, record).unwrap();
        if step % 4 == 0 {
            driver.advance(Duration::from_millis(7)).unwrap();
        }
        for topic in &written {
            // Java writes a buffer's changelog in the order of a hash set, and without timestamps.
            let (is_buffer, first) = (topic.contains("-held-"), lines.len());
            for record in driver.read(topic).unwrap() {
                // Java does not answer if an inner join finds no partner.
                if topic.ends_with("-response-topic")
                    && record.headers.last().is_some_and(|it| it.name == "__fk1")
                {
                    continue;
                }
                let time = if is_buffer { 0 } else { record.timestamp };
                let headers: String = record
                    .headers
                    .iter()
                    .map(|header| format!(" {}={}", header.name, hex(&header.value)))
                    .collect();
                lines.push(format!(
                    "{step} {topic} {} {} {time}{headers}",
                    hex(&record.key),
                    hex(&record.value)
                ));
            }
            if is_buffer {
                lines[first..].sort();
            }
        }
        if (step + 1) % restart_every == 0 {
            dropped += driver.dropped();
            driver.restart().unwrap();
        }
    }
    lines.push(format!("dropped {}", dropped + driver.dropped()));
    lines
}

fn script(case: &Case) -> String {
    let plan = case.topology().plan().unwrap();
    let cached: Vec<_> =
        plan.stores.iter().filter(|store| store.cached).map(|store| store.name.as_str()).collect();
    let mut script = format!("case {} {}\n", case.cached, cached.join(" "));
    for Operator { name, variant, a, b, size, grace, suppress } in &case.operators {
        script += &format!("operator {name} {variant} {a} {b} {size} {grace} {suppress}\n");
    }
    for (topic, record) in &case.inputs {
        script += &format!(
            "input {topic} {} {} {} {}\n",
            text(&record.key),
            text(&record.value),
            record.timestamp,
            record.headers.len()
        );
    }
    script + "run\n"
}

/// Java lists the stores and the neighbours of a node in the order of a hash map.
fn comparable(line: &str) -> Vec<&str> {
    let mut words: Vec<_> = line.split([' ', ',', '[', ']']).collect();
    if line.contains(',') {
        words.sort_unstable();
    }
    words
}

fn difference(seed: u64, ours: &[String], expected: &[String]) -> Option<String> {
    let at = (0..ours.len().max(expected.len())).find(|at| {
        ours.get(*at).map(|line| comparable(line)) != expected.get(*at).map(|line| comparable(line))
    })?;
    let near = |lines: &[String]| lines.iter().skip(at).take(1).cloned().collect::<Vec<_>>();
    let operators: Vec<_> =
        Case::new(seed).operators.iter().map(|one| (one.name, one.variant, one.a, one.b)).collect();
    Some(format!(
        "seed {seed}: {operators:?}\n  ours     {:?}\n  expected {:?}\n",
        near(ours),
        near(expected)
    ))
}

fn output(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let [out, errors] =
        [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    assert!(output.status.success(), "{command:?}: {errors}{out:.2000}");
    out.into_owned()
}

#[test]
#[ignore = "needs Apache Kafka"]
fn random_topologies_write_the_same_as_in_kafka_streams() {
    let java = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/topologies/java");
    let folder = tempfile::tempdir().unwrap();
    let (jars, cases_file) = (folder.path().join("jars"), folder.path().join("cases"));
    let cases: Vec<_> = (0..SEEDS).map(Case::new).collect();
    let used: BTreeSet<_> =
        cases.iter().flat_map(|case| &case.operators).map(|one| (one.name, one.variant)).collect();
    assert_eq!(used.len() as u64, OPERATORS.iter().map(|(_, variants)| variants).sum::<u64>());
    std::fs::write(&cases_file, cases.iter().map(script).collect::<String>()).unwrap();
    output(
        Command::new("mvn")
            .args(["-q", "-B", "dependency:build-classpath", "-f"])
            .arg(java.join("pom.xml"))
            .arg(format!("-Dmdep.outputFile={}", jars.display())),
    );
    let answers = output(
        Command::new("java")
            .args(["-Xmx512m", "-cp", &std::fs::read_to_string(jars).unwrap()])
            .arg(format!("-Djava.io.tmpdir={}", folder.path().display()))
            .args([java.join("Judge.java"), cases_file]),
    );
    let answers: Vec<Vec<_>> = answers
        .split("case\n")
        .skip(1)
        .map(|answer| answer.lines().map(String::from).collect())
        .collect();
    assert_eq!(answers.len(), cases.len());
    let differences: Vec<_> = (0..)
        .zip(cases.iter().zip(&answers))
        .filter_map(|(seed, (case, answer))| {
            let ours = run(case, usize::MAX);
            if seed != MISSED_BY_JAVA.0 {
                return difference(seed, &ours, answer);
            }
            let end = ours.iter().position(|line| line == MISSED_BY_JAVA.1).unwrap();
            assert!(!answer.contains(&ours[end]), "Java now deletes the row");
            difference(seed, &ours[..end], &answer[..end])
        })
        .collect();
    assert!(
        differences.is_empty(),
        "{} cases differ:\n{}",
        differences.len(),
        differences.concat()
    );
    println!("{} lines are the same", answers.iter().map(Vec::len).sum::<usize>());
}

#[test]
fn a_restart_from_the_changelogs_changes_nothing() {
    for seed in 0..40 {
        let mut case = Case::new(seed);
        for operator in &mut case.operators {
            // A restart moves timers, the search of an outer join, and the clocks of a cogroup.
            match (operator.name, operator.variant) {
                ("process", _) => operator.name = "derive",
                ("join", _) | ("tumbling" | "hopping" | "sliding" | "session", 3) => {
                    operator.variant = 0
                }
                _ => {}
            }
        }
        assert_eq!(difference(seed, &run(&case, 9), &run(&case, usize::MAX)), None);
    }
}
