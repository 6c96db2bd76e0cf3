//! A SQL condition over records, with or without a schema. The SQL server's own code evaluates it.

mod json;
mod object;
mod plan;
mod usage;

use super::decode::{Content, Decoded, Decoder, Piece, RecordFormat};
use super::filter::Verdict;
use super::record::Record;
use crate::failure::Outcome;
use headwater_formats::Value;
use headwater_sql_syntax::{SqlError, SqlType};
use plan::{Plan, Root, Shape, Slot};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The combinations of types whose plans a condition keeps.
const PLANS_MAX: usize = 64;

/// The types of the slots in one record.
type Seen = Vec<Option<SqlType>>;

pub(super) struct Condition {
    shape: Shape,
    plans: VecDeque<(Seen, Result<Plan, String>)>,
    /// Whether any record had a value for each slot.
    was_present: Vec<bool>,
}

/// A key, a value, or the headers.
enum Part<'a> {
    /// A JSON object without a schema, and its members.
    Object(&'a str, Vec<object::Member<'a>>),
    /// Two JSON objects of texts: all headers, and those whose texts are hex.
    Headers(String, String),
    Other(Decoded<'a>),
}

/// The content of a slot in one record.
enum Found<'a> {
    Nothing,
    Number(Value),
    Text(std::borrow::Cow<'a, str>),
    Json(&'a str),
}

impl Condition {
    pub fn new(text: &str) -> Result<Condition, SqlError> {
        let shape = Shape::parse(text)?;
        Ok(Condition { was_present: vec![false; shape.slots.len()], shape, plans: VecDeque::new() })
    }

    /// The fields that no record had. Such a name is often misspelt, or is a text without its quotes.
    pub fn absent(&self) -> Vec<String> {
        let slots = self.shape.slots.iter().zip(&self.was_present);
        let absent = slots.filter(|(slot, was_present)| !**was_present && !slot.path.is_empty());
        absent.map(|(slot, _)| slot.name.clone()).collect::<BTreeSet<_>>().into_iter().collect()
    }

    pub async fn judge(&mut self, record: &Record, decoder: &mut Decoder) -> Outcome<Verdict> {
        let uses = |root| self.shape.slots.iter().any(|slot| slot.root == root);
        let (mut key, mut value, mut headers) = (None, None, None);
        if let Some(piece) = decoder.formats.key(record).filter(|_| uses(Root::Key)) {
            key = Some(open(piece, decoder).await?);
        }
        if let Some(piece) = decoder.formats.value(record).filter(|_| uses(Root::Value)) {
            value = Some(open(piece, decoder).await?);
        }
        if uses(Root::Headers) {
            headers = Some(open_headers(record, decoder).await?);
        }
        let (found, seen): (Vec<_>, Seen) = {
            let one = |slot: &Slot| match slot.root {
                Root::Key => find(key.as_ref(), slot),
                Root::Value => find(value.as_ref(), slot),
                Root::Headers => find(headers.as_ref(), slot),
                Root::Partition => Ok((Found::Number(record.partition().into()), None)),
                Root::Offset => Ok((Found::Number(record.offset().into()), None)),
                Root::Timestamp => Ok((Found::Number(record.timestamp().into()), None)),
            };
            match self.shape.slots.iter().map(one).collect() {
                Ok(all) => all,
                Err(reason) => return Ok(Err(reason)),
            }
        };
        Ok(self.test(found, seen))
    }

    fn test(&mut self, found: Vec<Found<'_>>, seen: Seen) -> Verdict {
        self.was_present.iter_mut().zip(&seen).for_each(|(was, ty)| *was |= ty.is_some());
        let known = self.plans.iter().position(|(types, _)| *types == seen);
        if known.is_none() {
            self.plans.truncate(PLANS_MAX - 1);
            let plan = self.shape.plan(&seen).map_err(|error| error.message);
            self.plans.push_front((seen, plan));
        }
        let (_, plan) = self.plans.get(known.unwrap_or(0)).ok_or("The condition has no plan")?;
        let Plan { types, bound } = plan.as_ref()?;
        let row = found.into_iter().zip(types).zip(&self.shape.slots).map(|((found, ty), slot)| {
            let value = match found {
                Found::Nothing => Ok(Value::Null),
                Found::Number(number) => Ok(number),
                Found::Text(text) => json::read_text(&text, ty),
                Found::Json(text) => json::read(text, ty),
            };
            value.map_err(|_| {
                format!(
                    "{} is not {}",
                    slot.name,
                    if ty.is_number() {
                        "a number".to_owned()
                    } else {
                        format!("of type {}", ty.base_name())
                    }
                )
            })
        });
        bound.test(&row.collect::<Result<Vec<_>, _>>()?).map_err(|error| error.to_string())
    }
}

async fn open<'a>(piece: Piece<'a>, decoder: &mut Decoder) -> Outcome<Part<'a>> {
    if matches!(piece.format, RecordFormat::Detect | RecordFormat::Json)
        && !piece.needs_decoding()
        && let Ok(json) = str::from_utf8(piece.bytes)
        && let Some(members) = object::split(json)
    {
        return Ok(Part::Object(json, members));
    }
    decoder.decode(piece).await.or_fail().map(Part::Other)
}

fn find<'a>(
    part: Option<&'a Part<'_>>,
    slot: &Slot,
) -> Result<(Found<'a>, Option<SqlType>), String> {
    let decoded = match part {
        None => return Ok((Found::Nothing, None)),
        Some(Part::Object(whole, members)) => {
            let text =
                json::find_in_object(whole, members, &slot.path).map_err(|it| it.to_string())?;
            return Ok(
                text.map_or((Found::Nothing, None), |it| (Found::Json(it), json::type_of(it, 0)))
            );
        }
        Some(Part::Headers(all, binary)) => {
            let find = |whole| json::find(whole, &slot.path).map_err(|it| it.to_string());
            let Some(text) = find(all)? else { return Ok((Found::Nothing, None)) };
            let is_binary = !slot.path.is_empty() && find(binary)? == Some(text);
            let ty = if is_binary { Some(SqlType::Bytes) } else { json::type_of(text, 0) };
            return Ok((Found::Json(text), ty));
        }
        Some(Part::Other(decoded)) => decoded,
    };
    if let Some(fault) = &decoded.fault {
        return Err(fault.reason().to_owned());
    }
    let (text, ty) = match &decoded.content {
        Content::Json(whole) => {
            let Some(text) = json::find(whole, &slot.path).map_err(|it| it.to_string())? else {
                return Ok((Found::Nothing, None));
            };
            let schema = decoded.schema().filter(|_| text.starts_with('"'));
            let declared = schema.and_then(|schema| json::declared(schema, &slot.path, text));
            return Ok((Found::Json(text), declared.or_else(|| json::type_of(text, 0))));
        }
        _ if !slot.path.is_empty() => {
            return Err(format!("The record has no JSON in which to find {}", slot.name));
        }
        Content::Text(text) => ((*text).into(), SqlType::String),
        Content::Bytes(bytes) => (hex::encode(bytes).into(), SqlType::Bytes),
    };
    Ok((Found::Text(text), Some(ty)))
}

/// The last header of a name counts.
async fn open_headers(record: &Record, decoder: &mut Decoder) -> Outcome<Part<'static>> {
    let (mut texts, mut binary) = (BTreeMap::new(), BTreeMap::new());
    for (name, piece) in decoder.formats.headers(record) {
        let name = String::from_utf8_lossy(name);
        binary.remove(&name);
        let text = match piece {
            None => serde_json::Value::Null,
            Some(piece) => match decoder.decode(piece).await.or_fail()?.content {
                Content::Json(text) => text.into(),
                Content::Text(text) => text.into(),
                Content::Bytes(bytes) => binary
                    .entry(name.clone())
                    .or_insert(serde_json::Value::from(hex::encode(bytes)))
                    .clone(),
            },
        };
        texts.insert(name, text);
    }
    let [all, binary] = [texts, binary].map(|it| serde_json::Value::from_iter(it).to_string());
    Ok(Part::Headers(all, binary))
}
