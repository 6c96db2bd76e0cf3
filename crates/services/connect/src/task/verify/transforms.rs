//! Decides whether a connector's transforms let a topic be compared with its table.
//!
//! A verification applies the transforms to the scan's rows. That is sound only if each transform treats a row as it
//! treats the row's changes, whatever their time and operation. So only known classes pass.

use super::digest::DELETED;
use crate::task::environment::below;
use headwater_connector::{ByteString, Data, Properties, Record};
use headwater_transforms::Chain;
use std::collections::BTreeSet;

pub(super) struct Transforms {
    /// The transforms that choose a topic by its name.
    routers: Chain,
    /// The fields that are copied from the envelope into the row.
    pub added: BTreeSet<String>,
    pub drops_deletes: bool,
    /// No record without a value follows a delete.
    drops_tombstones: bool,
    /// A transform replaces envelopes by their rows.
    pub unwraps: bool,
}

/// The records to which a transform applies.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    All,
    Topics,
    Tombstones,
    Values,
    Other,
}

impl Transforms {
    /// The error is the reason why nothing can be judged.
    pub fn new(config: &Properties) -> Result<Self, String> {
        let (mut routers, mut added) = (Vec::new(), BTreeSet::new());
        // The condition under which a transform has replaced the envelope by the row.
        let mut unwrapped = None;
        // These say which records show a delete.
        let (mut has_deletes, mut has_tombstones) = (true, true);
        let mut ends_with_null = sends_tombstones(config);
        for alias in items(config.get("transforms")) {
            let own = below(config, &format!("transforms.{alias}."));
            let get = |name: &str| own.get(name).map(|it| it.trim()).filter(|it| !it.is_empty());
            let class = short(own.get("type"));
            let (name, side) = class.split_once('$').unwrap_or((class, ""));
            let is_negated = get("negate").is_some_and(|it| it.eq_ignore_ascii_case("true"));
            let predicate = |alias| short(config.get(&format!("predicates.{alias}.type")));
            let scope = match (get("predicate").map(predicate), is_negated) {
                (None, _) => Scope::All,
                (Some("TopicNameMatches"), _) => Scope::Topics,
                (Some("RecordIsTombstone"), false) => Scope::Tombstones,
                (Some("RecordIsTombstone"), true) => Scope::Values,
                _ => Scope::Other,
            };
            let is_by_topic = matches!(scope, Scope::All | Scope::Topics);
            let condition = get("predicate").map(|alias| (alias.to_owned(), is_negated));
            let is_unwrapped =
                unwrapped.as_ref().is_some_and(|it: &Option<_>| it.is_none() || *it == condition);
            // A transform that renames such a field would hide it from the comparison's list.
            let names_added = own.values().any(|value| {
                value.contains(DELETED) || added.iter().any(|it: &String| value.contains(it))
            });
            match (name, side) {
                ("InsertHeader" | "DropHeaders" | "SetSchemaMetadata", _) => {}
                ("TombstoneHandler", _) => (has_tombstones, ends_with_null) = (false, false),
                ("Filter", _) if scope == Scope::Tombstones => {
                    (has_tombstones, ends_with_null) = (false, false);
                }
                ("RegexRouter" | "ByLogicalTableRouter" | "ToLogicalTopicRouter" | "Filter", _)
                    if is_by_topic =>
                {
                    routers.push(alias);
                }
                ("ExtractNewRecordState" | "ExtractNewDocumentState", _)
                    if is_by_topic && get("route.by.field").is_none() =>
                {
                    let prefix = own.get("add.fields.prefix").map_or("__", |it| it.trim());
                    added.extend(items(own.get("add.fields")).map(
                        |item| match item.split_once(':') {
                            Some((_, name)) => format!("{prefix}{name}"),
                            None => format!("{prefix}{}", item.replace('.', "_")),
                        },
                    ));
                    let lower = |name| get(name).map(str::to_lowercase);
                    let (old, drops) = (lower("delete.handling.mode"), lower("drop.tombstones"));
                    let mode = lower("delete.tombstone.handling.mode").or(old);
                    let mode =
                        mode.as_deref().unwrap_or(drops.as_ref().map_or("tombstone", |_| "drop"));
                    has_deletes = mode.starts_with("rewrite");
                    has_tombstones =
                        mode != "drop" || (has_tombstones && drops.as_deref() == Some("false"));
                    ends_with_null = match mode {
                        "drop" | "rewrite" => ends_with_null && drops.as_deref() == Some("false"),
                        "rewrite-with-tombstone" => ends_with_null,
                        _ => true,
                    };
                    unwrapped = Some(condition);
                }
                (_, "Key") if is_by_topic => {}
                ("InsertField" | "Cast" | "TimestampConverter", "Value")
                    if scope != Scope::Other => {}
                ("ReplaceField" | "MaskField" | "Flatten" | "HeaderFrom", "Value")
                    if is_unwrapped && scope != Scope::Other && !names_added => {}
                _ => {
                    return Err(format!(
                        "the transform {alias} ({class}) may treat a row and its changes differently"
                    ));
                }
            }
        }
        let mut config = config.clone();
        config.insert("transforms".to_owned(), routers.join(","));
        let routers = Chain::new(&config).map_err(|it| crate::config::joined(&it))?;
        let drops_deletes = !has_deletes && !has_tombstones;
        let (drops_tombstones, unwraps) = (!ends_with_null, unwrapped.is_some());
        Ok(Self { routers, added, drops_deletes, drops_tombstones, unwraps })
    }

    /// The topic after the transforms. It is `None` if they drop its records.
    pub fn route(&mut self, topic: &ByteString) -> Option<ByteString> {
        let probe = Record::new(topic.clone(), Data::NULL, Data::schemaless(true));
        Some(self.routers.apply(probe).ok()??.topic)
    }
}

/// Whether the transforms are known to leave no record of a delete.
pub(in crate::task) fn drops_deletes(config: &Properties) -> bool {
    Transforms::new(config).is_ok_and(|it| it.drops_deletes)
}

/// Whether a delete is known to leave no record without a value.
pub(in crate::task) fn drops_tombstones(config: &Properties) -> bool {
    Transforms::new(config).is_ok_and(|it| it.drops_tombstones)
}

/// Whether the source itself sends a tombstone after a delete.
pub(super) fn sends_tombstones(config: &Properties) -> bool {
    config.get("tombstones.on.delete").is_none_or(|it| !it.trim().eq_ignore_ascii_case("false"))
}

fn items(list: Option<&String>) -> impl Iterator<Item = &str> {
    list.into_iter().flat_map(|it| it.split(',')).map(str::trim).filter(|it| !it.is_empty())
}

fn short(class: Option<&String>) -> &str {
    class.and_then(|it| it.trim().rsplit('.').next()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The aliases are `a` and `b`, and `a.x=1` stands for `transforms.a.x=1`.
    fn new(line: &str) -> Result<Transforms, String> {
        let pairs = line.split(' ').filter_map(|it| it.split_once('='));
        let mut config: Properties =
            pairs.map(|(name, it)| (format!("transforms.{name}"), it.to_owned())).collect();
        let aliases = if line.contains("b.type") { "a,b" } else { "a" };
        config.insert("transforms".to_owned(), aliases.to_owned());
        Transforms::new(&config)
    }

    const UNWRAP: &str = "a.type=io.debezium.transforms.ExtractNewRecordState";

    #[test]
    fn a_transform_that_depends_on_the_event_is_not_judged() {
        for line in [
            "a.type=EventRouter",
            "a.type=Flatten$Value",
            "a.type=ValueToKey",
            &format!("{UNWRAP} a.route.by.field=x"),
            &format!("{UNWRAP} a.add.fields=ts_ms b.type=ReplaceField$Value b.renames=__ts_ms:at"),
        ] {
            assert!(new(line).is_err(), "{line}");
        }
        let line = format!("{UNWRAP} a.add.fields=op,source.ts_ms,lsn:at b.type=Flatten$Value");
        assert_eq!(Vec::from_iter(new(&line).unwrap().added), ["__at", "__op", "__source_ts_ms"]);
    }

    #[test]
    fn tombstones_are_dropped_unless_a_null_value_remains() {
        for (settings, expected) in [
            ("", false),
            ("a.delete.tombstone.handling.mode=rewrite", true),
            ("a.delete.tombstone.handling.mode=rewrite-with-tombstone", false),
            ("a.delete.handling.mode=rewrite", true),
            ("a.delete.handling.mode=rewrite a.drop.tombstones=false", false),
            ("a.drop.tombstones=true", true),
            ("b.type=TombstoneHandler", true),
        ] {
            let transforms = new(&format!("{UNWRAP} {settings}")).unwrap();
            assert_eq!(transforms.drops_tombstones, expected, "{settings}");
        }
    }

    #[test]
    fn deletes_are_dropped_only_if_no_record_shows_them() {
        for (settings, expected) in [
            ("", false),
            ("a.delete.tombstone.handling.mode=drop", true),
            ("a.drop.tombstones=true", true),
            ("a.drop.tombstones=false", false),
            ("b.type=TombstoneHandler", true),
            ("a.delete.handling.mode=rewrite b.type=TombstoneHandler", false),
        ] {
            let transforms = new(&format!("{UNWRAP} {settings}")).unwrap();
            assert_eq!(transforms.drops_deletes, expected, "{settings}");
        }
    }
}
