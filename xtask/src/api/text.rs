//! Writes the types and signatures of rustdoc's JSON as Rust does.
//!
//! A type has only its last name, and a parameter has none, because a move or a renamed parameter breaks no program.
//! That name is written as a [`pattern::reference`].

use super::pattern;
use serde_json::Value;

pub fn at<'v>(value: &'v Value, pointer: &str) -> &'v Value {
    value.pointer(pointer).unwrap_or(&Value::Null)
}

pub fn list<'v>(value: &'v Value, pointer: &str) -> &'v [Value] {
    at(value, pointer).as_array().map_or(&[], Vec::as_slice)
}

pub fn word<'v>(value: &'v Value, pointer: &str) -> &'v str {
    at(value, pointer).as_str().unwrap_or_default()
}

/// The name and the content of an enum's variant.
pub fn variant(value: &Value) -> (&str, &Value) {
    match value.as_object().and_then(|object| object.iter().next()) {
        Some((name, content)) => (name, content),
        None => (word(value, ""), &Value::Null),
    }
}

/// `text`, if the flag is set.
pub fn when<'t>(value: &Value, flag: &str, text: &'t str) -> &'t str {
    if at(value, flag) == true { text } else { "" }
}

/// Nothing, if `text` is empty.
pub fn around(before: &str, text: &str, after: &str) -> String {
    if text.is_empty() { String::new() } else { format!("{before}{text}{after}") }
}

fn each(values: &[Value], between: &str, show: impl Fn(&Value) -> String) -> String {
    let shown: Vec<_> = values.iter().map(show).filter(|text| !text.is_empty()).collect();
    shown.join(between)
}

/// A type, a bound or a generic argument.
pub fn term(value: &Value) -> String {
    let (kind, inner) = variant(value);
    let part = |pointer| term(at(inner, pointer));
    let parts = |pointer, between| each(list(inner, pointer), between, term);
    match kind {
        "" => String::new(),
        "generic" | "primitive" | "lifetime" | "outlives" | "param" => word(inner, "").to_owned(),
        "type" | "equality" => part(""),
        "const" => word(inner, "/expr").to_owned(),
        "resolved_path" => path(inner),
        "tuple" => format!("({})", parts("", ", ")),
        "slice" => format!("[{}]", part("")),
        "array" => format!("[{}; {}]", part("/type"), word(inner, "/len")),
        "impl_trait" | "constraint" => format!("impl {}", parts("", " + ")),
        "use" => format!("use<{}>", parts("", ", ")),
        "function_pointer" => format!("fn{}", signature(inner)),
        "parenthesized" => {
            format!("({}){}", parts("/inputs", ", "), around(" -> ", &part("/output"), ""))
        }
        "qualified_path" => format!("{}::{}", part("/self_type"), word(inner, "/name")),
        "bound_predicate" => format!("{}: {}", part("/type"), parts("/bounds", " + ")),
        "lifetime_predicate" => {
            let outlives = each(list(inner, "/outlives"), " + ", |one| word(one, "").to_owned());
            format!("{}: {outlives}", word(inner, "/lifetime"))
        }
        "trait_bound" if word(inner, "/modifier") == "maybe" => {
            format!("?{}", path(at(inner, "/trait")))
        }
        "trait_bound" => path(at(inner, "/trait")),
        "borrowed_ref" => {
            let lifetime = around("", word(inner, "/lifetime"), " ");
            format!("&{lifetime}{}{}", when(inner, "/is_mutable", "mut "), part("/type"))
        }
        "dyn_trait" => {
            let traits = each(list(inner, "/traits"), " + ", |one| path(at(one, "/trait")));
            format!("dyn {traits}{}", around(" + ", word(inner, "/lifetime"), ""))
        }
        "angle_bracketed" => {
            let bound = |one| format!("{} = {}", word(one, "/name"), term(at(one, "/binding")));
            let arguments = list(inner, "/args").iter().map(term);
            let all: Vec<_> =
                arguments.chain(list(inner, "/constraints").iter().map(bound)).collect();
            around("<", &all.join(", "), ">")
        }
        _ => value.to_string(),
    }
}

pub fn last_name(path: &str) -> &str {
    path.rsplit("::").next().unwrap_or(path)
}

pub fn path(value: &Value) -> String {
    pattern::reference(at(value, "/id"), last_name(word(value, "/path")))
        + &term(at(value, "/args"))
}

pub fn signature(function: &Value) -> String {
    let inputs = each(list(function, "/sig/inputs"), ", ", |input| {
        let receiver = if word(input, "/0") == "self" { "self: " } else { "" };
        format!("{receiver}{}", term(at(input, "/1")))
    });
    format!("({inputs}){}", around(" -> ", &term(at(function, "/sig/output")), ""))
}

/// The bounds and the type, or the default, of a parameter, a trait, an alias or a constant.
pub fn bounds_and_type(item: &Value) -> String {
    let bounds = around(": ", &each(list(item, "/bounds"), " + ", term), "");
    bounds + &around(" = ", &(term(at(item, "/type")) + &term(at(item, "/default"))), "")
}

/// The generic parameters of an item, with its `where` clause.
pub fn generics(item: &Value) -> String {
    let parameters = each(list(item, "/generics/params"), ", ", |one| {
        let (_, kind) = variant(at(one, "/kind"));
        match at(kind, "/is_synthetic") == true {
            true => String::new(),
            false => format!("{}{}", word(one, "/name"), bounds_and_type(kind)),
        }
    });
    let clause = around(" where ", &each(list(item, "/generics/where_predicates"), ", ", term), "");
    around("<", &(parameters + &clause), ">")
}

/// The ids of all types and traits that a part of an item names.
pub fn mentioned_ids(value: &Value) -> Vec<&Value> {
    match value {
        Value::Array(values) => values.iter().flat_map(mentioned_ids).collect(),
        Value::Object(members) => {
            members.values().flat_map(mentioned_ids).chain(members.get("id")).collect()
        }
        _ => Vec::new(),
    }
}
