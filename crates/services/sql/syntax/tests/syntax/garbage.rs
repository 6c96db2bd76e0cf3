//! The checks that the fuzz target `sql` and the property tests share.

use headwater_sql_syntax::{Statement, Types, Variables, is_complete, parse_statement, split};

/// Any script is refused, or each statement prints as text that parses to the same tree. Returns the number
/// of statements that parsed.
pub fn script(text: &str) -> usize {
    let (mut types, mut variables, mut parsed) = (Types::new(), Variables::default(), 0);
    let Ok(pieces) = split(text) else {
        assert!(!is_complete(text));
        return 0;
    };
    for piece in pieces {
        let statement = match piece.parse(&types, &variables) {
            Ok(statement) => statement,
            Err(error) => {
                assert!(error.position >= Some(piece.start), "{error}");
                continue;
            }
        };
        parsed += 1;
        let printed = statement.to_string();
        assert_eq!(parse_statement(&printed, &Types::new()).as_ref(), Ok(&statement), "{printed}");
        match statement {
            Statement::Define { name, value } => variables.define(&name, &value),
            Statement::CreateType { name, ty, .. } => drop(types.insert(name.text, ty)),
            _ => {}
        }
    }
    parsed
}
