//! Finds the ACLs and names that would match nobody, such as a list or a wildcard in the place of one name.
//!
//! The brokers, the command line, the console and the health check all decide with these functions. A group id, a
//! transactional id or a client id may be any text, so only a space or a `*` at one of its ends counts as a mistake.

use super::derived::is_mark;
use super::foreign::UNMATCHED;
use super::{Acl, EVERYONE, Operation, PatternType, Resource, ResourceType, WILDCARD};
use std::fmt::Display;
use std::net::IpAddr;

const USER: &str = "User:";
/// The characters of regular expressions and quotes. A topic's ACLs also guard the registry's subjects, whose names may
/// have others that no topic has, such as `/`.
const NOT_IN_TOPICS: &str = "?|^[]{}()\\\"'";
/// A message quotes so many characters of a name.
const QUOTED_CHARS_MAX: usize = 200;

/// The reason why an entry would never apply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct NoEffect {
    /// The reason in words.
    pub message: String,
    /// The step that may help.
    pub remedy: Option<String>,
}

impl NoEffect {
    /// A reason with its remedy.
    pub fn new(message: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { message: message.into(), remedy: Some(remedy.into()) }
    }

    /// A reason without a remedy.
    pub fn bare(message: impl Into<String>) -> Self {
        Self { message: message.into(), remedy: None }
    }

    /// The reason and the remedy as one text.
    pub fn with_remedy(&self) -> String {
        match &self.remedy {
            Some(remedy) => format!("{}; {remedy}", self.message),
            None => self.message.clone(),
        }
    }
}

/// A part of an ACL as the command line writes it: `DESCRIBE_CONFIGS` becomes `describe-configs`.
pub fn word(value: impl Display) -> String {
    value.to_string().to_ascii_lowercase().replace('_', "-")
}

/// Several such words, for a sentence.
pub fn choices(values: &[impl Display]) -> String {
    values.iter().map(word).collect::<Vec<_>>().join(", ")
}

/// The start of a client's text in quotes, so that its spaces show and it fits into a response.
pub fn quoted(text: &str) -> String {
    let shown = text.chars().take(QUOTED_CHARS_MAX);
    let shown = shown.map(|letter| if letter.is_control() { '\u{fffd}' } else { letter });
    format!("'{}'", String::from_iter(shown))
}

/// Checks an ACL for a cluster of Headwater. `has_user` says whether it stores a password for a name.
///
/// # Errors
/// The ACL would decide no request.
pub fn check_acl(acl: &Acl, has_user: impl Fn(&str) -> bool) -> Result<(), NoEffect> {
    if is_mark(acl) {
        return Ok(());
    }
    // An ALLOW of an operation that the resource lacks may still imply DESCRIBE.
    if !acl.resource().kind.operations().iter().any(|operation| acl.covers(*operation)) {
        check_operation(acl)?;
    }
    check_resource(acl.resource())?;
    if acl.principal() != EVERYONE {
        check_principal(acl.principal(), has_user)?;
    }
    check_host(acl)
}

/// Checks an ACL that a person has typed, for any cluster. Kafka's plug-ins may know other types of principals.
///
/// # Errors
/// The ACL would not do what it says.
pub fn check_typed_acl(acl: &Acl) -> Result<(), NoEffect> {
    check_operation(acl)?;
    check_resource(acl.resource())?;
    let (kind, _) = acl.principal().split_once(':').unwrap_or_default();
    if acl.principal() != EVERYONE && kind.trim().eq_ignore_ascii_case("User") {
        check_principal(acl.principal(), |_| false)?;
    }
    check_host(acl)
}

fn check_operation(acl: &Acl) -> Result<(), NoEffect> {
    let (kind, operation) = (acl.resource().kind, acl.operation());
    // Kafka's list lacks DELETE on the cluster, but DeleteTopics asks for it.
    let is_unlisted = operation == Operation::All
        || (kind, operation) == (ResourceType::Cluster, Operation::Delete);
    if is_unlisted || kind.operations().contains(&operation) {
        return Ok(());
    }
    let text = format!("a {} has no operation {}", word(kind), word(operation));
    Err(NoEffect::new(text, format!("it has {}", choices(kind.operations()))))
}

fn check_resource(Resource { kind, name, pattern }: Resource<'_>) -> Result<(), NoEffect> {
    if (name, pattern) == (WILDCARD, PatternType::Literal) {
        return Ok(());
    }
    let refuse = |remedy: &str| Err(no_match(name, &word(kind), remedy));
    let is_topic = kind == ResourceType::Topic;
    let is_pattern = |text: &str| {
        is_glob(text)
            || (is_topic && text.contains(|it: char| it == '*' || NOT_IN_TOPICS.contains(it)))
    };
    let for_many = "give '*' alone for all, or only the beginning of the names as a prefix \
                    (--prefix, or the pattern type PREFIXED)";
    if name.trim() != name {
        refuse(&without_spaces(name))
    } else if is_topic && name.contains(|it: char| it == ',' || it == ';' || it.is_whitespace()) {
        refuse("add one ACL for each topic")
    } else if is_pattern(name) {
        match name.strip_suffix('*').filter(|start| !start.is_empty() && !is_pattern(start)) {
            Some(start) if pattern == PatternType::Prefixed => {
                refuse(&format!("write {}, without the '*'", quoted(start)))
            }
            Some(start) => refuse(&format!(
                "write {} as a prefix (--prefix, or the pattern type PREFIXED)",
                quoted(start)
            )),
            None => refuse(for_many),
        }
    } else if kind == ResourceType::User
        && !name.starts_with(USER)
        && !(pattern == PatternType::Prefixed && USER.starts_with(name))
    {
        refuse(&format!("write {}", quoted(&format!("{USER}{name}"))))
    } else {
        Ok(())
    }
}

fn check_host(acl: &Acl) -> Result<(), NoEffect> {
    acl.check_host().map_err(|error| NoEffect::bare(error.to_string()))?;
    let host = acl.host();
    if host.parse().is_ok_and(|address: IpAddr| address.is_unspecified()) {
        let text = format!("no client has the address {host}: leave the host out to name all");
        return Err(NoEffect::bare(text));
    }
    // The copy of another cluster's ACL may match no client on purpose.
    if host != WILDCARD && acl.subnet().is_none() && !host.starts_with(UNMATCHED) {
        return Err(NoEffect::bare(
            "the host must be an IP address or a subnet such as 10.0.0.0/8, because brokers do not compare names",
        ));
    }
    Ok(())
}

/// Checks `TYPE:NAME` for one client. `has_user` says whether the cluster stores a password for a name.
///
/// # Errors
/// No client would have this principal.
pub fn check_principal(principal: &str, has_user: impl Fn(&str) -> bool) -> Result<(), NoEffect> {
    if let Some(name) = principal.strip_prefix(USER) {
        if has_user(name) {
            return Ok(());
        }
        return check_user(name, "name each user, or in an ACL 'User:*' for all");
    }
    let (kind, name) = principal.split_once(':').unwrap_or_default();
    let text = format!("no client has a principal of the type {}", quoted(kind));
    match kind.trim().eq_ignore_ascii_case("User") {
        true => Err(NoEffect::bare(format!("{text}: write {USER}{:.200}", name.trim()))),
        false => Err(NoEffect::new(text, "name each user, as in User:alice")),
    }
}

/// Checks the name by which an entry refers to a user. `for_many` is the remedy for a wildcard.
///
/// # Errors
/// The name is a list or a pattern, or no login gives it.
pub fn check_user(name: &str, for_many: &str) -> Result<(), NoEffect> {
    let refuse = |remedy: &str| Err(no_match(name, "user", remedy));
    // A certificate for all hosts of a domain has the name `*.example.com`, also after a mapping rule.
    if is_glob(name.strip_prefix("*.").unwrap_or(name)) || name.contains("=*,") {
        return refuse(for_many);
    }
    check_new_user(name)?;
    // A certificate's name has commas between its attributes, and escapes all others.
    let has_comma = name.replace("\\,", "").contains(',');
    let names_another = name.split([',', ';']).skip(1).any(|it| it.trim_start().starts_with(USER));
    if names_another || (has_comma && !name.contains('=')) {
        return refuse("name one user at a time");
    }
    let compact = without_spaces_between_attributes(name);
    if compact != name {
        return refuse(&format!(
            "write {}, as brokers spell a certificate's name",
            quoted(&compact)
        ));
    }
    Ok(())
}

/// Checks the name of a user that gets a password.
///
/// # Errors
/// The name is not the one that the user's ACLs and clients will have.
pub fn check_new_user(name: &str) -> Result<(), NoEffect> {
    if name.trim().is_empty() {
        Err(NoEffect::bare("the name of the user is missing"))
    } else if name.trim() != name {
        Err(NoEffect::new(format!("{} is not the user's name", quoted(name)), without_spaces(name)))
    } else if let Some(name) = name.strip_prefix(USER) {
        Err(NoEffect::bare(format!("{USER} is no part of a user's name: write {name:.200}")))
    } else if name == WILDCARD {
        Err(NoEffect::bare("'*' stands for all users in an ACL, so it cannot be the name of one"))
    } else {
        Ok(())
    }
}

/// Checks the id of a group or a client, which `noun` names. `for_many` is the remedy for a wildcard.
///
/// # Errors
/// The id is a pattern, or has a space at an end.
pub fn check_id(id: &str, noun: &str, for_many: &str) -> Result<(), NoEffect> {
    if id.trim() != id {
        Err(no_match(id, noun, &without_spaces(id)))
    } else if is_glob(id) {
        Err(no_match(id, noun, for_many))
    } else {
        Ok(())
    }
}

fn is_glob(name: &str) -> bool {
    name.starts_with('*') || name.ends_with('*')
}

fn no_match(name: &str, noun: &str, remedy: &str) -> NoEffect {
    NoEffect::new(format!("{} would match no {noun}", quoted(name)), remedy)
}

fn without_spaces(name: &str) -> String {
    format!("write {}, without the spaces around it", quoted(name.trim()))
}

/// Turns `CN=a, O=b` into `CN=a,O=b`, the form of RFC 2253.
fn without_spaces_between_attributes(name: &str) -> String {
    let mut compact = String::new();
    for part in name.split_inclusive(',') {
        let begins_attribute = compact.contains('=')
            && !compact.ends_with("\\,")
            && part.split_once('=').is_some_and(|(key, _)| !key.trim().contains(' '));
        compact.push_str(if begins_attribute { part.trim_start() } else { part });
    }
    compact
}

#[cfg(test)]
mod tests {
    use super::*;
    use Operation::{Create, CreateTokens, Read, Write};
    use ResourceType::{Group, Topic, TransactionalId, User};

    fn refusal(acl: &Acl) -> String {
        let checked = check_acl(acl, |user| user == "odd*");
        checked.err().map(|error| error.with_remedy()).unwrap_or_default()
    }

    #[track_caller]
    fn assert_refusal(acl: &Acl, expected: &str) {
        let found = refusal(acl);
        assert!(
            found.contains(expected) && found.is_empty() == expected.is_empty(),
            "{acl}: {found}"
        );
    }

    #[test]
    fn a_resource_is_one_name_or_one_prefix() {
        for (operation, resource, expected) in [
            (Read, Resource::literal(Topic, "*"), ""),
            (Read, Resource::literal(Topic, "@deleted:orders"), ""),
            (Read, Resource::literal(Topic, "google/type/money.proto"), ""),
            (Read, Resource::prefixed(Topic, "shop."), ""),
            (Read, Resource::literal(Group, "sales, a*b"), ""),
            (CreateTokens, Resource::literal(User, "User:a"), ""),
            (CreateTokens, Resource::prefixed(User, "User"), ""),
            (Read, Resource::literal(Topic, "orders,payments"), "one ACL for each"),
            (Read, Resource::prefixed(Topic, "a b"), "one ACL for each"),
            (Read, Resource::literal(Topic, "orders "), "write 'orders'"),
            (Read, Resource::literal(Topic, "shop-*-eu"), "--prefix"),
            (Read, Resource::literal(Topic, "a|b"), "--prefix"),
            (Read, Resource::prefixed(Topic, "*"), "'*' alone"),
            (Read, Resource::literal(Group, "shop-*"), "write 'shop-' as a prefix (--prefix"),
            (Read, Resource::prefixed(Group, "shop-*"), "write 'shop-', without"),
            (Write, Resource::literal(TransactionalId, "*-eu"), "no transactional-id"),
            (CreateTokens, Resource::literal(User, "alice"), "write 'User:alice'"),
            (Create, Resource::literal(Group, "g"), "no operation create"),
        ] {
            assert_refusal(&Acl::deny("User:a", operation, resource).unwrap(), expected);
        }
    }

    #[test]
    fn a_principal_is_one_that_a_login_can_give() {
        for (principal, expected) in [
            ("User:*", ""),
            ("User:oidc:carol@example.com", ""),
            ("User:Ann Lee", ""),
            ("User:CN=*.example.com,O=Shop\\, Inc. x=1,C=NO", ""),
            ("User:*.example.com", ""),
            ("User:Lee\\, Ann", ""),
            ("User:odd*", ""),
            ("User:", "is missing"),
            ("User: al", "write 'al'"),
            ("user:al", "write User:al"),
            ("Group:sales", "of the type 'Group'"),
            ("User:User:al", "write al"),
            ("User:team-*", "'User:*' for all"),
            ("User:*@example.com", "'User:*' for all"),
            ("User:CN=*,O=Shop", "'User:*' for all"),
            ("User:al,bo", "one user at a time"),
            ("User:CN=al; User:CN=bo", "one user at a time"),
            ("User:CN=al, O=Shop", "write 'CN=al,O=Shop'"),
        ] {
            let acl = Acl::deny(principal, Read, Resource::literal(Topic, "t")).unwrap();
            assert_refusal(&acl, expected);
        }
    }

    #[test]
    fn an_acl_with_a_side_effect_counts() {
        let group = Resource::literal(Group, "g");
        let implies_describe = Acl::allow("User:a", Write, group).unwrap();
        assert_refusal(&implies_describe, "");
        assert!(check_typed_acl(&implies_describe).is_err());
        assert_refusal(&Acl::deny("User:a", Write, group).unwrap(), "no operation write");
        assert_refusal(&super::super::derived::mark_of("t.iceberg-dlq").unwrap(), "");

        let from = |host| Acl::allow("User:a", Read, group).unwrap().with_host(host).unwrap();
        assert_refusal(&from("localhost"), "must be an IP address");
        assert_refusal(&from("0.0.0.0"), "no client has the address");
        assert_refusal(&from("localhost").unmatched(), "");
    }
}
