//! Random expressions and damaged statements go through the checks of the fuzz target.

use headwater_sql_syntax::keywords;
use proptest::prelude::*;
use proptest::sample::{Index, select};

use crate::garbage;
use crate::statements::SAMPLES;

const LEAVES: [&str; 16] = [
    "x",
    "t.x",
    "days",
    "`array`",
    "`a``b`",
    "1",
    "-1",
    "1.",
    "-.5e3",
    "'it''s'",
    "NULL",
    "count(*)",
    "filter",
    "interval",
    "interval '-1 year 1.5 hours'",
    "date '2030-04-09'",
];

/// Each `#` stands for an expression.
#[rustfmt::skip]
const SHAPES: [&str; 31] = [
    "(# OR #)", "(# AND # AND #)", "(NOT #)", "(# = #)", "(# IS NULL)", "(# IS NOT NULL)",
    "(# IS DISTINCT FROM #)", "(# NOT BETWEEN # AND #)", "(# IN (#, #))", "(# LIKE # ESCAPE '''')", "(# || #)",
    "(# - #)", "(# / #)", "(-(#))", "(+ #)", "#[#]", "#->`map`", "CASE # WHEN # THEN # END", "CAST(# AS INT)",
    "timeadd(#, #)", "timesub(hour, #)", "f(#, x => #)", "`map`(#)", "ARRAY[#]", "MAP(# := #)", "STRUCT(a := #)",
    "sum(distinct #, #)", "count(*) filter (where #)", "filter(#) filter (where #)", "extract(year from #)",
    "extract(#, #)",
];

fn expression() -> impl Strategy<Value = String> {
    select(&LEAVES).prop_map(str::to_owned).prop_recursive(5, 40, 3, |inner| {
        (select(&SHAPES), [inner.clone(), inner.clone(), inner]).prop_map(|(shape, parts)| {
            parts.iter().fold(shape.to_owned(), |text, part| text.replacen('#', part, 1))
        })
    })
}

fn word() -> impl Strategy<Value = String> {
    prop_oneof![
        select(keywords().collect::<Vec<_>>()).prop_map(str::to_owned),
        select(keywords().collect::<Vec<_>>()).prop_map(|word| format!("`{word}`")),
        "[-+*/(),.;'`\"<>=${}\\[\\]1eé \n]{0,4}",
    ]
}

proptest! {
    #[test]
    fn any_expression_prints_with_the_brackets_that_it_needs(text in expression()) {
        prop_assert_eq!(garbage::script(&format!("SELECT {text}, {text}->* FROM t GROUP BY {text}")), 1);
    }

    #[test]
    fn a_damaged_statement_is_refused_or_prints_faithfully(line: Index, changes in prop::collection::vec((any::<Index>(), word()), 1..20)) {
        let lines: Vec<_> = SAMPLES.lines().filter(|line| !line.starts_with("--")).collect();
        for (place, word) in &changes {
            let mut words: Vec<_> = line.get(&lines).split(' ').collect();
            *place.get_mut(&mut words) = word;
            garbage::script(&words.join(" "));
        }
    }
}
