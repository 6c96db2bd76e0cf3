//! Scripts are split at the right places, and variables cannot change a statement's shape.

use headwater_sql_syntax::{Position, SqlError, Types, Variables, is_complete, split};

#[test]
fn a_semicolon_in_quotes_or_comments_ends_nothing() {
    let script = "\u{feff}-- a;\r\n\r\n  SET ';' /* ; */\r\n = ''';';;\r\nLIST `;` -- b;";
    let pieces = split(script).unwrap();
    let texts: Vec<_> = pieces.iter().map(|piece| piece.text).collect();
    assert_eq!(texts, ["SET ';' /* ; */\r\n = ''';';", "LIST `;`"]);
    assert_eq!(pieces[0].start, Position { line: 3, column: 3 });
    let error = pieces[1].parse(&Types::new(), &Variables::default()).unwrap_err();
    assert_eq!(error.position, Some(Position { line: 5, column: 6 }));
}

#[test]
fn a_script_is_complete_after_its_last_semicolon() {
    for script in ["", "-- a", "a; -- b", "a;\nb ;"] {
        assert!(is_complete(script), "{script}");
    }
    for script in ["a", "a; b", "a ';", "a; /* ;", "a -- ;"] {
        assert!(!is_complete(script), "{script}");
    }
}

fn with(value: &str, text: &str) -> Result<String, SqlError> {
    let mut variables = Variables::default();
    variables.define("Zone", value);
    Ok(split(text)?[0].substituted(&variables)?.into_owned())
}

#[test]
fn a_variable_gives_a_name_a_constant_or_a_part_of_a_text() {
    for (value, text, expected) in [
        ("north", "a ${zone}_trips /* ${other} */ b", "a north_trips /* ${other} */ b"),
        ("-1.5", "1 -${ZONE}", "1 - -1.5"),
        ("'a b'", "${zone}", "'a b'"),
        ("true", "${zone}", "true"),
        ("x' OR `y", "'<${zone}>' `${zone}`", "'<x'' OR `y>' `x' OR ``y`"),
        (
            "${zone}",
            "'${zone} $${zone} ${other} ${file:a} ${'",
            "'${zone} ${zone} ${other} ${file:a} ${'",
        ),
    ] {
        assert_eq!(with(value, text).as_deref(), Ok(expected));
    }
}

#[test]
fn a_variable_cannot_add_clauses() {
    for value in ["1 OR true", "a; DROP TABLE t", "a --", "'a", "FROM", "", "-a", "${zone}"] {
        let error = with(value, "a ${zone}").unwrap_err();
        assert!(error.message.contains("one name or constant"), "{value}: {error}");
    }
    let error = with("a", "a ${zome}").unwrap_err().to_string();
    assert_eq!(error, "line 1, column 3: The variable zome is not defined. Did you mean Zone?");
}
