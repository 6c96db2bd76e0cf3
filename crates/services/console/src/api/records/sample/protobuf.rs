//! The body of a sample record for the first message of a Protobuf schema.

use super::Walk;
use headwater_schemas::protobuf::ProtobufSchema;
use prost_reflect::prost::Message;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value};

type Path = Walk<MessageDescriptor>;

pub(super) fn body(schema: &ProtobufSchema) -> Option<Vec<u8>> {
    let first = schema.descriptor().ok()?.messages().next()?;
    Some(message(&first, &mut Walk::new())?.encode_to_vec())
}

fn message(kind: &MessageDescriptor, walk: &mut Path) -> Option<DynamicMessage> {
    // An `Any` must name another message.
    if kind.full_name() == "google.protobuf.Any" {
        return None;
    }
    walk.within(kind.clone(), |walk| {
        // The JSON repeats the names in each message, also those of fields without a value.
        walk.spend(kind.fields().map(|field| field.name().len() + field.json_name().len()).sum());
        let (mut sample, mut chosen) = (DynamicMessage::new(kind.clone()), Vec::new());
        for field in kind.fields() {
            let oneof = field.containing_oneof();
            // Google's `Value` has no JSON without its first field.
            let is_wanted = field.is_required()
                || walk.has_room()
                || kind.full_name() == "google.protobuf.Value";
            if !is_wanted || oneof.as_ref().is_some_and(|it| chosen.contains(it)) {
                continue;
            }
            match of_field(&field, walk) {
                Some(value) => {
                    sample.try_set_field(&field, value).ok()?;
                    chosen.extend(oneof);
                }
                None if field.is_required() => return None,
                None => {}
            }
        }
        Some(sample)
    })
}

fn of_field(field: &FieldDescriptor, walk: &mut Path) -> Option<Value> {
    match field.kind() {
        Kind::Message(entry) if field.is_map() => {
            let key = single(&entry.map_entry_key_field().kind(), walk)?.into_map_key()?;
            let value = single(&entry.map_entry_value_field().kind(), walk)?;
            Some(Value::Map([(key, value)].into()))
        }
        kind if field.is_list() => Some(Value::List(vec![single(&kind, walk)?])),
        kind => single(&kind, walk),
    }
}

fn single(kind: &Kind, walk: &mut Path) -> Option<Value> {
    walk.step()?;
    match kind {
        Kind::Message(kind) => message(kind, walk).map(Value::Message),
        Kind::String => Some(Value::String("string".to_owned())),
        _ => Some(Value::default_value(kind)),
    }
}
