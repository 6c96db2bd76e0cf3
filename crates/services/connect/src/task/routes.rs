//! The effect of a source's transforms on the topics and keys of its tables.

use super::environment::below;
use super::verify::drops_deletes;
use headwater_connector::internal::Needed;
use headwater_connector::{ByteString, Data, Properties, Record};
use headwater_formats::{Schema, SchemaBuilder, Type, Value};
use headwater_transforms::Chain;

pub(super) struct Routes {
    /// Each chain has one transform. Except for `Effect::Route` it is a filter, which drops the records that it applies to.
    steps: Vec<(Effect, Chain)>,
    drops_deletes: bool,
    /// A key without fields, to which the logical routers add theirs.
    empty_key: Schema,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    /// It chooses the topic by its name, or drops the record.
    Route,
    /// The records become events, whose topic depends on their content.
    Event,
    /// The key gets another field, or another level.
    WidenKey,
    /// One field replaces the key.
    ExtractKey,
    /// Two rows may get one key.
    MergeKeys,
}

/// A table after the transforms.
pub(super) struct Routed {
    /// It is never `LastOfCompositeKey`.
    pub needed: Needed,
    /// The values that logical routers have added to the key. Tables with different marks have no key in common.
    pub marks: Vec<String>,
}

impl Routes {
    pub fn new(config: &Properties) -> Option<Self> {
        let mut steps = Vec::new();
        let aliases = config.get("transforms").into_iter().flat_map(|it| it.split(','));
        for alias in aliases.map(str::trim) {
            let prefix = format!("transforms.{alias}.");
            let own = below(config, &prefix);
            let Some(effect) = effect(&own) else { continue };
            let mut probing = config.clone();
            probing.insert("transforms".to_owned(), alias.to_owned());
            if effect != Effect::Route {
                let predicate =
                    own.get("predicate").map(|it| format!("predicates.{}.type", it.trim()));
                let is_by_topic =
                    class(predicate.and_then(|it| config.get(&it))) == "TopicNameMatches";
                // Any other predicate may hold for some of a table's records.
                let keeps_predicate = is_by_topic || effect == Effect::Event;
                for name in own.keys() {
                    if !(keeps_predicate && ["predicate", "negate"].contains(&name.as_str())) {
                        probing.remove(&format!("{prefix}{name}"));
                    }
                }
                probing.insert(format!("{prefix}type"), "Filter".to_owned());
            }
            steps.push((effect, Chain::new(&probing).ok()?));
        }
        let empty_key = SchemaBuilder::new(Type::Struct).build().ok()?;
        Some(Self { steps, drops_deletes: drops_deletes(config), empty_key })
    }

    /// The topic of a table. It is `None` if the table's records are dropped, or become events.
    pub fn follow(&mut self, table: &ByteString, needed: Needed) -> Option<(String, Routed)> {
        let key = Data::new(self.empty_key.clone(), Value::Struct(Vec::new()));
        let mut probe = Record::new(table.clone(), key, Data::schemaless(true));
        let (mut is_wide, mut is_unique) = (needed == Needed::LastOfCompositeKey, true);
        for (effect, chain) in &mut self.steps {
            match (*effect, chain.apply(probe.clone()).ok()?) {
                (_, Some(routed)) => probe = routed,
                (Effect::Route | Effect::Event, None) => return None,
                (Effect::WidenKey, None) => is_wide = true,
                (Effect::ExtractKey, None) => is_unique &= !is_wide && marks(&probe).is_empty(),
                (Effect::MergeKeys, None) => is_unique = false,
            }
        }
        let needed = match needed {
            Needed::Nothing | Needed::All => needed,
            _ if is_unique && !self.drops_deletes => Needed::LastOfKey,
            _ => Needed::All,
        };
        Some((probe.topic.to_string(), Routed { needed, marks: marks(&probe) }))
    }
}

/// It is `None` for a transform that keeps the topic, and keeps different keys different.
fn effect(own: &Properties) -> Option<Effect> {
    let get = |name: &str| own.get(name).map(|it| it.trim()).filter(|it| !it.is_empty());
    let has_any = |names: &[&str]| names.iter().any(|it| get(it).is_some());
    let makes_texts = |spec: &str| {
        spec.split(',').all(|it| it.rsplit(':').next().is_some_and(|it| it.trim() == "string"))
    };
    Some(match class(own.get("type")) {
        "RegexRouter" | "Filter" | "ByLogicalTableRouter" | "ToLogicalTopicRouter" => Effect::Route,
        "EventRouter" | "MongoEventRouter" | "TimestampRouter" => Effect::Event,
        _ if has_any(&["route.by.field"]) => Effect::Event,
        "ExtractField$Key" => Effect::ExtractKey,
        "HoistField$Key" => Effect::WidenKey,
        "InsertField$Key" if !has_any(&["timestamp.field"]) => Effect::WidenKey,
        "Flatten$Key" | "SetSchemaMetadata$Key" => return None,
        "Cast$Key" if get("spec").is_some_and(makes_texts) => return None,
        "HeaderFrom$Key" if get("operation") == Some("copy") => return None,
        "ReplaceField$Key" if !has_any(&["exclude", "blacklist", "include", "whitelist"]) => {
            return None;
        }
        class if class == "ValueToKey" || class.ends_with("$Key") => Effect::MergeKeys,
        _ => return None,
    })
}

fn class(name: Option<&String>) -> &str {
    name.and_then(|it| it.trim().rsplit('.').next()).unwrap_or_default()
}

fn marks(probe: &Record) -> Vec<String> {
    let Value::Struct(values) = &probe.key.value else { return Vec::new() };
    values.iter().filter_map(Value::as_str).map(str::to_owned).collect()
}
