//! Rejects the members of a test file that would have no effect: unknown ones, and repeated ones.

use crate::case::short;
use headwater_schemas::json::Json;
use headwater_schemas::scan::{Dialect, Scanner, Token};
use std::collections::BTreeSet;

/// Any object may have these.
const REMARKS: &str = "comment,comments,description,issue,issues,note,notes,tracked by";

/// ksqlDB's own cases have these slips in their records.
const KSQLDB_SLIPS: [&str; 2] = ["N4", ",timestamp"];

/// The members of one kind of object.
pub(crate) struct Shape {
    /// Their names, with spaces between them.
    plain: &'static str,
    /// The members that hold an object, or a list of objects.
    nested: &'static [(&'static str, &'static Shape)],
}

const fn flat(plain: &'static str) -> Shape {
    Shape { plain, nested: &[] }
}

pub(crate) const FILE: Shape = flat("tests");

pub(crate) const TEST: Shape = Shape {
    plain: "name statements format config properties enabled versions testPullWithProtoFormat",
    nested: &[
        ("inputs", &RECORD),
        ("outputs", &RECORD),
        ("topics", &TOPIC),
        ("responses", &RESPONSE),
        ("post", &POST),
        ("inputConditions", &flat("waitForActivePushQuery")),
        ("expectedException", &ERROR),
        ("expectedError", &ERROR),
    ],
};

const RECORD: Shape = Shape {
    plain: "topic key value timestamp",
    nested: &[("window", &flat("start end type")), ("headers", &flat("KEY VALUE key value"))],
};

const TOPIC: Shape = flat(
    "name partitions replicas format keyFormat keySchema keySchemaId keySchemaReferences \
     valueFormat valueSchema valueSchemaId valueSchemaReferences",
);

const RESPONSE: Shape =
    Shape { plain: "admin", nested: &[("query", &ELEMENT), ("queryProto", &ELEMENT)] };

const ELEMENT: Shape =
    Shape { plain: "header finalMessage", nested: &[("row", &flat("columns tombstone"))] };

const ERROR: Shape = flat("type message status cause causeMessage");

const POST: Shape = Shape {
    plain: "",
    nested: &[
        ("sources", &SOURCE),
        ("topics", &Shape { plain: "blacklist", nested: &[("topics", &TOPIC_AFTERWARDS)] }),
    ],
};

const SOURCE: Shape =
    Shape { plain: "name type schema isSource keyFeatures valueFeatures", nested: FORMATS };

const TOPIC_AFTERWARDS: Shape = Shape {
    plain: "name partitions keySchema valueSchema keyFeatures valueFeatures",
    nested: FORMATS,
};

const FORMATS: &[(&str, &Shape)] = &[("keyFormat", &FORMAT), ("valueFormat", &FORMAT)];

const FORMAT: Shape = Shape {
    plain: "format features properties windowType windowSize",
    nested: &[("windowInfo", &flat("type size"))],
};

impl Shape {
    /// The readers of the members check their types.
    pub fn check(&self, json: &Json) -> Result<(), String> {
        if let Some(items) = json.as_array() {
            return items.iter().try_for_each(|item| self.check(item));
        }
        let known = || self.plain.split_whitespace().chain(self.nested.iter().map(|it| it.0));
        for (name, value) in json.as_object().unwrap_or_default() {
            let mut allowed = known().chain(REMARKS.split(',')).chain(KSQLDB_SLIPS);
            if let Some((_, shape)) = self.nested.iter().find(|it| it.0 == name) {
                shape.check(value).map_err(|why| format!(r#""{name}": {why}"#))?;
            } else if !allowed.any(|it| it == name) {
                let hint = match headwater_types::nearest(name, known()) {
                    Some(meant) => format!(r#"Did you mean "{meant}"?"#),
                    None => format!("The known ones are: {}", Vec::from_iter(known()).join(", ")),
                };
                return Err(format!(r#"the member "{}" is unknown. {hint}"#, short(name)));
            }
        }
        Ok(())
    }
}

/// The tree of a file keeps only the last member of a name. `text` must have given such a tree.
pub(crate) fn check_repeats(text: &str) -> Result<(), String> {
    repeats(&mut Scanner::new(text), text)
}

#[derive(Clone)]
struct Parsed;

impl Dialect for Parsed {
    type Error = String;
    const DEPTH_MAX: usize = usize::MAX;
    const COMMENTS: bool = true;

    fn expected(wanted: &str, _: &str, at: usize) -> String {
        format!("expected {wanted} at byte {at}")
    }

    fn too_deep(_: &str, _: usize) -> String {
        "it is nested too deeply".to_owned()
    }
}

fn repeats(scanner: &mut Scanner<'_, Parsed>, text: &str) -> Result<(), String> {
    let close = match scanner.peek()? {
        Token::Object => b'}',
        Token::Array => b']',
        _ => return scanner.skip(0).map(drop),
    };
    let (mut names, mut more) = (BTreeSet::new(), scanner.open(close, 0)?);
    while more {
        if close == b'}'
            && let Some(name) = names.replace(scanner.key()?)
            && !REMARKS.split(',').any(|remark| remark == name)
        {
            let line = text.get(..scanner.position()).unwrap_or_default().lines().count();
            return Err(format!(r#"line {line}: the object has "{}" twice"#, short(name)));
        }
        repeats(scanner, text)?;
        more = scanner.more(close)?;
    }
    Ok(())
}
