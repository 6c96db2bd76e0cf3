//! Removes and renames fields: in documents, and in the dotted paths of an update such as `cards.0.number`.

use super::settings::{FIELD_EXCLUDE, FIELD_RENAMES};
use crate::elements::each_field;
use crate::print::{DEPTH_MAX, too_deep};
use headwater_connector::{Error, Finding, Setting, Settings};
use headwater_debezium::filter::Patterns;
use headwater_mongodb::server::{Name, malformed};
use mongodb::bson::raw::CStr;
use mongodb::bson::{RawArrayBuf, RawBson, RawBsonRef, RawDocument, RawDocumentBuf};
use std::borrow::Cow;

/// All rules in their order, each with the collections that it is for.
pub(super) struct Rules(Vec<(Patterns, Rule)>);

#[derive(Clone)]
struct Rule {
    /// The database and the collection, as the config has them.
    collections: String,
    path: Vec<String>,
    /// Without one, the rule removes the field.
    new_name: Option<String>,
}

impl Rules {
    pub fn new(settings: &Settings) -> Result<Self, Finding> {
        let mut rules = Vec::new();
        for text in settings.list(FIELD_EXCLUDE) {
            let (collections, rule) = rule(FIELD_EXCLUDE, text, None)?;
            if rule.path.first().is_some_and(|it| it == "_id") {
                let fix = format!(
                    "each record's key would show '{text}': keep that value in another field than _id, or leave the \
                     collection out; if it is no secret, remove it from this list"
                );
                return Err(Finding::new(FIELD_EXCLUDE.name, fix));
            }
            rules.push((collections, rule));
        }
        for text in settings.list(FIELD_RENAMES) {
            let (text, name) = text.split_once(':').unwrap_or((text, ""));
            rules.push(rule(FIELD_RENAMES, text.trim(), Some(name.trim()))?);
        }
        Ok(Self(rules))
    }

    /// A warning for each exclusion that names none of these collections. A later insert may still create one.
    pub fn unmatched(&self, captured: &[Name]) -> Vec<String> {
        let mut warnings = Vec::new();
        for (patterns, Rule { collections, path, new_name }) in &self.0 {
            if new_name.is_none()
                && !captured.is_empty()
                && !captured.iter().any(|it| patterns.matches(&it.full()))
            {
                warnings.push(format!(
                    "'{collections}.{}' hides nothing, because it matches no captured collection: write \
                     DATABASE.COLLECTION.FIELD in field.exclude.list",
                    path.join(".")
                ));
            }
        }
        warnings
    }

    pub fn of(&self, collection: &str) -> Fields {
        let own = self.0.iter().filter(|(collections, _)| collections.matches(collection));
        Fields(own.map(|(_, rule)| rule.clone()).collect())
    }
}

fn rule(setting: Setting, text: &str, new_name: Option<&str>) -> Result<(Patterns, Rule), Finding> {
    let parts: Vec<_> = text.split('.').collect();
    let is_valid =
        !parts.contains(&"") && !new_name.is_some_and(|it| it.is_empty() || it.contains(':'));
    match parts.as_slice() {
        [database, collection, path @ ..]
            if is_valid && !path.is_empty() && !path.contains(&"*") =>
        {
            let pattern = format!("{database}\\.{collection}").replace('*', ".*");
            let path = path.iter().map(|it| (*it).to_owned()).collect();
            let rule = Rule {
                collections: format!("{database}.{collection}"),
                path,
                new_name: new_name.map(str::to_owned),
            };
            Ok((Patterns::parse(setting.name, &pattern)?, rule))
        }
        _ => {
            let end = if new_name.is_some() { ":name" } else { "" };
            let rule = format!("'{text}' does not have the form database.collection.field{end}");
            Err(Finding::new(setting.name, rule))
        }
    }
}

/// The rules for one collection.
pub(super) struct Fields(Vec<Rule>);

impl Fields {
    pub fn document<'a>(&self, document: &'a RawDocument) -> Result<Cow<'a, RawDocument>, Error> {
        self.0.iter().try_fold(Cow::Borrowed(document), |document, rule| {
            rule.document(&rule.path, &document, 0).map(Cow::Owned)
        })
    }

    /// The new form of a dotted path, unless its field is removed.
    pub fn path(&self, path: &str) -> Option<String> {
        self.0.iter().try_fold(path.to_owned(), |path, rule| match locate(&path, &rule.path) {
            Place::Within(part) => rule.renamed(&path, part),
            Place::Above(_) | Place::Elsewhere => Some(path),
        })
    }
}

/// The place of a dotted path, seen from a rule's field.
enum Place<'a> {
    /// The part with this index is the field.
    Within(usize),
    /// The value has the field under this path.
    Above(&'a [String]),
    Elsewhere,
}

fn locate<'a>(dotted: &str, mut path: &'a [String]) -> Place<'a> {
    for (index, part) in dotted.split('.').enumerate() {
        match path {
            [last] if last == part => return Place::Within(index),
            [first, rest @ ..] if first == part => path = rest,
            _ if index > 0 && part.parse::<u32>().is_ok() => {}
            _ => return Place::Elsewhere,
        }
    }
    Place::Above(path)
}

impl Rule {
    /// A renamed field moves to the end, as in Debezium.
    fn document(
        &self,
        path: &[String],
        document: &RawDocument,
        depth: usize,
    ) -> Result<RawDocumentBuf, Error> {
        let (mut out, mut moved) = (RawDocumentBuf::new(), Vec::new());
        each_field(document, |name, value| {
            match locate(name, path) {
                Place::Elsewhere => out.append(key(name)?, value),
                Place::Above(rest) => out.append(key(name)?, self.value(rest, value, depth + 1)?),
                Place::Within(part) => {
                    moved.extend(self.renamed(name, part).map(|it| (it, RawBson::from(value))));
                }
            }
            Ok(())
        })?;
        // Only the kept fields can be in the way, and an update may have very many that move.
        let mut kept: Vec<_> = out.iter_elements().flatten().map(|it| it.key().as_str()).collect();
        kept.sort_unstable();
        if let Some((name, _)) = moved.iter().find(|it| kept.binary_search(&it.0.as_str()).is_ok())
        {
            return Err(Error::fatal(format!(
                "a document has the field {name} already: choose another name in field.renames"
            )));
        }
        for (name, value) in moved {
            out.append(key(&name)?, value);
        }
        Ok(out)
    }

    fn value(
        &self,
        path: &[String],
        value: RawBsonRef<'_>,
        depth: usize,
    ) -> Result<RawBson, Error> {
        match value {
            _ if depth > DEPTH_MAX => Err(too_deep()),
            RawBsonRef::Document(inner) => self.document(path, inner, depth).map(RawBson::Document),
            RawBsonRef::Array(items) => {
                let mut out = RawArrayBuf::new();
                let items = RawDocument::from_bytes(items.as_bytes()).map_err(malformed)?;
                each_field(items, |_, item| {
                    self.value(path, item, depth + 1).map(|it| out.push(it))
                })?;
                Ok(RawBson::Array(out))
            }
            other => Ok(other.into()),
        }
    }

    fn renamed(&self, dotted: &str, part: usize) -> Option<String> {
        let new_name = self.new_name.as_deref()?;
        let parts = dotted.split('.').enumerate();
        let parts = parts.map(|(index, old)| if index == part { new_name } else { old });
        Some(parts.collect::<Vec<_>>().join("."))
    }
}

fn key(name: &str) -> Result<&CStr, Error> {
    name.try_into().map_err(malformed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use mongodb::bson::rawdoc;

    fn fields(setting: Setting, list: &str) -> Result<Fields, Finding> {
        let given = [(setting.name.to_owned(), list.to_owned())].into();
        Ok(Rules::new(&Settings::parse(&[setting], &given).unwrap())?.of("d.c"))
    }

    #[test]
    fn an_excluded_field_is_gone_from_each_place() {
        let fields = fields(FIELD_EXCLUDE, "D.*.a.b, d.other.z").unwrap();
        let given = rawdoc! {
            "a": [[{"b": 1, "c": 2}]], "a.0.b": 1, "a.1.2.b.x": 1, "a.3": {"b": 1}, "a.4": {"b": 1}, "z": 1,
        };
        let expected = rawdoc! {"a": [[{"c": 2}]], "a.3": {}, "a.4": {}, "z": 1};
        assert_eq!(fields.document(&given).unwrap().into_owned(), expected);
        let paths = ["a", "a.b", "a.0.b.c", "a.bb"].map(|it| fields.path(it));
        assert_eq!(paths, [Some("a".into()), None, None, Some("a.bb".into())]);
    }

    #[test]
    fn an_exclusion_that_would_not_hide_its_field_is_reported() {
        for text in ["d.c._id", "d.*._id.mail"] {
            assert!(fields(FIELD_EXCLUDE, text).err().unwrap().message.contains("key"), "{text}");
        }
        let given = [(FIELD_EXCLUDE.name.to_owned(), "d.c.a._id, d.typo.a".to_owned())].into();
        let rules = Rules::new(&Settings::parse(&[FIELD_EXCLUDE], &given).unwrap()).unwrap();
        let warnings = rules.unmatched(&[Name::parse("d.c").unwrap()]);
        assert!(matches!(&warnings[..], [only] if only.contains("d.typo.a")), "{warnings:?}");
    }

    #[test]
    fn a_rename_overwrites_nothing() {
        let error =
            fields(FIELD_RENAMES, "d.c.a:b").unwrap().document(&rawdoc! {"a": 1, "b": 2}).err();
        assert!(error.unwrap().to_string().contains("has the field b already"));
    }

    #[test]
    fn a_rule_that_could_match_nothing_is_refused() {
        for text in ["c.a", "d.c.", "d.c.*", "d.(.a"] {
            assert!(fields(FIELD_EXCLUDE, text).is_err(), "{text}");
        }
        assert!(fields(FIELD_RENAMES, "d.c.a").is_err());
    }
}
