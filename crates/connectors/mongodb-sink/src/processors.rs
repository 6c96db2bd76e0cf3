//! The post processors, which change a record's documents before the write.

use crate::documents::{ID, Parts, remove_nulls};
use crate::ids::{Ids, Position};
use crate::projection::Projection;
use crate::settings::*;
use headwater_connector::internal::Pattern;
use headwater_connector::{Finding, Setting, Settings};
use headwater_mongodb::parse;
use mongodb::bson::{Bson, Document, doc};
use std::collections::BTreeMap;

const PACKAGE: &str = "com.mongodb.kafka.connect.sink.processor.";

pub(crate) struct Chain {
    steps: Vec<Step>,
    overwrites_id: bool,
}

enum Step {
    AddId,
    AddPosition,
    RemoveNulls,
    ProjectKey(Projection),
    ProjectValue(Projection),
    Rename(Renames),
}

enum Renames {
    /// New names by the path, which starts with `key` or `value`.
    Mapping(BTreeMap<String, String>),
    /// The paths, the part of the name to replace, and its replacement.
    Patterns(Vec<(Pattern, Pattern, String)>),
}

impl Chain {
    /// A list or a renaming that no step uses is rejected, because the user expects it to apply.
    pub fn new(settings: &Settings, ids: &Ids) -> Result<Self, Finding> {
        let mut unused = vec![KEY_LIST, VALUE_LIST, RENAME_MAPPING, RENAME_REGEXP];
        let mut uses = |setting: Setting| {
            unused.retain(|it| *it != setting);
            setting
        };
        match ids {
            Ids::PartialKey(_) if settings.get(ID_KEY_LIST).is_none() => _ = uses(KEY_LIST),
            Ids::PartialValue(_) if settings.get(ID_VALUE_LIST).is_none() => _ = uses(VALUE_LIST),
            _ => {}
        }
        let mut steps = Vec::new();
        for class in settings.list(CHAIN) {
            let unknown = || {
                Finding::new(
                    CHAIN.name,
                    format!("{class} is not one of the original's post processors"),
                )
            };
            let projection = |name: &str, kind: Setting, list: Setting| {
                let (paths, kind_text) = (settings.list(list), settings.text(kind));
                match (Projection::new(name, &paths), Projection::new(kind_text, &paths)) {
                    (Some(own), Some(other)) if own != other => Err(Finding::new(
                        kind.name,
                        format!("it contradicts {name} in {}", CHAIN.name),
                    )),
                    (own, _) => own.ok_or_else(unknown),
                }
            };
            steps.push(match class.strip_prefix(PACKAGE).unwrap_or_default() {
                "DocumentIdAdder" => Step::AddId,
                "KafkaMetaAdder" => Step::AddPosition,
                "NullFieldValueRemover" => Step::RemoveNulls,
                "field.renaming.RenameByMapping" => {
                    Step::Rename(Renames::mapping(settings, uses(RENAME_MAPPING))?)
                }
                "field.renaming.RenameByRegExp" => {
                    Step::Rename(Renames::patterns(settings, uses(RENAME_REGEXP))?)
                }
                name if name.ends_with("KeyProjector") => {
                    Step::ProjectKey(projection(name, KEY_TYPE, uses(KEY_LIST))?)
                }
                name if name.ends_with("ValueProjector") => {
                    Step::ProjectValue(projection(name, VALUE_TYPE, uses(VALUE_LIST))?)
                }
                _ => return Err(unknown()),
            });
        }
        if let Some(name) = first_changed(settings, &unused) {
            return Err(Finding::new(
                name,
                format!("no class in {} uses it: add its class", CHAIN.name),
            ));
        }
        if !steps.iter().any(|it| matches!(it, Step::AddId)) {
            steps.insert(0, Step::AddId);
        }
        Ok(Self { steps, overwrites_id: settings.flag(OVERWRITE_ID) })
    }

    /// Returns true if the value now has an `_id` that no other record has.
    pub fn apply(
        &self,
        parts: &mut Parts<'_>,
        ids: &Ids,
        position: &Position<'_>,
    ) -> Result<bool, String> {
        let (mut added, mut derived) = (None, None);
        for step in &self.steps {
            match (step, &mut parts.value) {
                (Step::AddId, Some(value)) if self.overwrites_id || !value.contains_key(ID) => {
                    let id = ids.generate(parts, position)?;
                    (added, derived) = (Some(ids), ids.is_derived().then(|| id.clone()));
                    parts.value()?.insert(ID, id);
                }
                (Step::AddPosition, Some(value)) => {
                    let (record, (partition, offset)) =
                        (position.record, position.partition_and_offset());
                    value.insert(
                        "topic-partition-offset",
                        format!("{}-{partition}-{offset}", record.topic),
                    );
                    value.extend(record.timestamp.map(|it| ("CREATE_TIME".to_owned(), it.into())));
                }
                (Step::RemoveNulls, Some(value)) => remove_nulls(value),
                (Step::ProjectValue(projection), Some(value)) => projection.apply(value),
                (Step::ProjectKey(projection), _) => change_key(parts, added, |key| {
                    projection.apply(key);
                    Ok(())
                })?,
                (Step::Rename(renames), _) => {
                    change_key(parts, added, |key| renames.apply("key", key))?;
                    parts.value.iter_mut().try_for_each(|value| renames.apply("value", value))?;
                }
                _ => {}
            }
        }
        Ok(derived.is_some() && derived.as_ref() == parts.value.as_ref().and_then(|it| it.get(ID)))
    }
}

/// In the original, an `_id` from the key is the key's own object. So it changes with the key, and a tombstone's key
/// then finds the document. A key that is not a document stays as it is, and fails only if something uses it.
fn change_key(
    parts: &mut Parts<'_>,
    added: Option<&Ids>,
    change: impl Fn(&mut Document) -> Result<(), String>,
) -> Result<(), String> {
    let Ok(key) = parts.key() else { return Ok(()) };
    change(key)?;
    match (added, parts.value.as_mut().and_then(|it| it.get_mut(ID))) {
        (Some(Ids::FullKey), Some(Bson::Document(id))) => change(id),
        (Some(Ids::Provided { is_in_key: true, .. }), Some(id @ Bson::Document(_))) => {
            let mut key = doc! {ID: id.clone()};
            change(&mut key)?;
            if let Some(changed) = key.remove(ID) {
                *id = changed;
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

impl Renames {
    fn mapping(settings: &Settings, setting: Setting) -> Result<Self, Finding> {
        let all = objects(settings, setting, ["oldName", "newName"])?;
        Ok(Self::Mapping(all.into_iter().map(|[old, new]| (old, new)).collect()))
    }

    fn patterns(settings: &Settings, setting: Setting) -> Result<Self, Finding> {
        let compile = |[paths, part, replacement]: [String; 3]| {
            Ok::<_, String>((
                Pattern::whole(&paths)?,
                Pattern::anywhere(&part)?,
                template(&replacement),
            ))
        };
        let all =
            objects(settings, setting, ["regexp", "pattern", "replace"])?.into_iter().map(compile);
        all.collect::<Result<_, _>>()
            .map(Self::Patterns)
            .map_err(|it| Finding::new(setting.name, it))
    }

    fn new_name(&self, path: &str, name: &str) -> Result<String, String> {
        match self {
            Self::Mapping(names) => Ok(names.get(path).map_or(name, String::as_str).to_owned()),
            Self::Patterns(all) => {
                let mut matching = all.iter().filter(|(paths, ..)| paths.matches(path));
                matching.try_fold(name.to_owned(), |name, (_, part, template)| {
                    let replaced = part.regex().try_replacen(&name, 0, template.as_str());
                    replaced
                        .map(Into::into)
                        .map_err(|it| format!("{} fails: {it}", RENAME_REGEXP.name))
                })
            }
        }
    }

    /// As in the original, renamed fields move to the end, and documents in arrays keep their names.
    fn apply(&self, parent: &str, document: &mut Document) -> Result<(), String> {
        let mut renamed = Vec::new();
        for (name, mut value) in std::mem::take(document) {
            let new = self.new_name(&format!("{parent}.{name}"), &name)?;
            if let Bson::Document(inner) = &mut value {
                self.apply(&format!("{parent}.{new}"), inner)?;
            }
            if new == name {
                document.insert(name, value);
            } else {
                renamed.push((new, value));
            }
        }
        match renamed
            .into_iter()
            .find_map(|(name, value)| document.insert(&name, value).map(|_| name))
        {
            Some(name) => Err(format!("a renaming gives two fields the name {parent}.{name}")),
            None => Ok(()),
        }
    }
}

/// Reads a JSON array of objects that each have these strings. As in the original, a backslash may stand alone.
fn objects<const N: usize>(
    settings: &Settings,
    setting: Setting,
    names: [&str; N],
) -> Result<Vec<[String; N]>, Finding> {
    let text = settings.text(setting);
    let all = parse::pipeline(text)
        .or_else(|error| parse::pipeline(&text.replace('\\', "\\\\")).map_err(|_| error));
    let strings = |object: &Document| match names.iter().all(|name| object.get_str(name).is_ok()) {
        true => Ok(names.map(|name| object.get_str(name).unwrap_or_default().to_owned())),
        false => Err(format!("each object needs the strings {}", names.join(", "))),
    };
    all.and_then(|all| all.iter().map(strings).collect())
        .map_err(|it| Finding::new(setting.name, it))
}

/// Rewrites Java's replacement for the engine, which would read `$1a` as the group `1a`.
fn template(replacement: &str) -> String {
    let (mut out, mut characters) = (String::new(), replacement.chars().peekable());
    while let Some(next) = characters.next() {
        match (next, characters.peek()) {
            ('\\', Some('$')) => out.extend(['$'].into_iter().chain(characters.next())),
            ('\\', _) => out.extend(characters.next()),
            ('$', Some('0'..='9')) => {
                out.extend("${".chars().chain(characters.next()).chain(['}']))
            }
            _ => out.push(next),
        }
    }
    out
}
