//! The values of `format` that Confluent's validator checks in each draft.

use jsonschema::ValidationOptions;

use super::references::Draft;

/// Draft 6 also takes a URI such as `//host/path`.
const URI_OF_DRAFT_6: &str = "uri or network-path reference";

/// The name under which the validator checks `format`. `None` means that any string passes.
pub(super) fn checked(format: &str, draft: Draft) -> Option<&str> {
    let since = match format {
        "uri" if draft == Draft::Four => return Some("uri-reference"),
        "uri" if draft == Draft::Six => return Some(URI_OF_DRAFT_6),
        "date-time" | "email" | "hostname" | "ipv4" | "ipv6" | "uri" => Draft::Four,
        "json-pointer" | "uri-reference" | "uri-template" => Draft::Six,
        "date" | "time" | "regex" | "relative-json-pointer" => Draft::Seven,
        _ => return None,
    };
    (since <= draft && !draft.is_modern()).then_some(format)
}

/// Java's URIs may hold letters beyond ASCII, and brackets in a query.
pub(super) fn with_java_uris(options: ValidationOptions<'_>) -> ValidationOptions<'_> {
    options
        .with_format("uri-reference", is_reference)
        .with_format("uri", |text: &str| is_reference(text) && scheme(text).is_some())
        .with_format(URI_OF_DRAFT_6, |text: &str| {
            is_reference(text) && (scheme(text).is_some() || text.starts_with("//"))
        })
}

fn is_reference(text: &str) -> bool {
    let is_illegal = |it: char| it.is_control() || it.is_whitespace() || "\"<>\\^`{|}".contains(it);
    let is_escape =
        |rest: &str| rest.get(..2).is_some_and(|it| it.bytes().all(|it| it.is_ascii_hexdigit()));
    let is_scheme = |name: &str| {
        name.starts_with(|it: char| it.is_ascii_alphabetic())
            && name.chars().all(|it| it.is_ascii_alphanumeric() || "+-.".contains(it))
    };
    !text.contains(is_illegal)
        && text.split('%').skip(1).all(is_escape)
        && text.matches('#').count() <= 1
        && scheme(text).is_none_or(is_scheme)
}

fn scheme(text: &str) -> Option<&str> {
    Some(text.split(['/', '?', '#']).next()?.split_once(':')?.0)
}
