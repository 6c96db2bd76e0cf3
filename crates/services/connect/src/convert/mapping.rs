//! Turns a value of a connector's schema into a value of a codec's schema.
//!
//! The fields are matched by name once. A value that needs no change is not copied.

use super::infer::whole_as;
use headwater_formats::limits::{SCHEMA_DEPTH_MAX, VALUE_DEPTH_MAX};
use headwater_formats::{FormatError, Logical, Schema, ShapeId, Type, Value};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

type Outcome<T> = Result<T, FormatError>;

/// The treatment of a field that the codec's schema lacks.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Spare {
    /// The codec's schema was derived from the connector's, so the field is there under another name.
    Renamed,
    /// A value in it is an error.
    Refused,
    Dropped,
}

/// The optional fields whose default replaces their null.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Filled {
    None,
    SnapshotMark,
    All,
}

pub(super) struct Mapping {
    root: Step,
    shapes: Vec<Shape>,
}

#[derive(Clone, Copy, PartialEq)]
enum Step {
    Same,
    Cast(Type, Option<Logical>),
    /// A position in `shapes`.
    Parts(usize),
}

enum Shape {
    Struct(Fields),
    /// The keys of a map, and its values or the items of an array.
    Entries(Step, Step),
}

struct Fields {
    /// One for each field of the codec.
    slots: Vec<Slot>,
    /// The number of the connector's fields.
    count: usize,
    is_in_place: bool,
    refused: Vec<(usize, String)>,
}

struct Slot {
    name: String,
    from: Option<usize>,
    step: Step,
    /// It takes the place of null.
    default: Option<Value>,
    /// Only a default could take the place of a null, and the settings forbid that.
    refuses_null: bool,
}

struct Planner {
    spare: Spare,
    filled: Filled,
    shapes: Vec<Shape>,
    known: BTreeMap<(ShapeId, ShapeId), Step>,
}

impl Planner {
    /// Types that do not match stay as they are, and the codec names the field at fault.
    fn step(&mut self, from: &Schema, to: &Schema, depth: usize) -> Outcome<Step> {
        if (from.kind(), from.logical()) != (to.kind(), to.logical()) {
            return Ok(Step::Cast(to.kind(), to.logical()));
        } else if !matches!(from.kind(), Type::Struct | Type::Array | Type::Map) {
            return Ok(Step::Same);
        } else if depth > SCHEMA_DEPTH_MAX {
            return Err(FormatError::schema("the schema nests too deeply"));
        }
        let (ids, index) = ((from.shape_id(), to.shape_id()), self.shapes.len());
        if let Some(step) = self.known.get(&ids) {
            return Ok(*step);
        }
        self.known.insert(ids, Step::Parts(index));
        self.shapes.push(Shape::Entries(Step::Same, Step::Same));
        let shape = if from.kind() == Type::Struct {
            Shape::Struct(self.fields(from, to, depth + 1)?)
        } else {
            let mut part = |pair: Option<(Cow<Schema>, Cow<Schema>)>| {
                pair.map_or(Ok(Step::Same), |(from, to)| self.step(&from, &to, depth + 1))
            };
            let keys = part(from.key_schema().zip(to.key_schema()))?;
            Shape::Entries(keys, part(from.value_schema().zip(to.value_schema()))?)
        };
        let is_same = match &shape {
            Shape::Entries(keys, values) => (*keys, *values) == (Step::Same, Step::Same),
            Shape::Struct(Fields { slots, is_in_place, .. }) => {
                let is_plain = |it: &Slot| it.default.is_none() && !it.refuses_null;
                *is_in_place && slots.iter().all(|it| it.step == Step::Same && is_plain(it))
            }
        };
        if let Some(place) = self.shapes.get_mut(index) {
            *place = shape;
        }
        let step = if is_same { Step::Same } else { Step::Parts(index) };
        self.known.insert(ids, step);
        Ok(step)
    }

    fn fields(&mut self, from: &Schema, to: &Schema, depth: usize) -> Outcome<Fields> {
        let mut spare = from.fields().filter(|field| to.field(field.name()).is_none());
        let mut slots = Vec::new();
        for target in to.fields() {
            let name = target.name().to_owned();
            let source = from.field(&name);
            let source = source.or_else(|| (self.spare == Spare::Renamed).then(|| spare.next())?);
            let Some(source) = source else {
                let default = target.schema().default_value().cloned();
                slots.push(Slot {
                    name,
                    from: None,
                    step: Step::Same,
                    default,
                    refuses_null: false,
                });
                continue;
            };
            let schema = source.schema();
            let step = self.step(&schema, &target.schema(), depth);
            let step = step.map_err(|error| error.in_field(&name))?;
            let fills = !schema.is_optional()
                || self.filled == Filled::All
                || (self.filled == Filled::SnapshotMark && schema.is_snapshot_mark());
            let default = schema.default_value().filter(|_| fills).cloned();
            let own = target.schema();
            let has_default = own.default_value().or(schema.default_value()).is_some();
            let refuses_null = !fills && !own.is_optional() && has_default;
            slots.push(Slot { name, from: Some(source.index()), step, default, refuses_null });
        }
        let (count, used) = (from.fields().len(), slots.iter().filter_map(|slot| slot.from));
        let is_in_place = slots.len() == count && used.clone().eq(0..count);
        let used: BTreeSet<_> = used.collect();
        let refused = from.fields().filter(|field| !used.contains(&field.index()));
        let refused = refused.filter(|_| self.spare != Spare::Dropped);
        let refused = refused.map(|field| (field.index(), field.name().to_owned())).collect();
        Ok(Fields { slots, count, is_in_place, refused })
    }
}

impl Mapping {
    pub(super) fn new(from: &Schema, to: &Schema, spare: Spare, filled: Filled) -> Outcome<Self> {
        let mut planner = Planner { spare, filled, shapes: Vec::new(), known: BTreeMap::new() };
        Ok(Self { root: planner.step(from, to, 0)?, shapes: planner.shapes })
    }

    pub(super) fn apply<'a>(&self, value: &'a Value) -> Outcome<Cow<'a, Value>> {
        Ok(self.change(self.root, value, 0)?.map_or(Cow::Borrowed(value), Cow::Owned))
    }

    /// Gives `None` if the value stays as it is.
    fn change(&self, step: Step, value: &Value, depth: usize) -> Outcome<Option<Value>> {
        let shape = match step {
            Step::Same => return Ok(None),
            Step::Cast(kind, logical) => return Ok(cast(value, kind, logical)),
            Step::Parts(_) if depth > VALUE_DEPTH_MAX => {
                return Err(FormatError::value("the value nests too deeply"));
            }
            Step::Parts(index) => self.shapes.get(index),
        };
        let change = |step: &Step, value: &Value| self.change(*step, value, depth + 1);
        Ok(match (shape, value) {
            (Some(Shape::Struct(fields)), Value::Struct(values)) => {
                self.fields(fields, values, depth + 1)?.map(Value::Struct)
            }
            (Some(Shape::Entries(_, step)), Value::Array(items)) => {
                changed(items, items.iter().map(|item| change(step, item)))?.map(Value::Array)
            }
            (Some(Shape::Entries(keys, values)), Value::Map(entries)) => {
                let changes = entries.iter().map(|(key, value)| {
                    Ok(match (change(keys, key)?, change(values, value)?) {
                        (None, None) => None,
                        (new_key, new_value) => Some((
                            new_key.unwrap_or_else(|| key.clone()),
                            new_value.unwrap_or_else(|| value.clone()),
                        )),
                    })
                });
                changed(entries, changes)?.map(Value::Map)
            }
            _ => None,
        })
    }

    fn fields(&self, plan: &Fields, values: &[Value], depth: usize) -> Outcome<Option<Vec<Value>>> {
        let (expected, found) = (plan.count, values.len());
        if expected != found {
            return Err(FormatError::value(format!("expected {expected} fields, found {found}")));
        }
        let is_set = |index: usize| values.get(index).is_some_and(|value| !value.is_null());
        if let Some((_, name)) = plan.refused.iter().find(|(index, _)| is_set(*index)) {
            let reason = "the registry's schema lacks this field, so its value would be lost";
            return Err(FormatError::value(reason).in_field(name));
        }
        let change = |slot: &Slot, value: &Value| {
            let outcome = match &slot.default {
                Some(default) if value.is_null() => (self.change(slot.step, default, depth))
                    .map(|changed| changed.or_else(|| Some(default.clone()))),
                None if slot.refuses_null && value.is_null() => Err(FormatError::value(
                    "the registry's schema allows no null here: make the field nullable, or set \
                     ignore.default.for.nullables=false, which replaces each null by its default",
                )),
                _ => self.change(slot.step, value, depth),
            };
            outcome.map_err(|error| error.in_field(&slot.name))
        };
        if plan.is_in_place {
            let changes = plan.slots.iter().zip(values).map(|(slot, value)| change(slot, value));
            return changed(values, changes);
        }
        let moved = plan.slots.iter().map(|slot| {
            let value = slot.from.and_then(|index| values.get(index)).unwrap_or(&Value::Null);
            Ok(change(slot, value)?.unwrap_or_else(|| value.clone()))
        });
        moved.collect::<Outcome<_>>().map(Some)
    }
}

/// A copy of `items` with the changes, if there is any change.
fn changed<T: Clone>(
    items: &[T],
    changes: impl Iterator<Item = Outcome<Option<T>>>,
) -> Outcome<Option<Vec<T>>> {
    let mut copy: Option<Vec<T>> = None;
    for (index, change) in changes.enumerate() {
        if let Some(new) = change?
            && let Some(place) = copy.get_or_insert_with(|| items.to_vec()).get_mut(index)
        {
            *place = new;
        }
    }
    Ok(copy)
}

/// The same number in another type, if that type holds it exactly.
fn cast(value: &Value, kind: Type, logical: Option<Logical>) -> Option<Value> {
    match (value, logical) {
        (Value::Float32(narrow), None) if kind == Type::Float64 => Some(f64::from(*narrow).into()),
        (Value::Date(count) | Value::Time(count), None) => whole_as(kind, (*count).into()),
        (Value::Timestamp(count), None) => whole_as(kind, *count),
        (_, None) => whole_as(kind, value.as_i64()?),
        (Value::Int32(days), Some(Logical::Date)) => Some(Value::Date(*days)),
        (Value::Int32(ms), Some(Logical::Time)) => Some(Value::Time(*ms)),
        (Value::Int64(ms), Some(Logical::Timestamp)) => Some(Value::Timestamp(*ms)),
        _ => None,
    }
}
