//! The commands and options of each release are still there, and so are the values of its Helm chart.

use crate::support::{finish, program};
use serde_json::Value;
use std::path::{Path, PathBuf};

#[test]
fn every_released_option_is_known() {
    let directory = tempfile::tempdir().unwrap();
    let released = concat!(
        include_str!("released.txt"),
        include_str!("released-0.1.2.txt"),
        include_str!("released-0.1.3.txt"),
    );
    for line in released.lines() {
        let (command, options) = line.split_once(':').unwrap();
        let (code, help) = finish(&mut program(&directory, &format!("{command} --help")));
        assert!(
            code == 0 && help.contains(&format!("Usage: headwater-platform {command}")),
            "{help}"
        );
        // The program stops at an unknown option before it reaches `--help`.
        let is_known = |option: &str| {
            let (_, said) = finish(&mut program(&directory, &format!("{command} {option} --help")));
            !said.contains("unexpected argument")
        };
        assert!(!is_known("--nonsense"), "{command}");
        for option in options.split_whitespace() {
            assert!(is_known(option), "{command} {option}");
        }
    }
}

/// A line has a value's path, and its type or its choices. `[]` stands for the items of a list.
#[test]
fn the_chart_keeps_its_values() {
    let chart = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../packaging/helm");
    let read = |path: PathBuf| std::fs::read_to_string(path).unwrap();
    let schema: Value = read(chart.join("values.schema.json")).parse().unwrap();
    let templates = chart.join("templates").read_dir().unwrap();
    let templates: String = templates.map(|entry| read(entry.unwrap().path())).collect();
    for line in include_str!("released-0.1.3-chart.txt").lines() {
        let (path, kinds) = line.split_once(' ').unwrap();
        let pointer = format!("/properties/{}", path.replace('.', "/properties/"));
        let value = pointer.replace("[]", "/items").split('/').skip(1).fold(
            &schema,
            |node, name| match node[name]["$ref"].as_str() {
                Some(reference) => schema.pointer(reference.trim_start_matches('#')).unwrap(),
                None => &node[name],
            },
        );
        for kind in kinds.split(' ') {
            let choices = value["enum"].as_array().into_iter().flatten();
            let is_choice = choices.map(Value::to_string).any(|choice| choice == kind);
            assert!(is_choice || value["type"] == kind, "{path} lacks {kind}: {value}");
        }
        // Only a parent chart reads these two.
        if !["global", "enabled"].contains(&path) {
            let name = path.rsplit('.').next().unwrap().trim_end_matches("[]");
            let uses = [format!(".{name}"), format!("\"{name}\"")];
            assert!(uses.iter().any(|it| templates.contains(it)), "no template reads {path}");
        }
    }
}
