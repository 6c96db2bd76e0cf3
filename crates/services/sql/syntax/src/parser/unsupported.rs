//! Names the constructs of standard SQL that the language lacks, so that they give no bare syntax error.

use super::{Parsed, Parser};
use crate::SqlError;
use crate::lexer::{Kind, Token};

/// The first words of each construct, and its name.
const CONSTRUCTS: [(&str, &str); 22] = [
    ("OVER", "A window function (OVER)"),
    ("QUALIFY", "QUALIFY"),
    ("WITHIN GROUP", "WITHIN GROUP"),
    ("GROUP (", "WITHIN GROUP"),
    ("SETS (", "GROUPING SETS"),
    ("WITH ROLLUP", "ROLLUP"),
    ("WITH TIES", "WITH TIES"),
    ("TABLESAMPLE", "TABLESAMPLE"),
    ("ILIKE", "ILIKE"),
    ("SIMILAR TO", "SIMILAR TO"),
    ("REGEXP", "The operator REGEXP"),
    ("~", "The operator ~"),
    ("OVERLAPS", "OVERLAPS"),
    ("COLLATE", "COLLATE"),
    ("AT TIME ZONE", "AT TIME ZONE"),
    ("FOR UPDATE", "FOR UPDATE"),
    ("FOR SHARE", "FOR SHARE"),
    ("FOR SYSTEM_TIME", "FOR SYSTEM_TIME"),
    ("WITH NO DATA", "WITH NO DATA"),
    ("REFRESH MATERIALIZED", "REFRESH, which a view never needs,"),
    ("WITH DATA", "WITH DATA"),
    ("WITH ORDINALITY", "WITH ORDINALITY"),
];

/// The error for a construct. `advice` is empty, or a sentence.
pub(super) fn unsupported(token: Token<'_>, construct: &str, advice: &str) -> SqlError {
    token.error(format!("{construct} is not supported. {advice}").trim_end())
}

impl Parser<'_> {
    /// Refuses the standard's special forms of arguments. The opening bracket is taken.
    pub(super) fn check_arguments(&self, function: &str) -> Parsed<()> {
        let (first, second) = (self.peek(), self.ahead(1));
        let has_side = ["BOTH", "LEADING", "TRAILING"].iter().any(|word| first.is(word))
            && (second.kind == Kind::Text || second.kind == Kind::Word);
        let (construct, advice) = match function {
            "TRIM" if has_side || second.is("FROM") => ("TRIM with FROM", "Use REGEXP_REPLACE."),
            "POSITION" if second.is("IN") && !self.ahead(2).is("(") => {
                ("POSITION with IN", "Use INSTR.")
            }
            _ if second.is(".") && self.ahead(2).is("*") => {
                ("A whole row as an argument", "Name a column.")
            }
            _ => return Ok(()),
        };
        Err(unsupported(first, construct, advice))
    }

    /// The error for a construct that begins at the next token, or at the alias before it.
    pub(super) fn unsupported_construct(&self) -> Option<SqlError> {
        if self.peek().is("ORDER") && self.expected.ends_with(&[",", ")"]) {
            return Some(unsupported(self.peek(), "ORDER BY within a call", ""));
        }
        let alias = self.at.checked_sub(1).filter(|_| self.bare_alias.is_some());
        alias.into_iter().chain([self.at]).find_map(|start| {
            let tokens = self.tokens.get(start..)?;
            let (_, construct) = CONSTRUCTS.iter().find(|(words, _)| {
                let mut words = words.split(' ').enumerate();
                words.all(|(index, word)| tokens.get(index).is_some_and(|token| token.is(word)))
            })?;
            Some(unsupported(*tokens.first()?, construct, ""))
        })
    }
}
