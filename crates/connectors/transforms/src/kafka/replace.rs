//! `ReplaceField`, which removes and renames fields.

use super::{FLAT_NAMES, misspelt};
use crate::cache::Plans;
use crate::data::{Row, Side, entries, keep, like, put};
use crate::error::Result;
use crate::plugin::{Built, Transform, WITH_DEFAULTS};
use headwater_connector::formats::{Schema, Type};
use headwater_connector::{ByteString, Data, Finding, Kind, Record, Setting, Settings, Syntax};
use std::collections::{BTreeMap, BTreeSet};

const EXCLUDE: Setting = Setting::new("exclude", Kind::List, "The fields to remove.")
    .also(&["blacklist"])
    .of(Syntax::Name);
const INCLUDE: Setting = Setting::new("include", Kind::List, "The only fields to keep.")
    .also(&["whitelist"])
    .of(Syntax::Name);
const RENAMES: Setting = Setting::new("renames", Kind::List, "Pairs of old:new.").of(Syntax::Name);
pub(crate) const SETTINGS: &[Setting] = &[EXCLUDE, INCLUDE, RENAMES, WITH_DEFAULTS, FLAT_NAMES];

struct ReplaceField {
    side: Side,
    exclude: BTreeSet<String>,
    include: BTreeSet<String>,
    renames: BTreeMap<String, ByteString>,
    with_defaults: bool,
    plans: Plans<(Row, Vec<bool>, Schema)>,
}

pub(crate) fn build(settings: &Settings, side: Side) -> Built {
    let set = |setting: Setting| {
        let given = |name: &&str| settings.given().get(*name).map(|it| it.trim());
        let differs = |text: &str| !text.is_empty() && text != settings.text(setting);
        match setting.aliases.iter().find(|alias| given(alias).is_some_and(differs)) {
            Some(old) => {
                let message = format!("it is the old name of `{}`; give only one", setting.name);
                Err(Finding::new(*old, message))
            }
            None => Ok(settings.list(setting).into_iter().map(str::to_owned).collect()),
        }
    };
    let mut renames = BTreeMap::new();
    for pair in settings.list(RENAMES) {
        let Some((old, new)) =
            pair.split_once(':').filter(|(_, new)| !new.is_empty() && !new.contains(':'))
        else {
            return Err(Finding::new(RENAMES.name, format_args!("'{pair}' is not old:new")));
        };
        renames.insert(old.to_owned(), new.into());
    }
    let (exclude, include) = (set(EXCLUDE)?, set(INCLUDE)?);
    let with_defaults = settings.flag(WITH_DEFAULTS);
    Ok(Box::new(ReplaceField {
        side,
        exclude,
        include,
        renames,
        with_defaults,
        plans: Plans::default(),
    }))
}

impl Transform for ReplaceField {
    fn apply(&mut self, record: &mut Record) -> Result<bool> {
        let Data { schema, value, .. } = self.side.of(record);
        let stays = |name: &str| {
            !self.exclude.contains(name) && (self.include.is_empty() || self.include.contains(name))
        };
        let hidden = self.exclude.iter().map(String::as_str);
        match schema {
            _ if value.is_null() => {}
            None => {
                let (entries, mut renamed) = (entries(value)?, BTreeMap::new());
                misspelt::check(hidden, entries.iter().filter_map(|(key, _)| key.as_str()))?;
                entries.retain_mut(|(key, value)| match key.as_str() {
                    Some(name) if stays(name) => {
                        let new = self.renames.get(name);
                        new.map(|new| renamed.insert(new, std::mem::take(value))).is_none()
                    }
                    Some(_) => false,
                    None => self.include.is_empty(),
                });
                renamed.into_iter().for_each(|(name, value)| put(entries, name, value));
            }
            Some(schema) => {
                let (row, kept, new) = self.plans.get(schema, || {
                    let names = Vec::from_iter(schema.fields().map(|field| field.name()));
                    misspelt::check(hidden, names.into_iter())?;
                    let mut new = like(schema, Type::Struct);
                    for field in schema.fields().filter(|field| stays(field.name())) {
                        let name = self.renames.get(field.name()).map_or(field.name(), |it| &**it);
                        new = new.field(name, field.schema().into_owned());
                    }
                    let kept = schema.fields().map(|field| stays(field.name())).collect();
                    Ok((Row::new(schema, self.with_defaults)?, kept, new.build()?))
                })?;
                keep(row.open(value)?, kept);
                *schema = new.clone();
            }
        }
        Ok(true)
    }
}
