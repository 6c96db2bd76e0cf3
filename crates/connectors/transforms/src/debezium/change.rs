//! The settings that `ExtractNewRecordState` and `ExtractNewDocumentState` share.

use crate::data::at;
use crate::error::Result;
use crate::plugin::maybe_empty;
use headwater_connector::formats::{Schema, SchemaBuilder, Type, Value};
use headwater_connector::{ByteString, Data, Finding, Header, Kind, Setting, Settings, Syntax};

pub(super) const MODE: Setting =
    Setting::text("delete.tombstone.handling.mode", "The result of a delete and its tombstone.")
        .one_of(&["drop", "tombstone", "rewrite", "rewrite-with-tombstone", "delete-to-tombstone"])
        .or("tombstone");
pub(super) const OLD_MODE: Setting =
    Setting::text("delete.handling.mode", "The earlier setting for deletes.")
        .one_of(&["drop", "rewrite", "none"]);
pub(super) const OLD_DROP: Setting =
    Setting::new("drop.tombstones", Kind::Boolean, "The earlier setting for tombstones.");
pub(super) const FIELDS: Setting =
    Setting::new("add.fields", Kind::List, "Fields of the event to add, as in op,source.lsn:lsn.")
        .of(Syntax::Name);
pub(super) const FIELDS_PREFIX: Setting =
    Setting::text("add.fields.prefix", "The start of an added field's name.").or("__");
pub(super) const HEADERS: Setting =
    Setting::new("add.headers", Kind::List, "Fields of the event to add as headers.")
        .of(Syntax::Name);
pub(super) const HEADERS_PREFIX: Setting =
    Setting::text("add.headers.prefix", "The start of an added header's name.").or("__");

/// The field that tells a rewritten delete from other changes.
pub(super) const DELETED: &str = "__deleted";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OnDelete {
    Drop,
    /// The value is null, and has the row's schema.
    Null,
    /// The value is null, and has no schema.
    Tombstone,
    Rewrite,
}

pub(super) struct Rules {
    pub on_delete: OnDelete,
    keeps_tombstones: bool,
    fields: Vec<Reference>,
    headers: Vec<Reference>,
    /// The headers of a tombstone. They tell only that it is a delete.
    tombstone_headers: Vec<Header>,
}

/// An item of `add.fields` or `add.headers`.
struct Reference {
    parent: Option<String>,
    field: String,
    name: ByteString,
}

/// A [`Reference`] in one schema.
pub(super) struct Extra {
    pub name: ByteString,
    pub schema: Schema,
    parent: Option<usize>,
    index: usize,
}

impl Rules {
    pub fn new(settings: &Settings) -> Result<Self, Finding> {
        let (on_delete, keeps_tombstones) = deletes(settings)?;
        let fields = references(settings, FIELDS, FIELDS_PREFIX)?;
        let headers = references(settings, HEADERS, HEADERS_PREFIX)?;
        let text = SchemaBuilder::new(Type::String).build();
        let delete = Data::new(text.map_err(|error| Finding::new(HEADERS.name, error))?, "d");
        let operations = headers.iter().filter(|it| it.field == "op");
        let tombstone_headers =
            operations.map(|it| Header::new(it.name.clone(), delete.clone())).collect();
        Ok(Self { on_delete, keeps_tombstones, fields, headers, tombstone_headers })
    }

    /// Gives a tombstone its headers, and says whether it goes on.
    pub fn tombstone(&self, headers: &mut Vec<Header>) -> bool {
        headers.extend_from_slice(&self.tombstone_headers);
        self.keeps_tombstones
    }

    /// The added fields and the added headers that `event` has.
    pub fn extras(&self, event: &Schema) -> Result<(Vec<Extra>, Vec<Extra>)> {
        let find = |all: &[Reference]| -> Result<Vec<Extra>> {
            all.iter().filter_map(|it| it.find(event).transpose()).collect()
        };
        Ok((find(&self.fields)?, find(&self.headers)?))
    }
}

/// The fate of a delete, and whether tombstones go on.
fn deletes(settings: &Settings) -> Result<(OnDelete, bool), Finding> {
    let old_delete = settings.get(OLD_MODE).map(|mode| match mode {
        "rewrite" => OnDelete::Rewrite,
        "none" => OnDelete::Null,
        _ => OnDelete::Drop,
    });
    let old_keeps = settings.get(OLD_DROP).map(|drops| drops == "false");
    let has_new = settings.given().get(MODE.name).is_some_and(|mode| !mode.trim().is_empty());
    if !has_new && (old_delete.is_some() || old_keeps.is_some()) {
        return Ok((old_delete.unwrap_or(OnDelete::Drop), old_keeps.unwrap_or(false)));
    }
    let (on_delete, keeps) = match settings.text(MODE) {
        "drop" => (OnDelete::Drop, false),
        "rewrite" => (OnDelete::Rewrite, false),
        "rewrite-with-tombstone" => (OnDelete::Rewrite, true),
        "delete-to-tombstone" => (OnDelete::Tombstone, false),
        _ => (OnDelete::Null, false),
    };
    // These modes turn the delete itself into the tombstone, so either old value fits them.
    let gives_null = matches!(on_delete, OnDelete::Null | OnDelete::Tombstone);
    let refuse = |old: Setting| {
        Err(Finding::new(old.name, format_args!("it contradicts `{}`; remove it", MODE.name)))
    };
    if old_delete.is_some_and(|old| old != on_delete && !(gives_null && old == OnDelete::Null)) {
        return refuse(OLD_MODE);
    }
    if old_keeps.is_some_and(|old| old != keeps && !gives_null) {
        return refuse(OLD_DROP);
    }
    Ok((on_delete, keeps))
}

fn references(
    settings: &Settings,
    list: Setting,
    prefix: Setting,
) -> Result<Vec<Reference>, Finding> {
    let prefix = maybe_empty(settings, prefix).unwrap_or_default();
    let parse = |item: &str| {
        let (path, name) = item.split_once(':').map_or((item, None), |it| (it.0, Some(it.1)));
        if path.matches('.').count() > 1 || name.is_some_and(|it| it.is_empty() || it.contains(':'))
        {
            return Err(Finding::new(
                list.name,
                format_args!("'{item}' is not [struct.]field[:name]"),
            ));
        }
        let (parent, field) = match (path.split_once('.'), path) {
            (Some((parent, field)), _) => (Some(parent), field),
            (_, "id" | "data_collection_order" | "total_order") => (Some("transaction"), path),
            (_, "op" | "ts_ms" | "ts_us" | "ts_ns") => (None, path),
            _ => (Some("source"), path),
        };
        let name = format!("{prefix}{}", name.unwrap_or(&path.replace('.', "_"))).into();
        Ok(Reference { parent: parent.map(str::to_owned), field: field.to_owned(), name })
    };
    settings.list(list).into_iter().map(parse).collect()
}

impl Reference {
    /// Looks in the parent, and then at the top, where an earlier transform may have put the field.
    fn find(&self, event: &Schema) -> Result<Option<Extra>> {
        let parent = self.parent.as_ref().and_then(|name| event.field(name));
        let inner = parent.map(|parent| (Some(parent.index()), parent.schema().into_owned()));
        for (parent, holder) in inner.into_iter().chain([(None, event.clone())]) {
            if let Some(field) = holder.field(&self.field) {
                let schema = field.schema().to_builder().optional().default_value(Value::Null);
                let (name, index) = (self.name.clone(), field.index());
                return Ok(Some(Extra { name, schema: schema.build()?, parent, index }));
            }
        }
        Ok(None)
    }
}

impl Extra {
    pub fn value(&self, event: &[Value]) -> Value {
        match self.parent.map(|parent| at(event, parent)) {
            None => at(event, self.index).clone(),
            Some(Value::Struct(values)) => at(values, self.index).clone(),
            Some(_) => Value::Null,
        }
    }

    pub fn header(&self, event: &[Value]) -> Header {
        Header::new(self.name.clone(), Data::new(self.schema.clone(), self.value(event)))
    }
}
