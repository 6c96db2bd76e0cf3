//! `SetSchemaMetadata`, which sets a schema's name and version.

use crate::cache::Plans;
use crate::data::{Row, Side};
use crate::error::{Result, failure};
use crate::plugin::{Built, Transform, WITH_DEFAULTS};
use headwater_connector::formats::{Schema, Type};
use headwater_connector::{Data, Finding, Kind, Record, Setting, Settings};

const NAME: Setting = Setting::text("schema.name", "The schema's new name.");
const VERSION: Setting = Setting::new("schema.version", Kind::Int, "The schema's new version.");
pub(crate) const SETTINGS: &[Setting] = &[NAME, VERSION, WITH_DEFAULTS];

struct SetSchemaMetadata {
    side: Side,
    name: Option<String>,
    version: Option<i32>,
    with_defaults: bool,
    plans: Plans<(Option<Row>, Schema)>,
}

pub(crate) fn build(settings: &Settings, side: Side) -> Built {
    let name = settings.get(NAME).map(str::to_owned);
    let version = settings.get(VERSION).and_then(|version| version.parse().ok());
    if name.is_none() && version.is_none() {
        return Err(Finding::new(NAME.name, "give it, or `schema.version`"));
    }
    let with_defaults = settings.flag(WITH_DEFAULTS);
    Ok(Box::new(SetSchemaMetadata { side, name, version, with_defaults, plans: Plans::default() }))
}

impl Transform for SetSchemaMetadata {
    fn apply(&mut self, record: &mut Record) -> Result<bool> {
        let Data { schema, value, .. } = self.side.of(record);
        let Some(schema) = schema else {
            return if value.is_null() { Ok(true) } else { Err(failure!("it needs a schema")) };
        };
        let (row, new) = self.plans.get(schema, || {
            let new = self.name.iter().fold(schema.to_builder(), |new, name| new.name(name));
            let new =
                self.version.iter().fold(new, |new, version| new.version(*version)).build()?;
            if new.logical() != schema.logical() {
                return Err(failure!("the name would make {schema} a {new}"));
            }
            let row = (schema.kind() == Type::Struct).then(|| Row::new(schema, self.with_defaults));
            Ok((row.transpose()?, new))
        })?;
        if let Some(row) = row.as_ref().filter(|_| !value.is_null()) {
            row.open(value)?;
        }
        *schema = new.clone();
        Ok(true)
    }
}
