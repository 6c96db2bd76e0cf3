//! Completes keywords, and the names that the server knows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use headwater_client::OwnRuntime;
use headwater_sql_syntax::{Identifier, keywords};
use reedline::{Span, Suggestion};
use serde_json::{Value, json};

use crate::sql_shell::entities::{items, text};
use crate::sql_shell::{Server, ShellError, shell};

/// A person waits after Tab, so a slow server gives no names.
const TIMEOUT: Duration = Duration::from_secs(3);

const QUESTIONS: &str = "DESCRIBE STREAMS; DESCRIBE TABLES; LIST FUNCTIONS; LIST QUERIES;";

/// Asks the server at the first Tab of each input.
pub(crate) struct Completer {
    server: Server,
    runtime: OwnRuntime,
    is_stale: Arc<AtomicBool>,
    names: Names,
}

impl Completer {
    pub(crate) fn new(server: &Server, is_stale: Arc<AtomicBool>) -> Result<Self, ShellError> {
        let server = Server { timeout: TIMEOUT, ..server.clone() };
        Ok(Self { server, runtime: shell::runtime()?, is_stale, names: Names::default() })
    }
}

impl reedline::Completer for Completer {
    fn complete(&mut self, line: &str, cursor: usize) -> Vec<Suggestion> {
        if self.is_stale.swap(false, Ordering::Relaxed) {
            let request = json!({"ksql": QUESTIONS});
            // Without an answer, the old names are better than none.
            if let Ok(answers) = self.runtime.wait(self.server.execute(&request, Duration::ZERO)) {
                self.names = Names::of(&answers);
            }
        }
        let (start, words) = self.names.complete(line, cursor);
        let span = Span::new(start, cursor);
        words.into_iter().map(|value| Suggestion { value, span, ..Suggestion::default() }).collect()
    }
}

/// The names as a statement must spell them.
#[derive(Default)]
struct Names {
    /// The columns of each stream and table.
    sources: BTreeMap<String, Vec<String>>,
    functions: Vec<String>,
    queries: Vec<String>,
}

impl Names {
    fn of(answers: &[Value]) -> Self {
        let all = |pointer| answers.iter().flat_map(move |answer| items(answer, pointer));
        let spelled = |item: &Value, pointer| Identifier(&text(item, pointer)).to_string();
        let columns =
            |source| items(source, "/fields").iter().map(|field| spelled(field, "/name")).collect();
        Self {
            sources: all("/sourceDescriptions")
                .map(|source| (spelled(source, "/name"), columns(source)))
                .collect(),
            functions: all("/functions").map(|function| spelled(function, "/name")).collect(),
            queries: all("/queries").map(|query| spelled(query, "/id")).collect(),
        }
    }

    /// The start of the word before the cursor, and the words that can replace it.
    fn complete(&self, line: &str, cursor: usize) -> (usize, Vec<String>) {
        let typed = line.get(..cursor).unwrap_or(line);
        let (before, word) = typed.split_at(typed.trim_end_matches(is_name_char).len());
        let previous = before.split_whitespace().next_back().unwrap_or_default().to_uppercase();
        let sources = || self.sources.keys().map(String::as_str);
        let functions = || self.functions.iter().map(String::as_str);
        let keywords = || keywords().map(|keyword| -> &str { keyword });
        let mut candidates: Vec<&str> = match previous.as_str() {
            "" => keywords().collect(),
            "CREATE" | "DROP" | "REPLACE" | "MATERIALIZED" | "TABLES" => keywords().collect(),
            "FROM" if before.split_whitespace().any(|it| it.eq_ignore_ascii_case("TABLES")) => {
                vec!["CONNECTOR"]
            }
            "FROM" | "JOIN" | "INTO" | "STREAM" | "TABLE" | "VIEW" | "DESCRIBE" => {
                sources().collect()
            }
            "FUNCTION" => functions().collect(),
            "PAUSE" | "RESUME" | "QUERY" | "TERMINATE" | "EXPLAIN" => {
                self.queries.iter().map(String::as_str).collect()
            }
            _ if previous.ends_with('.') => self.columns(line).collect(),
            _ => self.columns(line).chain(keywords()).chain(functions()).chain(sources()).collect(),
        };
        let bare = |name: &str| name.trim_start_matches('`').to_uppercase();
        let start = bare(word);
        let fits = |name: &&str| bare(name).starts_with(&start) && !name.contains(char::is_control);
        candidates.retain(fits);
        if candidates.is_empty() {
            candidates.extend(keywords().filter(fits));
        }
        let is_lower = word.contains(char::is_lowercase);
        let cased = |name: &str| {
            if is_lower && !name.starts_with('`') { name.to_lowercase() } else { name.to_owned() }
        };
        let mut seen = BTreeSet::new();
        (
            before.len(),
            candidates.into_iter().filter(|name| seen.insert(*name)).map(cased).collect(),
        )
    }

    /// The columns of the sources that the line names, or else of all.
    fn columns(&self, line: &str) -> impl Iterator<Item = &str> {
        let is_named = |source: &str| {
            line.split(|c| !is_name_char(c)).any(|word| word.eq_ignore_ascii_case(source))
        };
        let any_named = self.sources.keys().any(|source| is_named(source));
        let sources = self.sources.iter().filter(move |(source, _)| !any_named || is_named(source));
        sources.flat_map(|(_, columns)| columns).map(String::as_str)
    }
}

fn is_name_char(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '@' | '`')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_place_decides_which_names_fit() {
        let names = Names::of(&[
            json!({"sourceDescriptions": [
                {"name": "TRIPS", "fields": [{"name": "ZONE"}, {"name": "zip"}, {"name": "z\u{1b}c"}]},
                {"name": "CABS", "fields": [{"name": "ZEBRA"}]},
            ]}),
            json!({"functions": [{"name": "TRIM"}]}),
            json!({"queries": [{"id": "CTAS_1"}]}),
        ]);
        // The bar is the cursor.
        for (line, expected) in [
            ("sel|", "select"),
            ("SELECT * FROM TR|", "TRIPS"),
            ("select 'ö', tri|", "trim trips"),
            ("select z| from trips", "zone `zip`"),
            ("SELECT Z|", "ZEBRA ZONE `zip`"),
            ("SELECT c.| FROM cabs c", "ZEBRA"),
            ("DESCRIBE FUNC|", "FUNCTION FUNCTIONS"),
            ("DESCRIBE FUNCTION |", "TRIM"),
            ("TERMINATE C|", "CTAS_1"),
            ("CREATE MAT|", "MATERIALIZED"),
            ("DROP MATERIALIZED VIEW T|", "TRIPS"),
            ("create tables from c|", "connector"),
        ] {
            let (_, words) = names.complete(&line.replace('|', ""), line.find('|').unwrap());
            assert_eq!(words.join(" "), expected, "{line}");
        }
        assert_eq!(names.complete("SELECT f(t.`zi", 14), (11, vec!["`zip`".to_owned()]));
    }
}
