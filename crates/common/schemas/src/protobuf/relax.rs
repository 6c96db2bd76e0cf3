//! Rewrites the descriptors of a schema that Confluent's registry and clients accept, but `protoc` rejects.
//!
//! prost-reflect has `protoc`'s rules. A name that would clash gets a suffix, which [`declared_name`] removes again.
//! Numbers and types stay, so the bytes of records do not change.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::EnumDescriptor;
use prost_types::field_descriptor_proto::Label;
use prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumOptions, EnumValueDescriptorProto,
    FieldDescriptorProto, FileDescriptorProto,
};

use super::tree::implied_json_name;

/// Starts a suffix. No name in a schema has this character.
const MARK: char = '#';

/// The enums by the name in a field's type, each with its default if that is not 0.
type Enums = BTreeMap<String, Option<String>>;

/// The name of a field or a constant as the schema spells it. It is empty for a constant that the schema lacks.
pub fn declared_name(name: &str) -> &str {
    name.split_once(MARK).map_or(name, |(declared, _)| declared)
}

/// The number of the constant that the schema calls `name`.
pub fn constant_number(kind: &EnumDescriptor, name: &str) -> Option<i32> {
    let found = kind.get_value_by_name(name);
    let found = found.or_else(|| kind.get_value_by_name(&suffixed(name, kind.name())))?;
    (!name.is_empty() && declared_name(found.name()) == name).then(|| found.number())
}

fn suffixed(name: &str, suffix: &str) -> String {
    format!("{name}{MARK}{suffix}")
}

pub(super) fn relax(files: &mut [FileDescriptorProto]) {
    let mut enums = Enums::new();
    for file in files.iter_mut().filter(|file| file.package() != "google.protobuf") {
        let scope = match file.package() {
            "" => String::new(),
            package => format!(".{package}"),
        };
        let proto3 = file.syntax() == "proto3";
        relax_enums(&scope, proto3, &mut file.enum_type, &mut file.message_type, &mut enums);
    }
    for file in files.iter_mut().filter(|file| file.package() != "google.protobuf") {
        file.extension.iter_mut().for_each(|field| set_default(field, &enums));
        file.message_type.iter_mut().for_each(|message| relax_message(message, &enums));
    }
}

/// In Java a constant belongs to its enum and not to the scope around it, and the first one may have any number.
fn relax_enums(
    scope: &str,
    proto3: bool,
    declared: &mut [EnumDescriptorProto],
    messages: &mut [DescriptorProto],
    enums: &mut Enums,
) {
    for kind in declared {
        let name = kind.name().to_owned();
        let first = kind.value.first().filter(|first| first.number() != 0);
        let default = first.filter(|_| proto3).map(|first| first.name().to_owned());
        if default.is_some() || kind.value.is_empty() {
            let zero = match kind.value.iter().position(|constant| constant.number() == 0) {
                Some(position) => kind.value.remove(position),
                None => EnumValueDescriptorProto { number: Some(0), ..Default::default() },
            };
            kind.value.insert(0, zero);
        }
        for constant in &mut kind.value {
            constant.name = Some(suffixed(constant.name(), &name));
        }
        kind.options = Some(EnumOptions { allow_alias: Some(true), ..Default::default() });
        kind.reserved_range.clear();
        enums.insert(format!("{scope}.{name}"), default);
    }
    for message in messages {
        let scope = format!("{scope}.{}", message.name());
        relax_enums(&scope, proto3, &mut message.enum_type, &mut message.nested_type, enums);
    }
}

fn relax_message(message: &mut DescriptorProto, enums: &Enums) {
    message.reserved_range.clear();
    for field in message.field.iter_mut().chain(&mut message.extension) {
        set_default(field, enums);
    }

    // Fields that share a name in JSON keep their own names there. Java would print one member twice.
    let json_name = |field: &FieldDescriptorProto| {
        field.json_name.clone().unwrap_or_else(|| implied_json_name(field.name()))
    };
    let mut users = BTreeMap::<String, usize>::new();
    for field in &message.field {
        for name in BTreeSet::from([field.name().to_owned(), json_name(field)]) {
            *users.entry(name).or_default() += 1;
        }
    }
    let mut folded_names = BTreeSet::new();
    for field in &mut message.field {
        let (name, json_name) = (field.name().to_owned(), json_name(field));
        let is_shared = users.get(&json_name).is_some_and(|count| *count > 1);
        field.json_name = Some(if is_shared { name.clone() } else { json_name });
        if !folded_names.insert(name.replace('_', "").to_ascii_lowercase()) {
            field.name = Some(suffixed(&name, &field.number().to_string()));
        }
    }
    message.nested_type.iter_mut().for_each(|child| relax_message(child, enums));
}

/// An absent enum field has the first constant of the schema's text, as in Java.
fn set_default(field: &mut FieldDescriptorProto, enums: &Enums) {
    let Some((full_name, first)) = enums.get_key_value(field.type_name()) else { return };
    if field.label() != Label::Repeated {
        let kind = full_name.rsplit('.').next().unwrap_or_default();
        let default = field.default_value.as_ref().or(first.as_ref());
        field.default_value = default.map(|constant| suffixed(constant, kind));
    }
}
