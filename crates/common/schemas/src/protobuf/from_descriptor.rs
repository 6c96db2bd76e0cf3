//! Turns a `FileDescriptorProto` into the tree that Confluent's registry makes of it.
//!
//! Type names stay fully qualified. The entry message of a map stays a declared message, so the
//! message indexes that a client counted in its descriptor are right for the text too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use prost::Message as _;
use prost_reflect::{
    DescriptorPool, DynamicMessage, FileDescriptor, Kind as FieldKind, MapKey, MessageDescriptor,
    Value,
};

use super::scanner::unescape;
use super::tree::{
    Constant, Enum, Extend, Field, File, ImportKind, Kind, Literal, Message, Method, Oneof,
    SCALARS, Service, Setting, Span, implied_json_name,
};
use super::{link, parse};
use crate::InvalidSchema;

const FILE_PROTO: &str = "google.protobuf.FileDescriptorProto";

/// `FileDescriptorProto` in a pool that knows Confluent's options.
static WITH_META: LazyLock<Option<MessageDescriptor>> = LazyLock::new(|| {
    let file = link::link(&parse::parse("import 'confluent/meta.proto';").ok()?, &[]).ok()?;
    file.parent_pool().get_message_by_name(FILE_PROTO)
});

/// Of the custom options only Confluent's own survive, as in Confluent's registry.
pub(super) fn from_bytes(bytes: &[u8]) -> Option<File> {
    Some(file(&DynamicMessage::decode(WITH_META.clone()?, bytes).ok()?))
}

/// Keeps every custom option that the descriptor's pool declares.
pub(super) fn from_linked(descriptor: &FileDescriptor) -> Result<File, InvalidSchema> {
    Ok(file(&reflect(descriptor, &BTreeSet::new())?))
}

/// The encoded `FileDescriptorProto`. It keeps the JSON names in `written`.
pub(super) fn encode(descriptor: &FileDescriptor, written: &BTreeSet<Vec<u8>>) -> Option<Vec<u8>> {
    Some(reflect(descriptor, written).ok()?.encode_to_vec())
}

fn reflect(
    descriptor: &FileDescriptor,
    written: &BTreeSet<Vec<u8>>,
) -> Result<DynamicMessage, InvalidSchema> {
    let own = descriptor.parent_pool().get_message_by_name(FILE_PROTO);
    let mut proto = own
        .or_else(|| DescriptorPool::global().get_message_by_name(FILE_PROTO))
        .and_then(|kind| DynamicMessage::decode(kind, &descriptor.encode_to_vec()[..]).ok())
        .ok_or_else(|| InvalidSchema::new("the descriptor is nested too deeply"))?;
    drop_implied_json_names(&mut proto, written);
    Ok(proto)
}

/// Linking gives each field a JSON name. The text shows only those that an author chose.
fn drop_implied_json_names(proto: &mut DynamicMessage, written: &BTreeSet<Vec<u8>>) {
    if let Some(json_name) = text(proto, "json_name") {
        let implied = implied_json_name(&name(proto));
        if json_name == implied && !written.contains(implied.as_bytes()) {
            proto.clear_field_by_name("json_name");
        }
    }
    for list in ["message_type", "nested_type", "field", "extension"] {
        if proto.has_field_by_name(list)
            && let Some(Value::List(items)) = proto.get_field_by_name_mut(list)
        {
            let children = items.iter_mut().filter_map(Value::as_message_mut);
            children.for_each(|child| drop_implied_json_names(child, written));
        }
    }
}

fn get<'a>(proto: &'a DynamicMessage, field: &str) -> Option<&'a Value> {
    proto.fields().find(|(it, _)| it.name() == field).map(|(_, value)| value)
}

fn text<'a>(proto: &'a DynamicMessage, field: &str) -> Option<&'a str> {
    get(proto, field)?.as_str()
}

fn name(proto: &DynamicMessage) -> String {
    text(proto, "name").unwrap_or_default().to_owned()
}

fn number(proto: &DynamicMessage, field: &str) -> Option<i32> {
    get(proto, field).and_then(|value| value.as_i32().or(value.as_enum_number()))
}

fn flag(proto: &DynamicMessage, field: &str) -> bool {
    get(proto, field).and_then(Value::as_bool).unwrap_or_default()
}

fn values<'a>(proto: &'a DynamicMessage, field: &str) -> &'a [Value] {
    get(proto, field).and_then(Value::as_list).unwrap_or_default()
}

fn each<'a, T>(
    proto: &'a DynamicMessage,
    field: &str,
    convert: impl FnMut(&'a DynamicMessage) -> T,
) -> Vec<T> {
    values(proto, field).iter().filter_map(Value::as_message).map(convert).collect()
}

fn file(proto: &DynamicMessage) -> File {
    let syntax = ["proto2", "proto3", "editions"];
    let syntax = syntax.into_iter().find(|it| Some(*it) == text(proto, "syntax"));
    let proto3 = syntax == Some("proto3");
    let mut kinds = BTreeMap::new();
    for (list, kind) in
        [("weak_dependency", ImportKind::Weak), ("public_dependency", ImportKind::Public)]
    {
        kinds.extend(values(proto, list).iter().filter_map(Value::as_i32).map(|it| (it, kind)));
    }
    let names = values(proto, "dependency").iter().filter_map(Value::as_str);
    let imports = (0..).zip(names).map(|(index, name)| {
        (kinds.get(&index).copied().unwrap_or(ImportKind::Plain), name.to_owned())
    });
    File {
        syntax,
        package: text(proto, "package").unwrap_or_default().to_owned(),
        imports: imports.collect(),
        top: declarations(proto, "message_type", proto3),
        services: each(proto, "service", service),
    }
}

/// The parts that a file and a message have in common.
fn declarations(proto: &DynamicMessage, messages: &str, proto3: bool) -> Message {
    let (mut extends, mut positions) = (Vec::<Extend>::new(), BTreeMap::new());
    for extension in each(proto, "extension", |it| it) {
        let target = text(extension, "extendee").unwrap_or_default();
        let field = field(extension, proto3);
        let position = *positions.entry(target).or_insert(extends.len());
        match extends.get_mut(position) {
            Some(extend) => extend.fields.push(field),
            None => extends.push(Extend { target: target.to_owned(), fields: vec![field] }),
        }
    }
    Message {
        options: options(proto),
        messages: each(proto, messages, |it| message(it, proto3)),
        enums: each(proto, "enum_type", enumeration),
        extends,
        ..Message::default()
    }
}

fn message(proto: &DynamicMessage, proto3: bool) -> Message {
    let mut message = declarations(proto, "nested_type", proto3);
    message.name = name(proto);
    message.reserved = reserved(proto, 1);
    message.extensions = each(proto, "extension_range", |it| (vec![span(it, 1)], options(it)));
    message.oneofs = each(proto, "oneof_decl", |it| Oneof {
        name: name(it),
        options: options(it),
        fields: vec![],
    });
    for it in each(proto, "field", |it| it) {
        let index = number(it, "oneof_index").filter(|_| !flag(it, "proto3_optional"));
        match index.and_then(|index| message.oneofs.get_mut(usize::try_from(index).ok()?)) {
            Some(oneof) => oneof.fields.push(Field { label: None, ..field(it, proto3) }),
            None => message.fields.push(field(it, proto3)),
        }
    }
    message.oneofs.retain(|oneof| !oneof.fields.is_empty());
    message
}

fn field(proto: &DynamicMessage, proto3: bool) -> Field {
    let label = match number(proto, "label") {
        Some(3) => Some("repeated"),
        _ if proto3 && !flag(proto, "proto3_optional") => None,
        Some(2) => Some("required"),
        _ => Some("optional"),
    };
    let scalar = || (1..).zip(SCALARS).find(|(it, _)| Some(*it) == number(proto, "type"));
    let kind = text(proto, "type_name").or_else(|| Some(scalar()?.1)).unwrap_or_default();
    let mut options = options(proto);
    if let Some(default) = text(proto, "default_value").filter(|_| !proto3) {
        let mut bytes = Vec::new();
        let value = match kind {
            "bytes" if unescape(default.as_bytes(), None, &mut bytes).is_some() => {
                Literal::Text(bytes)
            }
            "string" | "bytes" => Literal::Text(default.into()),
            _ => Literal::Word(default.to_owned()),
        };
        options.push(Setting::standard("default", value));
    }
    if let Some(json_name) = text(proto, "json_name") {
        options.push(Setting::standard("json_name", Literal::Text(json_name.into())));
    }
    let number = number(proto, "number").unwrap_or_default();
    Field { label, kind: Kind::Named(kind.to_owned()), name: name(proto), number, options }
}

/// `excess` is 1 where the descriptor's end lies behind the range, as in a message.
fn span(range: &DynamicMessage, excess: i32) -> Span {
    let [start, end] = ["start", "end"].map(|it| number(range, it).unwrap_or_default());
    let end = end.saturating_sub(excess);
    if start == end { Span::Number(start) } else { Span::Range(start, end) }
}

fn reserved(proto: &DynamicMessage, excess: i32) -> Vec<Vec<Span>> {
    let mut reserved = each(proto, "reserved_range", |range| vec![span(range, excess)]);
    let names = values(proto, "reserved_name").iter().filter_map(Value::as_str);
    reserved.extend(names.map(|name| vec![Span::Name(name.into())]));
    reserved
}

fn enumeration(proto: &DynamicMessage) -> Enum {
    let constants = each(proto, "value", |it| Constant {
        name: name(it),
        number: number(it, "number").unwrap_or_default(),
        options: options(it),
    });
    Enum { name: name(proto), reserved: reserved(proto, 0), options: options(proto), constants }
}

fn service(proto: &DynamicMessage) -> Service {
    let methods = each(proto, "method", |it| Method {
        name: name(it),
        ends: [("client_streaming", "input_type"), ("server_streaming", "output_type")].map(
            |(stream, kind)| (flag(it, stream), text(it, kind).unwrap_or_default().to_owned()),
        ),
        options: options(it),
    });
    Service { name: name(proto), options: options(proto), methods }
}

/// The standard options in the order of `descriptor.proto`, then Confluent's, then the others.
fn options(proto: &DynamicMessage) -> Vec<Setting> {
    let Some(options) = get(proto, "options").and_then(Value::as_message) else { return vec![] };
    let mut standard: Vec<_> = options.fields().filter(|(it, _)| !it.is_list()).collect();
    standard.sort_by_key(|(field, _)| field.path().last().copied());
    let mut settings: Vec<_> = standard
        .into_iter()
        .map(|(field, value)| Setting::standard(field.name(), literal(value, &field.kind())))
        .collect();
    let mut custom: Vec<_> = options.extensions().collect();
    custom.sort_by_key(|(extension, _)| extension.package_name() != "confluent");
    for (extension, value) in custom {
        let items = literal(value, &extension.kind()).into_items().into_iter();
        let items = items.map(|value| Setting::standard(extension.full_name(), value));
        settings.extend(items.map(|setting| Setting { custom: true, ..setting }));
    }
    settings
}

fn literal(value: &Value, kind: &FieldKind) -> Literal {
    let word = |it: &dyn ToString| Literal::Word(it.to_string());
    match value {
        Value::Bool(it) => word(it),
        Value::I32(it) => word(it),
        Value::I64(it) => word(it),
        Value::U32(it) => word(it),
        Value::U64(it) => word(it),
        Value::F32(it) => Literal::Word(format!("{it:?}").to_lowercase()),
        Value::F64(it) => Literal::Word(format!("{it:?}").to_lowercase()),
        Value::String(it) => Literal::Text(it.clone().into()),
        Value::Bytes(it) => Literal::Text(it.to_vec()),
        Value::EnumNumber(number) => {
            let constant = kind.as_enum().and_then(|it| it.get_value(*number));
            constant.map_or_else(|| word(number), |constant| word(&constant.name()))
        }
        Value::List(items) => Literal::List(items.iter().map(|it| literal(it, kind)).collect()),
        Value::Message(message) => {
            let fields = message
                .fields()
                .map(|(it, value)| (it.name().to_owned(), literal(value, &it.kind())));
            let extensions = message
                .extensions()
                .map(|(it, value)| (format!("[{}]", it.full_name()), literal(value, &it.kind())));
            Literal::Map(fields.chain(extensions).collect())
        }
        Value::Map(map) => {
            let value_kind = kind.as_message().map(|entry| entry.map_entry_value_field().kind());
            let sorted: BTreeMap<_, _> = map.iter().collect();
            let entry = |(key, value)| map_entry(key, value, value_kind.as_ref().unwrap_or(kind));
            Literal::List(sorted.into_iter().map(entry).collect())
        }
    }
}

fn map_entry(key: &MapKey, value: &Value, kind: &FieldKind) -> Literal {
    let mut pair = vec![
        ("key".to_owned(), literal(&key.clone().into(), kind)),
        ("value".to_owned(), literal(value, kind)),
    ];
    // Confluent's texts have this order for the two parameters of a decimal.
    if matches!(key.as_str(), Some("precision" | "scale")) {
        pair.reverse();
    }
    Literal::Map(pair)
}
