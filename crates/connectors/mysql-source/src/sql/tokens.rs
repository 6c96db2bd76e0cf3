//! Splits a statement into words, names, texts and signs.

/// The server's kind, and the `sql_mode` of the session that ran a statement.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Dialect {
    pub is_mariadb: bool,
    pub sql_mode: u64,
}

impl Dialect {
    pub(super) fn is_real_float(self) -> bool {
        self.sql_mode & 1 != 0
    }

    fn has_ansi_quotes(self) -> bool {
        self.sql_mode & 4 != 0
    }

    fn has_escapes(self) -> bool {
        self.sql_mode & 1 << 20 == 0
    }
}

#[derive(Debug, PartialEq)]
pub(super) enum Token<'a> {
    /// A keyword, a name without quotes, or digits.
    Word(&'a str),
    Quoted(String),
    Text(String),
    Sign(char),
}

impl Token<'_> {
    /// Whether it is one of the words between the spaces.
    pub(super) fn is(&self, words: &str) -> bool {
        matches!(self, Self::Word(own) if words.split(' ').any(|it| own.eq_ignore_ascii_case(it)))
    }
}

pub(super) struct Tokens<'a> {
    pub rest: &'a str,
    pub dialect: Dialect,
}

impl<'a> Tokens<'a> {
    fn skip_comments(&mut self) {
        loop {
            let text = self.rest.trim_start_matches(|it: char| it <= ' ');
            let after = |text: &'a str, end| text.split_once(end).map_or("", |(_, rest)| rest);
            let own = text.strip_prefix("/*M!").filter(|_| self.dialect.is_mariadb);
            let is_line = text.strip_prefix("--").is_some_and(|it| !it.starts_with(|it| it > ' '));
            // The server logs a versioned comment without its `!` if it has not run the content.
            self.rest = if let Some(rest) = text.strip_prefix("/*!").or(own) {
                let code = rest.trim_start_matches(|it: char| it.is_ascii_digit());
                if rest.len() - code.len() >= 5 { code } else { rest }
            } else if let Some(comment) = text.strip_prefix("/*") {
                after(comment, "*/")
            } else if let Some(rest) = text.strip_prefix("*/") {
                rest
            } else if is_line || text.starts_with('#') {
                after(text, "\n")
            } else {
                self.rest = text;
                return;
            };
        }
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        self.skip_comments();
        let is_letter =
            |it: char| it.is_ascii_alphanumeric() || it == '_' || it == '$' || !it.is_ascii();
        let mut chars = self.rest.chars();
        let first = chars.next()?;
        if is_letter(first) {
            let end = self.rest.find(|it| !is_letter(it)).unwrap_or(self.rest.len());
            let (word, rest) = self.rest.split_at(end);
            self.rest = rest;
            return Some(Token::Word(word));
        }
        if !matches!(first, '`' | '"' | '\'') {
            self.rest = chars.as_str();
            return Some(Token::Sign(first));
        }
        let is_name = first == '`' || (first == '"' && self.dialect.has_ansi_quotes());
        let mut text = String::new();
        while let Some(next) = chars.next() {
            let letter = match next {
                '\\' if !is_name && self.dialect.has_escapes() => {
                    let escaped = chars.next();
                    // These two keep their backslash, because patterns need it.
                    text.extend(matches!(escaped, Some('%' | '_')).then_some('\\'));
                    escaped.map(unescape)
                }
                _ if next != first => Some(next),
                _ if chars.as_str().starts_with(first) => chars.next(),
                _ => break,
            };
            text.extend(letter);
        }
        self.rest = chars.as_str();
        Some(if is_name { Token::Quoted(text) } else { Token::Text(text) })
    }
}

fn unescape(letter: char) -> char {
    match letter {
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'b' => '\u{8}',
        'Z' => '\u{1a}',
        '0' => '\0',
        other => other,
    }
}
