//! Java's replacements in texts that match a regular expression.

use headwater_connector::internal::Pattern;

/// An expression that must match the whole text, as with `Matcher.matches`.
pub(crate) fn whole(pattern: &str) -> Result<Pattern, String> {
    Pattern::whole(pattern)?.only_as_in_java()
}

enum Piece {
    Text(char),
    Group(usize),
}

/// Renames a text that matches as a whole, with `Matcher.replaceFirst`.
pub(crate) struct Rewrite {
    whole: Pattern,
    first: Pattern,
    pieces: Vec<Piece>,
}

impl Rewrite {
    /// A rewrite without a replacement yet.
    pub fn new(pattern: &str) -> Result<Self, String> {
        Ok(Self { whole: whole(pattern)?, first: Pattern::anywhere(pattern)?, pieces: Vec::new() })
    }

    pub fn replacement(mut self, replacement: &str) -> Result<Self, String> {
        let groups = self.first.regex().captures_len();
        let digit = |it: &char| it.to_digit(10).map(|digit| digit as usize);
        let mut characters = replacement.chars().peekable();
        while let Some(next) = characters.next() {
            self.pieces.push(match next {
                '\\' => Piece::Text(characters.next().ok_or("it ends with a backslash")?),
                '$' if characters.next_if_eq(&'{').is_some() => {
                    let name = std::iter::from_fn(|| characters.next_if(|it| *it != '}'));
                    let name: String = name.collect();
                    characters.next().ok_or("a ${ has no }")?;
                    let group = self.first.regex().capture_names().position(|it| it == Some(&name));
                    Piece::Group(group.ok_or(format!("the expression has no group {name}"))?)
                }
                '$' => {
                    let first = characters.next().as_ref().and_then(digit);
                    let mut group =
                        first.ok_or(r"a $ needs a group after it; write \$ for the sign")?;
                    if group >= groups {
                        return Err(format!("the expression has no group {group}"));
                    }
                    // A further digit counts only while the expression has such a group.
                    while let Some(next) = characters.peek().and_then(digit)
                        && group * 10 + next < groups
                    {
                        group = group * 10 + next;
                        characters.next();
                    }
                    Piece::Group(group)
                }
                other => Piece::Text(other),
            });
        }
        Ok(self)
    }

    /// The new text, if `text` matches.
    pub fn apply(&self, text: &str) -> Option<String> {
        let text = Some(text).filter(|text| self.whole.matches(text))?;
        // Java searches again, so the match that it replaces may be shorter than the text.
        let groups = self.first.regex().captures(text).ok()??;
        let found = groups.get(0)?;
        let mut out = text.get(..found.start())?.to_owned();
        for piece in &self.pieces {
            match piece {
                Piece::Text(it) => out.push(*it),
                Piece::Group(it) => out.extend(groups.get(*it).map(|it| it.as_str())),
            }
        }
        Some(out + text.get(found.end()..)?)
    }
}
