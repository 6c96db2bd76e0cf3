//! The comparison of two schemas: the lines that differ, and the effects on readers.

use headwater_schemas::{Difference, ParsedSchema, SchemaType};
use similar::{Algorithm, ChangeTag};

/// Deeper levels of JSON are not indented further, so that the text stays proportional to the schema.
const INDENT_MAX: usize = 32;

/// Shows how a newer schema differs from an older one.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Comparison {
    /// All lines of both. Each begins with `-` (only the older), `+` (only the newer) or a space.
    pub lines: Vec<String>,
    /// The newer schema reads records of the older one.
    pub backward: Vec<Difference>,
    /// The older schema reads records of the newer one.
    pub forward: Vec<Difference>,
}

impl Comparison {
    /// Compares the canonical texts, so layout makes no difference.
    pub fn of(older: &ParsedSchema, newer: &ParsedSchema) -> Self {
        let [before, after] =
            [older, newer].map(|schema| readable(schema.schema_type(), schema.canonical()));
        let lines = marked(&Vec::from_iter(before.lines()), &Vec::from_iter(after.lines()));
        Self { lines, backward: newer.differences(older), forward: older.differences(newer) }
    }

    /// Whether the canonical texts are equal.
    pub fn is_same(&self) -> bool {
        self.lines.iter().all(|line| line.starts_with(' '))
    }
}

/// The text of a schema for people: JSON gets one member a line, in its own order.
pub fn readable(schema_type: SchemaType, text: &str) -> String {
    // A text with several lines has a layout, and may have comments.
    if schema_type == SchemaType::Protobuf || text.trim().contains('\n') {
        return text.trim_end().to_owned();
    }
    let (mut out, mut depth, mut in_text, mut is_escaped) = (String::new(), 0_usize, false, false);
    for letter in text.chars() {
        if in_text {
            (in_text, is_escaped) = (is_escaped || letter != '"', !is_escaped && letter == '\\');
        } else if letter.is_whitespace() {
            continue;
        } else {
            let (has_opened, closes) = (out.ends_with(['{', '[']), matches!(letter, '}' | ']'));
            depth = depth.saturating_sub(closes.into());
            if has_opened != closes || out.ends_with(',') {
                out.extend(["\n", &"  ".repeat(depth.min(INDENT_MAX))]);
            } else if out.ends_with(':') {
                out.push(' ');
            }
            depth += usize::from(matches!(letter, '{' | '['));
            in_text = letter == '"';
        }
        out.push(letter);
    }
    out
}

/// Marks the lines that differ. A comma at the end of a line makes no difference.
fn marked(old: &[&str], new: &[&str]) -> Vec<String> {
    let operations = similar::capture_diff_slices_by_key(Algorithm::Myers, old, new, |line| {
        line.trim_end_matches(',')
    });
    let changes = operations.iter().flat_map(|operation| operation.iter_changes(old, new));
    let marked = changes.map(|change| match change.tag() {
        ChangeTag::Delete => format!("-{}", change.value()),
        ChangeTag::Insert => format!("+{}", change.value()),
        // The library gives the older line, whose comma may differ.
        ChangeTag::Equal => {
            format!(" {}", change.new_index().and_then(|at| new.get(at)).unwrap_or(&change.value()))
        }
    });
    marked.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_gets_lines_and_keeps_its_texts() {
        let shown = readable(SchemaType::Avro, r#"{"z": "a,\"{ \\","b":[],"c":[1.10,{}]}"#);
        assert_eq!(
            shown,
            "{\n  \"z\": \"a,\\\"{ \\\\\",\n  \"b\": [],\n  \"c\": [\n    1.10,\n    {}\n  ]\n}"
        );
    }

    #[test]
    fn common_lines_between_changes_stay_unmarked() {
        let lines = marked(&["a", "b", "c", "d", "e"], &["a", "x", "c", "e,", "f"]);
        assert_eq!(lines, [" a", "-b", "+x", " c", "-d", " e,", "+f"]);
        assert_eq!(marked(&vec!["a"; 3_000], &vec!["b"; 3_000]).len(), 6_000);
    }
}
