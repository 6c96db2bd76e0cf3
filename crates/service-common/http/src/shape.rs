//! Estimates the memory that a text needs when it is parsed, in one pass and without allocation.
//!
//! The weights are the measured peaks of the services' parsers for the worst input of each kind, rounded up.

/// A byte of the text, with the few copies that a handler makes.
const BYTE_WEIGHT: usize = 4;
/// A token of a schema or of a SQL statement, with all that is built from it.
pub const TOKEN_WEIGHT: usize = 176;
/// The levels of nesting whose objects are counted one by one. All deeper members count as one object.
const LEVELS_MAX: usize = 32;

/// The counts of a JSON text, or of several in a row. For an invalid text they cover at least its valid beginning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Shape {
    /// The length of the text. DEL counts three times, because an error of serde quotes it as `\u{7f}`.
    pub bytes: usize,
    /// Objects at any depth.
    pub objects: usize,
    /// Arrays at any depth.
    pub arrays: usize,
    /// Commas and colons.
    pub separators: usize,
    /// The words, signs and strings outside of all objects and arrays.
    pub scalars: usize,
    /// The words and signs within all strings.
    pub tokens: usize,
    /// An object without a colon is empty, and takes no memory of its own.
    colons: usize,
    /// The members of the widest object of each level, in sum.
    widest: usize,
}

impl Shape {
    /// Counts the parts of a text.
    pub fn of(json: &[u8]) -> Shape {
        let mut shape = Shape { bytes: json.len(), ..Shape::default() };
        let (mut depth, mut words) = (0_usize, Words::default());
        let (mut is_in_string, mut is_escaped) = (false, false);
        // The digits that remain of an escape such as `\u007b`.
        let mut digits = 0_u8;
        // For each level, the members of its current object and of its widest one.
        let (mut levels, mut deeper) = ([(0_usize, 0_usize); LEVELS_MAX], 0_usize);
        for &byte in json {
            shape.bytes += if byte == 0x7f { 2 } else { 0 };
            match byte {
                _ if is_escaped => {
                    is_escaped = false;
                    words.is_within = false;
                    shape.tokens += usize::from(!matches!(byte, b'n' | b'r' | b't'));
                    digits = if byte == b'u' { 4 } else { 0 };
                }
                b'"' => {
                    (is_in_string, words.is_within) = (!is_in_string, false);
                    shape.scalars += usize::from(is_in_string && depth == 0);
                }
                b'\\' if is_in_string => is_escaped = true,
                _ if is_in_string && digits > 0 => digits -= 1,
                _ if is_in_string => shape.tokens += usize::from(words.begins_token(byte)),
                b'{' => {
                    (shape.objects, depth) = (shape.objects + 1, depth + 1);
                    if let Some((current, _)) = levels.get_mut(depth) {
                        *current = 0;
                    }
                }
                b'[' => (shape.arrays, depth) = (shape.arrays + 1, depth + 1),
                b'}' | b']' => depth = depth.saturating_sub(1),
                b',' => shape.separators += 1,
                b':' => {
                    (shape.separators, shape.colons) = (shape.separators + 1, shape.colons + 1);
                    match levels.get_mut(depth) {
                        Some(level) => *level = (level.0 + 1, level.1.max(level.0 + 1)),
                        None => deeper += 1,
                    }
                }
                _ if depth == 0 => shape.scalars += usize::from(words.begins_token(byte)),
                _ => {}
            }
        }
        shape.widest = deeper + levels.iter().map(|(_, widest)| widest).sum::<usize>();
        shape
    }

    /// The memory for a writer that builds no tree, as those for Avro and Protobuf. It keeps its output, and the members
    /// of the objects around its position.
    pub fn streamed(&self) -> usize {
        const MEMBER_WEIGHT: usize = 144;
        /// A digit can become 11 bytes, and the output is copied once.
        const VALUE_WEIGHT: usize = 24;
        sum([
            (self.widest, MEMBER_WEIGHT),
            (self.separators, VALUE_WEIGHT),
            (self.bytes, BYTE_WEIGHT),
        ])
    }

    /// The memory for a tree whose objects are maps, such as `serde_json::Value`.
    pub fn tree(&self) -> usize {
        self.weighed(768, 112)
    }

    /// The memory for a tree whose objects are lists, as in the reader for the rows of SQL.
    pub fn compact_tree(&self) -> usize {
        self.weighed(224, 48)
    }

    /// The memory for a [tree](Self::tree) whose strings are parsed too, as schemas or statements.
    pub fn tree_with_strings(&self) -> usize {
        self.tree().saturating_add(self.tokens.saturating_mul(TOKEN_WEIGHT))
    }

    fn weighed(&self, object: usize, separator: usize) -> usize {
        const ARRAY_WEIGHT: usize = 192;
        sum([
            (self.objects.min(self.colons), object),
            (self.arrays, ARRAY_WEIGHT),
            (self.separators, separator),
            (self.bytes, BYTE_WEIGHT),
        ])
    }
}

/// Adds up counts with their weights.
fn sum<const N: usize>(parts: [(usize, usize); N]) -> usize {
    parts.into_iter().map(|(count, it)| count.saturating_mul(it)).fold(0, usize::saturating_add)
}

/// The memory for the parsed form of a schema or of a SQL statement.
pub fn text_cost(text: &str) -> usize {
    let mut words = Words::default();
    let tokens = text.bytes().filter(|byte| words.begins_token(*byte)).count();
    tokens.saturating_mul(TOKEN_WEIGHT).saturating_add(text.len().saturating_mul(BYTE_WEIGHT))
}

#[derive(Default)]
struct Words {
    is_within: bool,
}

impl Words {
    fn begins_token(&mut self, byte: u8) -> bool {
        let is_letter = matches!(byte, b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' | 0x80..);
        let continues = is_letter && self.is_within;
        self.is_within = is_letter;
        !continues && byte > b' '
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(json: &str) -> [usize; 5] {
        let Shape { objects, arrays, separators, scalars, tokens, .. } = Shape::of(json.as_bytes());
        [objects, arrays, separators, scalars, tokens]
    }

    #[test]
    fn the_structure_counts_apart_from_the_strings() {
        assert_eq!(counts(r#"{"a": [1, {}], "b": null}"#), [2, 1, 4, 0, 2]);
        assert_eq!(counts(r#"["{[,:", "two words"]"#), [0, 1, 1, 0, 6]);
        assert_eq!(counts(r#"12 true "" {} [12]"#), [1, 1, 0, 3, 0]);
        assert_eq!(counts("]]}{"), [1, 0, 0, 0, 0]);
    }

    #[test]
    fn escapes_hide_neither_structure_nor_tokens() {
        assert_eq!(counts(r#"["\\", {}, "\"{"]"#), [1, 1, 2, 0, 3]);
        assert_eq!(counts(r#"["\u005b\u005b\na"]"#), [0, 1, 0, 0, 3]);
    }

    #[test]
    fn only_the_widest_object_of_each_level_counts() {
        let json = br#"{"a": [{"b": 1}, {"b": 1, "c": 2}, {"b": 1}], "d": 1}"#;
        assert_eq!(Shape::of(json).widest, 4);
        assert_eq!(Shape::of(r#"{"":"#.repeat(100).as_bytes()).widest, 100);
    }

    #[test]
    fn an_empty_object_costs_no_more_than_a_number() {
        assert_eq!(Shape::of(b"[{},{}]").tree(), Shape::of(b"[10,20]").tree());
    }

    #[test]
    fn a_long_word_costs_little_and_many_signs_cost_much() {
        assert_eq!(text_cost(&"x".repeat(1000)), TOKEN_WEIGHT + 1000 * BYTE_WEIGHT);
        assert_eq!(text_cost(&"1,".repeat(500)), 1000 * (TOKEN_WEIGHT + BYTE_WEIGHT));
    }
}
