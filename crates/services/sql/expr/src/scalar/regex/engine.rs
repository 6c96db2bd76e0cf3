//! Java's regular expressions on `fancy-regex`, within bounds.
//!
//! The bounds count steps and not time, so a row has the same result on every server.

use crate::EvalError;
use fancy_regex::{
    Assertion, Captures, Error, Expr, LookAround, Regex, RegexBuilder, RuntimeError,
};
use std::sync::OnceLock;

/// The most bytes of a pattern.
const PATTERN_BYTES_MAX: usize = 4096;

/// The most bytes of the automata of a pattern, and of their caches.
const AUTOMATA_BYTES_MAX: usize = 1 << 20;

/// A pattern that backtracks has many automata. Each may have this many bytes beyond its share.
const AUTOMATON_BYTES_BASE: usize = 4 << 10;

/// The most instructions of a pattern that backtracks.
const INSTRUCTIONS_MAX: usize = 10_000;

/// The most bytes of a text if the pattern looks ahead. Each look may read the rest of the text.
const LOOK_AHEAD_TEXT_BYTES_MAX: usize = 64 << 10;

/// The engine bounds the steps back of one search and does not report them. So a search starts
/// with the first of these bounds, and is repeated with the next one if it passes it.
const BACKTRACKS: [usize; 4] = [1 << 8, 1 << 12, 1 << 16, 1 << 20];

/// The most steps back that all repeated searches in one text may waste.
const BACKTRACKS_MAX: usize = 1 << 20;

pub(super) type Groups<'t> = Captures<'t, str>;

pub(super) struct Pattern {
    first: Regex,
    /// The same pattern with the further bounds of [`BACKTRACKS`].
    further: [OnceLock<Result<Regex, String>>; BACKTRACKS.len() - 1],
    automaton_bytes: usize,
    looks_ahead: bool,
}

impl Pattern {
    pub fn new(pattern: &str) -> Result<Self, String> {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(format!("a regular expression may have {PATTERN_BYTES_MAX} bytes at most"));
        }
        let pattern = translate(pattern)?;
        let tree = Expr::parse_tree(&pattern).map_err(refusal)?.expr;
        // Only counts such as `{9}` and classes such as `\p{L}` make an automaton large.
        let large = pattern.matches('{').count().max(1);
        let shares = if tree.has_descendant_or_self(backtracks) { large } else { 1 };
        let automaton_bytes = AUTOMATON_BYTES_BASE + AUTOMATA_BYTES_MAX / shares;
        Ok(Self {
            first: compile(&pattern, BACKTRACKS[0], automaton_bytes)?,
            further: Default::default(),
            automaton_bytes,
            looks_ahead: tree.has_descendant_or_self(|it| {
                matches!(it, Expr::LookAround(_, LookAround::LookAhead | LookAround::LookAheadNeg))
            }),
        })
    }

    /// The count of groups. The whole match is the group 0.
    pub fn groups(&self) -> usize {
        self.first.captures_len()
    }

    pub fn group_named(&self, name: &str) -> Option<usize> {
        self.first.capture_names().position(|it| it == Some(name))
    }

    /// All matches. As in Java, an empty match may follow another match directly.
    pub fn matches<'t>(
        &self,
        text: &'t str,
    ) -> impl Iterator<Item = Result<Groups<'t>, EvalError>> {
        let (mut next, mut wasted) = (Some(0), 0);
        std::iter::from_fn(move || {
            let found = self.search(text, next.take()?, &mut wasted).transpose()?;
            if let Some(whole) = found.as_ref().ok().and_then(|groups| groups.get(0)) {
                let step = || text.get(whole.end()..)?.chars().next().map(char::len_utf8);
                let step = if whole.range().is_empty() { step() } else { Some(0) };
                next = step.map(|step| whole.end() + step);
            }
            Some(found)
        })
    }

    fn search<'t>(
        &self,
        text: &'t str,
        from: usize,
        wasted: &mut usize,
    ) -> Result<Option<Groups<'t>>, EvalError> {
        if self.looks_ahead && text.len() > LOOK_AHEAD_TEXT_BYTES_MAX {
            let most = LOOK_AHEAD_TEXT_BYTES_MAX;
            return Err(
                format!("a pattern that looks ahead takes {most} bytes of text at most").into()
            );
        }
        let mut regex = &self.first;
        let mut further = self.further.iter().zip(BACKTRACKS.into_iter().skip(1));
        for bound in BACKTRACKS {
            match regex.captures_from_pos(text, from) {
                Ok(found) => return Ok(found),
                Err(Error::RuntimeError(RuntimeError::BacktrackLimitExceeded)) => *wasted += bound,
                Err(_) => break,
            }
            let Some((cell, bound)) = further.next().filter(|_| *wasted < BACKTRACKS_MAX) else {
                break;
            };
            let compiled =
                cell.get_or_init(|| compile(self.first.as_str(), bound, self.automaton_bytes));
            regex = compiled.as_ref().map_err(String::as_str)?;
        }
        Err("the regular expression backtracks too much on this text".into())
    }
}

/// Whether a part is more than an automaton can match.
fn backtracks(part: &Expr) -> bool {
    !matches!(
        part,
        Expr::Empty
            | Expr::Any { .. }
            | Expr::Literal { .. }
            | Expr::Delegate { .. }
            | Expr::Concat(_)
            | Expr::Alt(_)
            | Expr::Group(_)
            | Expr::Repeat { .. }
            | Expr::Assertion(Assertion::StartText | Assertion::EndText)
    )
}

fn compile(pattern: &str, backtracks: usize, automaton_bytes: usize) -> Result<Regex, String> {
    RegexBuilder::new(pattern)
        .backtrack_limit(backtracks)
        .delegate_size_limit(automaton_bytes)
        .delegate_dfa_size_limit(automaton_bytes)
        .max_prog_size(INSTRUCTIONS_MAX)
        .build()
        .map_err(refusal)
}

fn refusal(error: Error) -> String {
    match error {
        Error::ParseError(_, reason) => format!("the regular expression is not valid: {reason}"),
        _ => "the regular expression is too large, or has a part that is not supported".into(),
    }
}

/// Rewrites the syntax to which the two engines give different meanings.
fn translate(pattern: &str) -> Result<String, String> {
    let (mut out, mut rest) = (String::new(), pattern);
    while let Some((plain, escape)) = rest.split_once('\\') {
        out.push_str(plain);
        let mut after = escape.chars();
        let letter = after.next().ok_or("the regular expression ends with a backslash")?;
        rest = after.as_str();
        let named = rest.strip_prefix('{').and_then(|it| it.split_once('}'));
        let posix = named.filter(|(name, _)| POSIX.split(' ').any(|it| it == *name));
        let not = if letter.is_ascii_uppercase() { "^" } else { "" };
        // In Java these classes hold only ASCII, apart from the last two.
        let class = match (letter.to_ascii_lowercase(), posix) {
            ('d', _) => "0-9".into(),
            ('w', _) => "0-9A-Za-z_".into(),
            ('s', _) => r"\x20\t-\r".into(),
            ('p', Some((name, after))) => {
                rest = after;
                format!("[:{}:]", name.to_ascii_lowercase())
            }
            ('h', _) => r"\t\x{180e}\p{Zs}".into(),
            ('v', _) => r"\n-\r\x85\x{2028}\x{2029}".into(),
            _ => String::new(),
        };
        match letter {
            _ if !class.is_empty() => out.push_str(&format!("[{not}{class}]")),
            'Q' => {
                let (quoted, after) = rest.split_once(r"\E").unwrap_or((rest, ""));
                out.extend(quoted.chars().map(|it| format!(r"\x{{{:x}}}", u32::from(it))));
                rest = after;
            }
            '<' | '>' => out.push(letter),
            // Java has neither, and a match with \K could start before the search does.
            'K' | 'g' => return Err(format!(r"a regular expression cannot have \{letter}")),
            _ => out.extend(['\\', letter]),
        }
    }
    Ok(out + rest)
}

const POSIX: &str =
    "Lower Upper ASCII Alpha Digit Alnum Punct Graph Print Blank Cntrl XDigit Space";
