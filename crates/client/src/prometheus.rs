//! Writes Prometheus' text format, for the broker, the clients and the services.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Write};

/// The HTTP content type of Prometheus' text format.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The body of a Prometheus scrape response: metric families, sorted by name. Samples may be added in any order, and
/// each family gets one header.
#[derive(Debug, Default)]
pub struct Page(BTreeMap<String, Family>);

/// The samples of one metric.
#[derive(Debug)]
pub struct Family {
    name: String,
    kind: &'static str,
    help: &'static str,
    samples: String,
}

impl Page {
    /// Returns the metric family with this name, creating it if needed. A new family is a counter if its name ends in
    /// `_total`, and otherwise a gauge. It appears on the page even without samples.
    pub fn family(&mut self, name: &str) -> &mut Family {
        self.0.entry(name.to_owned()).or_insert_with(|| Family {
            name: name.to_owned(),
            kind: if name.ends_with("_total") { "counter" } else { "gauge" },
            help: "",
            samples: String::new(),
        })
    }

    /// Adds a sample to the family of this name.
    pub fn add(&mut self, name: &str, labels: &[(&str, &str)], value: impl Display) {
        self.family(name).add(labels, value);
    }

    /// Takes each family's type and help text from a crate's `metrics.md`, which is also a part of
    /// `docs/reference/metrics.md`. The rows of its tables have a name, a type, the labels and a meaning.
    pub fn describe(&mut self, reference: &'static str) {
        for row in reference.lines().filter_map(|line| line.strip_prefix('|')) {
            let mut cells = row.split('|').map(str::trim);
            let name = cells.next().unwrap_or_default().trim_matches('`');
            let Some(family) = self.0.get_mut(name) else { continue };
            if let (Some(kind), Some(help)) = (cells.next(), cells.nth(1)) {
                (family.kind, family.help) = (kind, help);
            }
        }
    }
}

impl Family {
    /// Sets the text of `# HELP`.
    pub fn help(&mut self, help: &'static str) -> &mut Self {
        self.help = help;
        self
    }

    /// Adds a sample.
    pub fn add(&mut self, labels: &[(&str, &str)], value: impl Display) {
        self.add_with_suffix("", labels, value);
    }

    /// Adds a histogram's `_bucket`, `_sum` or `_count`.
    pub fn add_with_suffix(&mut self, suffix: &str, labels: &[(&str, &str)], value: impl Display) {
        self.samples.extend([&self.name, suffix]);
        for (index, (label, text)) in labels.iter().enumerate() {
            let (before, text) = (if index == 0 { "{" } else { "," }, escape(text));
            self.samples.extend([before, label, "=\"", &text.replace('"', "\\\""), "\""]);
        }
        let end = if labels.is_empty() { "" } else { "}" };
        // Writing to a string cannot fail.
        let _ = writeln!(self.samples, "{end} {value}");
    }
}

impl Display for Page {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Family { name, kind, help, samples } in self.0.values() {
            if !help.is_empty() {
                writeln!(f, "# HELP {name} {}", escape(help))?;
            }
            write!(f, "# TYPE {name} {kind}\n{samples}")?;
        }
        Ok(())
    }
}

/// Escapes backslashes and newlines. Does not escape quotes, because this is also used for help text, where they must
/// stay unescaped.
fn escape(text: &str) -> String {
    text.replace('\\', r"\\").replace('\n', r"\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_family_has_one_header_and_its_texts_are_escaped() {
        let mut page = Page::default();
        page.add("b_total", &[], 1);
        page.family("a").add_with_suffix("_sum", &[], 0.5);
        page.add("b_total", &[("topic", "x\"\\\ny"), ("partition", "0")], 2);
        page.family("c").help("One \"\\\ntwo.");
        page.describe("## A\n\n| `a` | histogram | | Times. |\n| `d` | gauge | `x` | Absent. |\n");
        let expected = r#"# HELP a Times.
# TYPE a histogram
a_sum 0.5
# TYPE b_total counter
b_total 1
b_total{topic="x\"\\\ny",partition="0"} 2
# HELP c One "\\\ntwo.
# TYPE c gauge
"#;
        assert_eq!(page.to_string(), expected);
    }
}
