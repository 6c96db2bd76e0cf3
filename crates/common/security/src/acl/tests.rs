//! Examples of Kafka's rules, and a comparison of the index with a plain list.

use super::Operation::*;
use super::ResourceType::{Group, Topic};
use super::*;
use proptest::prelude::*;
use proptest::sample::select;
use std::collections::BTreeSet;

/// Parses a line such as `allow User:a read orders`. A trailing `-` marks the name as a prefix.
fn acl(line: &str) -> Acl {
    let words: Vec<_> = line.split(' ').collect();
    let resource = words[3]
        .strip_suffix('-')
        .map_or(Resource::literal(Topic, words[3]), |it| Resource::prefixed(Topic, it));
    let make = if words[0] == "allow" { Acl::allow } else { Acl::deny };
    make(words[1], Operation::parse(words[2]).unwrap(), resource).unwrap()
}

fn acls(lines: &[&str]) -> Acls {
    lines.iter().copied().map(acl).collect()
}

fn access<'a>(principal: &'a str, operation: Operation, name: &'a str) -> Access<'a> {
    Access::new(principal, [10, 0, 0, 1].into(), operation, Topic, name)
}

fn allows(acls: &Acls, access: Access<'_>) -> bool {
    Policy::default().decide(Some(acls), &access).is_allowed()
}

fn policy(name: &str, value: &str) -> Result<Option<Policy>, String> {
    let settings = [
        (name, value),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ];
    Policy::from_settings(&|name| Some(settings.iter().find(|it| it.0 == name)?.1.to_owned()))
}

#[test]
fn cve_2026_118952_a_prefix_hides_no_broader_rule_and_serves_no_other_principal_type() {
    let acls = acls(&[
        "allow User:x read a-",
        "allow User:y read ab-",
        "deny User:x read a.b-",
        "allow Role:y read a-",
    ]);
    let readable = |principal| {
        ["a", "ab", "abc", "ac", "a.b", "b"]
            .map(|name| allows(&acls, access(principal, Read, name)))
    };
    assert_eq!(readable("User:x"), [true, true, true, true, false, false]);
    assert_eq!(readable("User:y"), [false, true, true, false, false, false]);
    assert_eq!(readable("Role:x"), [false; 6]);
    assert_eq!(readable("User:xx"), [false; 6]);
}

#[test]
fn dead_letters_are_as_secret_as_their_topic() {
    let acls =
        acls(&["allow User:x all s-", "deny User:x read sb", "allow User:x read t.iceberg-dlq"]);
    let topics =
        ["sa.iceberg-dlq", "sb.iceberg-dlq", "sb.iceberg-dlq.iceberg-dlq", "t.iceberg-dlq"];
    assert_eq!(
        topics.map(|it| allows(&acls, access("User:x", Read, it))),
        [true, false, false, false]
    );
    assert!(allows(&acls, access("User:x", Write, "sb.iceberg-dlq")));
}

#[test]
fn a_name_that_is_too_long_for_a_topic_has_no_dead_letters() {
    let is_of_topic = |bytes| {
        let name = super::derived::dead_letters_of(&"t".repeat(bytes));
        (name.len(), super::derived::topic_of_dead_letters(&name).is_some())
    };
    assert_eq!([237, 238].map(is_of_topic), [(249, true), (250, false)]);
}

#[test]
fn a_name_without_acls_does_not_open_the_records_of_one_that_has_some() {
    let acls = acls(&["allow User:x read s", "allow User:x read d-"]);
    let open = policy("allow.everyone.if.no.acl.found", "true").unwrap().unwrap();
    let readable = |principal| {
        ["s.iceberg-dlq", "@deleted:s", "t.iceberg-dlq", "@deleted:t"]
            .map(|name| open.decide(Some(&acls), &access(principal, Read, name)).is_allowed())
    };
    assert_eq!(readable("User:x"), [true, false, true, true]);
    assert_eq!(readable("User:y"), [false, false, true, true]);
}

#[test]
fn only_an_acl_that_allows_implies_other_operations() {
    for (given, implied) in [
        (Read, Describe),
        (Write, Describe),
        (Delete, Describe),
        (Alter, Describe),
        (AlterConfigs, DescribeConfigs),
        (Create, Create),
    ] {
        let allowing = acls(&[&format!("allow User:a {given} t")]);
        let denying = acls(&["allow User:* all *", &format!("deny User:a {given} t")]);
        for &wanted in Topic.operations() {
            assert_eq!(
                allows(&allowing, access("User:a", wanted, "t")),
                [given, implied].contains(&wanted)
            );
            assert_eq!(allows(&denying, access("User:a", wanted, "t")), wanted != given);
        }
    }
}

#[test]
fn super_users_come_first_and_the_default_comes_last() {
    let acls = acls(&["deny User:* all secret", "allow User:b read shared-"]);
    let closed = policy("super.users", " User:CN=a,O=b ; User:root;").unwrap().unwrap();
    assert_eq!(
        closed.decide(Some(&acls), &access("User:CN=a,O=b", Read, "secret")),
        Decision::SuperUser
    );
    assert_eq!(closed.decide(None, &access("User:root", Read, "t")), Decision::SuperUser);
    assert_eq!(closed.decide(Some(&acls), &access("User:CN=a", Read, "t")), Decision::Closed);
    let open = policy("allow.everyone.if.no.acl.found", "TRUE").unwrap().unwrap();
    assert_eq!(open.decide(Some(&acls), &access("User:a", Read, "t")), Decision::Open);
    assert_eq!(open.decide(Some(&acls), &access("User:a", Read, "shared1")), Decision::NotAllowed);
    assert_eq!(open.decide(None, &access("User:a", Read, "t")), Decision::NotLoaded);
}

#[test]
fn wrong_settings_are_refused_with_the_remedy() {
    assert_eq!(policy("authorizer.class.name", ""), Ok(None));
    assert!(
        policy("authorizer.class.name", "kafka.security.auth.SimpleAclAuthorizer")
            .unwrap_err()
            .contains("StandardAuthorizer")
    );
    assert!(policy("super.users", "admin").unwrap_err().ends_with("write User:admin"));
}

#[test]
fn a_host_is_compared_as_an_address() {
    let from = |named, host: &str| {
        let acl = Acl::from_fields(Fields { host: named, ..acl("allow User:a read t").fields() })
            .unwrap();
        allows(
            &Acls::from_iter([acl]),
            Access::new("User:a", host.parse().unwrap(), Read, Topic, "t"),
        )
    };
    assert!(
        from("10.0.0.1", "::ffff:10.0.0.1") && from("0:0:0:0:0:0:0:1", "::1") && from("::1", "::1")
    );
    assert!(!from("10.0.0.1", "10.0.0.2") && !from("localhost", "127.0.0.1") && !from("", "::1"));
    assert_eq!(
        acl("allow User:a read t").at_host("::1".parse().unwrap()).host(),
        "0:0:0:0:0:0:0:1"
    );
}

#[test]
fn permission_on_some_topic_needs_an_acl_that_is_not_overridden() {
    for (allowed, denied, expected) in [
        ("ab", "ac", true),
        ("ab", "ab", false),
        ("ab", "a-", false),
        ("ab-", "ab", true),
        ("ab-", "abc-", true),
        ("ab-", "ab-", false),
        ("ab-", "*", false),
        ("*", "a-", true),
        ("*", "*", false),
    ] {
        let acls =
            acls(&[&format!("allow User:a write {allowed}"), &format!("deny User:* all {denied}")]);
        let some = |principal| {
            Policy::default()
                .decide_for_some(Some(&acls), &access(principal, Write, ""))
                .is_allowed()
        };
        assert_eq!((some("User:a"), some("User:b")), (expected, false), "{allowed} {denied}");
    }
}

#[test]
fn an_acl_with_wildcard_codes_or_invalid_fields_is_rejected() {
    let (good, long) = (acl("allow User:a read t"), "x".repeat(32_768));
    let good = good.fields();
    for (fields, error) in [
        (Fields { resource_type: 1, ..good }, InvalidAcl::Code("resource type", 1)),
        (Fields { pattern: 2, ..good }, InvalidAcl::Code("pattern type", 2)),
        (Fields { operation: 16, ..good }, InvalidAcl::Code("operation", 16)),
        (Fields { permission: 0, ..good }, InvalidAcl::Code("permission type", 0)),
        (Fields { resource_type: 4, ..good }, InvalidAcl::ClusterName),
        (Fields { name: "", ..good }, InvalidAcl::EmptyName),
        (Fields { principal: "a", ..good }, InvalidAcl::Principal),
        (Fields { host: &long, ..good }, InvalidAcl::TooLong),
    ] {
        assert_eq!(Acl::from_fields(fields), Err(error));
    }
    assert!(Acl::from_fields(Fields { name: &long[1..], ..good }).is_ok());
}

#[test]
fn deeply_nested_prefixes_need_no_deep_stack() {
    let work = || {
        let name = "a".repeat(2_000);
        let nested = (1..=name.len())
            .rev()
            .map(|length| acl(&format!("allow User:a read {}-", &name[..length])));
        let mut acls: Acls = nested.collect();
        assert!(allows(&acls, access("User:a", Read, &name)));
        assert!(acls.remove(&acl(&format!("allow User:a read {name}-"))));
        assert_eq!(acls.iter().count(), 1_999);
    };
    std::thread::Builder::new().stack_size(128 << 10).spawn(work).unwrap().join().unwrap();
}

fn any_acl() -> impl Strategy<Value = Acl> {
    let names = select(&["a", "aa", "ab", "aba", "abb", "b", "bab", "*", "*a", "ä", "ö"]);
    let principals = select(&["User:a", "User:ab", "User:*", "Role:a"]);
    let parts = (
        select(&[Topic, Group]),
        names,
        3..5_i8,
        principals,
        select(&["*", "10.0.0.1", "10.0.0.2"]),
        2..5_i8,
        2..4_i8,
    );
    parts.prop_map(|(kind, name, pattern, principal, host, operation, permission)| {
        Acl::from_fields(Fields {
            resource_type: kind.code(),
            name,
            pattern,
            principal,
            host,
            operation,
            permission,
        })
        .unwrap()
    })
}

proptest! {
    #[test]
    fn the_index_agrees_with_a_plain_list(changes in prop::collection::vec((any_acl(), any::<bool>()), 0..40), probe in any_acl(), open in any::<[bool; 5]>()) {
        let (mut acls, mut list) = (Acls::default(), BTreeSet::new());
        for (acl, _) in &changes {
            assert_eq!(acls.insert(acl.clone()), list.insert(acl.clone()));
        }
        let (clone, before) = (acls.clone(), list.clone());
        for (acl, _) in changes.iter().filter(|(_, removes)| *removes) {
            assert_eq!(acls.remove(acl), list.remove(acl));
        }
        assert_eq!(clone.iter().cloned().collect::<BTreeSet<_>>(), before);
        assert_eq!((acls.len(), &acls), (list.len(), &list.iter().cloned().collect()));

        let resource = probe.resource();
        let filter = AclFilter {
            resource_type: open[0].then_some(resource.kind),
            name: open[1].then(|| resource.name.to_owned()),
            pattern: open[2].then_some(resource.pattern),
            applying: open[3] && !open[2],
            principal: open[4].then(|| probe.principal().to_owned()),
            ..AclFilter::default()
        };
        assert_eq!(AclFilter::from_fields(filter.fields()).as_ref(), Ok(&filter));
        let mut found: Vec<_> = acls.matching(&filter).collect();
        found.sort();
        assert_eq!(found, list.iter().filter(|acl| filter.matches(acl)).collect::<Vec<_>>());

        let access = access(probe.principal(), Read, resource.name);
        let applying = AclFilter::applying_to(Topic, access.name);
        list.retain(|acl| applying.matches(acl));
        let without = if list.is_empty() { Decision::Closed } else { Decision::NotAllowed };
        list.retain(|acl| [access.principal, EVERYONE].contains(&acl.principal()));
        list.retain(|acl| acl.host() != "10.0.0.2" && acl.operation() != Write);
        match Policy::default().decide(Some(&acls), &access) {
            Decision::Acl(acl) => {
                assert!(list.contains(acl));
                assert_eq!(Some(acl.permission()), list.iter().map(Acl::permission).min());
            }
            other => assert_eq!((other, list.len()), (without, 0)),
        }
    }
}
