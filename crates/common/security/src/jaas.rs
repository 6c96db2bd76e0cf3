//! JAAS: the syntax of `sasl.jaas.config`, and of the file that `java.security.auth.login.config` names.
//!
//! The text is data. Nothing loads the classes that it names. No error quotes the text, because it holds passwords.
//!
//! ```
//! let modules = headwater_security::jaas::parse_line(r#"a.Module required username="alice";"#)?;
//! assert_eq!(modules[0].option("username"), Some("alice"));
//! # Ok::<(), headwater_security::jaas::JaasError>(())
//! ```

use crate::Secret;
use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::CharIndices;
use thiserror::Error;

const SERVER_SECTION: &str = "KafkaServer";
const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// A login module with its options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Module {
    class: String,
    options: BTreeMap<String, Secret>,
}

impl Module {
    /// The name of the Java class.
    pub fn class(&self) -> &str {
        &self.class
    }

    /// The value of an option. It may be a password.
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name)?.expose_text()
    }

    /// All options, by name.
    pub fn options(&self) -> impl Iterator<Item = (&str, &str)> {
        self.options.iter().filter_map(|(name, value)| Some((name.as_str(), value.expose_text()?)))
    }
}

/// The sections of a JAAS file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct File(BTreeMap<String, Vec<Module>>);

impl File {
    /// Reads sections of the form `NAME { MODULE.. };`.
    ///
    /// # Errors
    /// The text has a mistake, or two sections with one name.
    pub fn parse(text: &str) -> Result<File, JaasError> {
        let mut parser = Parser::new(text)?;
        let mut sections = BTreeMap::new();
        while !parser.rest.is_empty() {
            let twice = parser.expected("a section with a name of its own");
            let name = parser.word("the name of a section")?;
            parser.demand('{', "'{'")?;
            let mut modules = Vec::new();
            while !parser.take('}')? {
                modules.push(parser.module()?);
            }
            parser.demand(';', "';' behind '}'")?;
            if sections.insert(name, modules).is_some() {
                return Err(twice);
            }
        }
        Ok(File(sections))
    }

    /// The modules of a section, such as `KafkaClient`.
    pub fn section(&self, name: &str) -> Option<&[Module]> {
        self.0.get(name).map(Vec::as_slice)
    }

    /// The modules of the section `LISTENER.KafkaServer`, or else those of `KafkaServer`.
    pub fn of_listener(&self, listener: &str) -> &[Module] {
        let own = format!("{listener}.{SERVER_SECTION}");
        let own = self.0.keys().rfind(|name| name.eq_ignore_ascii_case(&own));
        self.section(own.map_or(SERVER_SECTION, String::as_str)).unwrap_or_default()
    }
}

/// Reads one or more modules of the form `CLASS FLAG NAME=VALUE..;`.
///
/// # Errors
/// The text has a mistake.
pub fn parse_line(text: &str) -> Result<Vec<Module>, JaasError> {
    let mut parser = Parser::new(text)?;
    let mut modules = vec![parser.module()?];
    while !parser.rest.is_empty() {
        modules.push(parser.module()?);
    }
    Ok(modules)
}

/// Writes modules for [`parse_line`]. The text holds their passwords.
pub fn to_line(modules: &[Module]) -> String {
    let mut line = String::new();
    for module in modules {
        line += &format!("{} required", quote(&module.class));
        for (name, value) in module.options() {
            line += &format!(" {}={}", quote(name), quote(value));
        }
        line.push(';');
    }
    line
}

/// Puts a value between quotation marks, with the escapes that it needs.
pub fn quote(value: &str) -> String {
    let value = value.replace('\\', r"\\").replace('"', r#"\""#);
    format!("\"{}\"", value.replace('\n', r"\n").replace('\r', r"\r"))
}

/// A mistake in a JAAS text.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("expected {expected} in line {line}, column {column}")]
pub struct JaasError {
    expected: &'static str,
    line: usize,
    column: usize,
}

struct Parser<'a> {
    /// Never begins with a blank or a comment.
    rest: &'a str,
    line: usize,
    column: usize,
}

impl<'a> Parser<'a> {
    fn new(text: &'a str) -> Result<Self, JaasError> {
        let mut parser = Parser { rest: text.trim_start_matches('\u{feff}'), line: 1, column: 1 };
        parser.advance(0)?;
        Ok(parser)
    }

    fn module(&mut self) -> Result<Module, JaasError> {
        const FLAG: &str = "'required', 'requisite', 'sufficient' or 'optional'";
        let class = self.word("the class of a login module")?;
        let no_flag = self.expected(FLAG);
        if !FLAGS.contains(&self.word(FLAG)?.to_ascii_lowercase().as_str()) {
            return Err(no_flag);
        }
        let mut options = BTreeMap::new();
        while !self.take(';')? {
            let name = self.word("an option or ';'")?;
            self.demand('=', "'='")?;
            options.insert(name, Secret::from(self.word("a value")?));
        }
        Ok(Module { class, options })
    }

    /// A bare word, or a text between quotation marks.
    fn word(&mut self, expected: &'static str) -> Result<String, JaasError> {
        if self.rest.starts_with(['"', '\'']) {
            let unclosed = self.expected("a closing quotation mark for the one");
            let (text, bytes) = unquote(self.rest).ok_or(unclosed)?;
            return self.advance(bytes).map(|()| text);
        }
        let is_letter = |letter: &char| letter.is_alphanumeric() || "._-$*@".contains(*letter);
        let word: String = self.rest.chars().take_while(is_letter).collect();
        if word.is_empty() {
            return Err(self.expected(expected));
        }
        self.advance(word.len()).map(|()| word)
    }

    fn take(&mut self, sign: char) -> Result<bool, JaasError> {
        let is_there = self.rest.starts_with(sign);
        self.advance(usize::from(is_there)).map(|()| is_there)
    }

    fn demand(&mut self, sign: char, expected: &'static str) -> Result<(), JaasError> {
        if self.take(sign)? { Ok(()) } else { Err(self.expected(expected)) }
    }

    /// Skips `bytes` bytes, and the whitespace and comments after them.
    fn advance(&mut self, mut bytes: usize) -> Result<(), JaasError> {
        loop {
            let (passed, rest) = self.rest.split_at_checked(bytes).unwrap_or((self.rest, ""));
            for letter in passed.chars() {
                self.line += usize::from(letter == '\n');
                self.column = if letter == '\n' { 1 } else { self.column + 1 };
            }
            self.rest = rest;
            bytes = if rest.starts_with("//") {
                rest.find(['\n', '\r']).unwrap_or(rest.len())
            } else if let Some(comment) = rest.strip_prefix("/*") {
                comment.find("*/").ok_or(self.expected("an end for the comment"))? + "/**/".len()
            } else {
                rest.len() - rest.trim_start().len()
            };
            if bytes == 0 {
                return Ok(());
            }
        }
    }

    fn expected(&self, expected: &'static str) -> JaasError {
        JaasError { expected, line: self.line, column: self.column }
    }
}

/// The quoted value at the start of a text, and the bytes that it takes there.
fn unquote(text: &str) -> Option<(String, usize)> {
    let mut letters = text.char_indices().peekable();
    let (_, mark) = letters.next()?;
    let mut value = String::new();
    loop {
        match letters.next()? {
            (at, letter) if letter == mark => return Some((value, at + 1)),
            (_, '\n' | '\r') => return None,
            (_, '\\') => value.push(unescape(&mut letters)?),
            (_, letter) => value.push(letter),
        }
    }
}

/// The escapes of Java's `StreamTokenizer`.
fn unescape(letters: &mut Peekable<CharIndices<'_>>) -> Option<char> {
    Some(match letters.next()?.1 {
        'a' => '\x07',
        'b' => '\x08',
        'f' => '\x0c',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'v' => '\x0b',
        first @ '0'..='7' => {
            let mut code = first.to_digit(8)?;
            for _ in 0..if first <= '3' { 2 } else { 1 } {
                if let Some((_, digit)) = letters.next_if(|(_, digit)| digit.is_digit(8)) {
                    code = code * 8 + digit.to_digit(8)?;
                }
            }
            char::from_u32(code)?
        }
        other => other,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_listener_takes_its_own_section_before_the_common_one() {
        let text = "\u{feff}// users\r\nKafkaServer {\r\n a.Plain Required /* old; */ user_a=\"x//y\"\r\n \
                    user_b = 'q\\\"\\101\\z';\n a.Scram optional debug=true;\n};\n\
                    inner.KafkaServer { b.Plain required; }; Client { zoo.Digest required; };";
        let file = File::parse(text).unwrap();
        let [plain, scram] = file.of_listener("OUTER") else { panic!("{file:?}") };
        assert_eq!(plain.options().collect::<Vec<_>>(), [("user_a", "x//y"), ("user_b", "q\"Az")]);
        assert_eq!(scram.option("debug"), Some("true"));
        assert_eq!(file.of_listener("INNER")[0].class(), "b.Plain");
        assert!(!format!("{file:?}").contains("x//y"));
        assert_eq!(File::parse("").unwrap().of_listener("A"), []);
    }

    #[test]
    fn an_error_gives_the_position_and_quotes_no_input() {
        for (text, expected) in [
            ("", "the class of a login module in line 1, column 1"),
            ("a required p=\"secret\"", "an option or ';' in line 1, column 22"),
            (
                "a required\n p=\"secret;",
                "a closing quotation mark for the one in line 2, column 4",
            ),
            ("a required p=my secret;", "'=' in line 1, column 23"),
            ("a required p=;", "a value in line 1, column 14"),
            ("a required; /*/", "an end for the comment in line 1, column 13"),
            ("a p=1;", "'required', 'requisite', 'sufficient' or 'optional' in line 1, column 3"),
        ] {
            assert_eq!(parse_line(text).unwrap_err().to_string(), format!("expected {expected}"));
        }
        for text in ["A { }; A { };", "A { a required; }", "A { a required;", "a required;"] {
            assert!(File::parse(text).is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn any_value_survives_quoting(value in "(?s).{0,20}") {
            let modules = parse_line(&format!("a required p={};", quote(&value))).unwrap();
            prop_assert_eq!(modules[0].option("p"), Some(value.as_str()));
        }

        #[test]
        fn a_line_is_refused_or_can_be_written_again(text in r#"(a required |p=|[é07;"'\\/*{} \n]){0,12};"#) {
            let _ = File::parse(&format!("A {{ {text} }};"));
            if let Ok(modules) = parse_line(&text) {
                prop_assert_eq!(parse_line(&to_line(&modules)), Ok(modules));
            }
        }
    }
}
