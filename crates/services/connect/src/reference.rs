//! All tables of settings, for the REST API and for the manual.

use crate::WorkerConfig;
use crate::builtin::{FileSink, FileSource, Generator};
use crate::connector_config::{COMMON, SINK, SOURCE};
use headwater_connector::{Connector, Kind, Setting};

/// A plugin that is no connector.
pub(crate) struct Helper {
    pub class: &'static str,
    /// Its type, by the names of the REST API.
    pub role: &'static str,
    pub settings: &'static [Setting],
}

/// The converters, the transforms and the predicates.
pub(crate) fn helpers() -> Vec<Helper> {
    let converters = crate::convert::plugins().iter().map(|&(class, is_header, settings)| Helper {
        class,
        role: if is_header { "header_converter" } else { "converter" },
        settings,
    });
    let transforms = headwater_transforms::plugins().iter().map(|it| Helper {
        class: it.class,
        role: if it.is_predicate { "predicate" } else { "transformation" },
        settings: it.settings,
    });
    converters.chain(transforms).collect()
}

pub(crate) fn kind_name(kind: Kind) -> &'static str {
    match kind {
        Kind::Boolean => "BOOLEAN",
        Kind::Int => "INT",
        Kind::Long => "LONG",
        Kind::List => "LIST",
        Kind::Password => "PASSWORD",
        _ => "STRING",
    }
}

/// The settings of the worker, of its built-in plugins and of these connectors, as sections in Markdown.
pub fn settings_in_markdown(connectors: &[&dyn Connector]) -> String {
    let mut page = String::new();
    for (title, table) in [
        ("The worker", WorkerConfig::settings().as_slice()),
        ("All connectors", COMMON),
        ("All sources", SOURCE),
        ("All sinks", SINK),
    ] {
        page += &format!("\n## {title}\n{}", table_in_markdown(table));
    }
    page += "\n## Connectors\n";
    let built_in: [&dyn Connector; 3] =
        [&FileSource::new(Vec::new()), &FileSink::new(Vec::new()), &Generator];
    for connector in connectors.iter().chain(&built_in) {
        page += &section(connector.classes(), connector.settings());
    }
    let helpers = helpers();
    for (title, role) in [
        ("Converters", "converter"),
        ("Header converters", "header_converter"),
        ("Transforms", "transformation"),
        ("Predicates", "predicate"),
    ] {
        page += &format!("\n## {title}\n");
        let all: Vec<&Helper> = helpers.iter().filter(|it| it.role == role).collect();
        let stem = |it: &Helper| it.class.split('$').next();
        for alike in all.chunk_by(|a, b| stem(a) == stem(b) && a.settings == b.settings) {
            let classes: Vec<&str> = alike.iter().map(|it| it.class).collect();
            page += &section(&classes, alike.first().map_or(&[], |it| it.settings));
        }
    }
    page
}

fn section(classes: &[&str], table: &[Setting]) -> String {
    let title = classes.first().and_then(|it| it.split('$').next()?.rsplit('.').next());
    let classes = quoted(classes.iter().copied());
    format!("\n### {}\n\n{classes}\n{}", title.unwrap_or_default(), table_in_markdown(table))
}

fn quoted<'a>(names: impl Iterator<Item = &'a str>) -> String {
    names.map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ")
}

fn table_in_markdown(table: &[Setting]) -> String {
    let mut text: String = table.iter().filter(|it| !it.is_ignored).map(row).collect();
    if !text.is_empty() {
        text.insert_str(0, "\n| Setting | Type | Default | Meaning |\n|---|---|---|---|\n");
    }
    let ignored = quoted(table.iter().filter(|it| it.is_ignored).map(|it| it.name));
    if !ignored.is_empty() {
        text += &format!("\nAccepted without effect: {ignored}.\n");
    }
    text
}

fn row(setting: &Setting) -> String {
    let Setting { name, kind, doc, default, choices, aliases, .. } = *setting;
    let default = match default.filter(|it| !it.is_empty()) {
        _ if setting.is_required => "required".to_owned(),
        default => quoted(default.into_iter()),
    };
    let mut meaning = doc.replace('<', "&lt;").replace('*', "\\*");
    if setting.is_refused {
        meaning = format!("**Refused:** {meaning}");
    }
    for (label, names) in [("Values", choices), ("Other names", aliases)] {
        if !names.is_empty() {
            meaning += &format!(" {label}: {}.", quoted(names.iter().copied()));
        }
    }
    let cells = [format!("`{name}`"), kind_name(kind).to_lowercase(), default, meaning];
    format!("| {} |\n", cells.map(|cell| cell.replace('|', "\\|")).join(" | "))
}
