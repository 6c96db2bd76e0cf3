//! Compiles a tree and its imports into descriptors.
//!
//! protox is as strict as `protoc`, so it gets a cleaned text: full type names, the imports that
//! those names need, and only the options that Confluent's descriptors hold. Nothing here opens a
//! file.

use std::collections::BTreeSet;
use std::mem::take;

use prost_reflect::{DescriptorPool, FileDescriptor};
use prost_types::{DescriptorProto, FileDescriptorProto};
use protox::file::{FileResolver, GoogleFileResolver};

use super::built_in::{self, META_FILE};
use super::normalize::normalize_options;
use super::symbols::Symbols;
use super::tree::{File, ImportKind, Kind, Literal, Message, Setting, is_map_key};
use super::walk::{self, Holder};
use super::{check, print};
use crate::InvalidSchema;

/// The name of the schema's own file. Confluent's clients expect this one.
const OWN_NAME: &str = "default";

pub(super) fn link(
    own: &File,
    imports: &[(String, File)],
) -> Result<FileDescriptor, InvalidSchema> {
    link_with(own, imports, |_| {})
}

/// `rewrite` gets all compiled files before they are checked.
pub(super) fn link_with(
    own: &File,
    imports: &[(String, File)],
    rewrite: fn(&mut [FileDescriptorProto]),
) -> Result<FileDescriptor, InvalidSchema> {
    let mut own_name = OWN_NAME.to_owned();
    while imports.iter().any(|(name, _)| *name == own_name) {
        own_name.push('_');
    }
    let mut files = vec![compile(&own_name, own, imports, &Symbols::new(imports, Some(own)))?];
    let symbols = Symbols::new(imports, None);
    let (mut seen, mut next) = (BTreeSet::new(), 0);
    while let Some(needed) = files.get(next).map(|file| file.dependency.clone()) {
        next += 1;
        for name in needed.into_iter().filter(|name| seen.insert(name.clone())) {
            // The well-known types have a fixed meaning in JSON, so no reference replaces them.
            if built_in::is_well_known(&name) {
                files.push(GoogleFileResolver::new().open_file(&name).map_err(refusal)?.into());
            } else if let Some(file) = find_import(&name, imports) {
                let compiled = compile(&name, file, imports, &symbols);
                let compiled = compiled.map_err(|it| refusal(format!("import {name}: {it}")))?;
                // Each file imports its types directly. prost-reflect would follow public imports
                // by recursion, without an end if they form a circle.
                files.push(FileDescriptorProto { public_dependency: Vec::new(), ..compiled });
            }
        }
    }
    rewrite(&mut files);
    let mut pool = DescriptorPool::new();
    pool.add_file_descriptor_protos(files.into_iter().rev()).map_err(refusal)?;
    pool.get_file_by_name(&own_name).ok_or_else(|| refusal("the schema has no descriptor"))
}

fn refusal(reason: impl ToString) -> InvalidSchema {
    InvalidSchema::new(reason.to_string())
}

fn find_import<'a>(name: &str, imports: &'a [(String, File)]) -> Option<&'a File> {
    let find = |files: &'a [(String, File)]| files.iter().find(|(it, _)| it == name);
    let built_in = || built_in::is_built_in(name).then(|| find(&built_in::FILES)).flatten();
    find(imports).or_else(built_in).map(|(_, file)| file)
}

fn compile(
    name: &str,
    source: &File,
    imports: &[(String, File)],
    symbols: &Symbols,
) -> Result<FileDescriptorProto, InvalidSchema> {
    let mut file = source.clone();
    let mut used = check::qualify(&mut file, symbols)?;
    walk::messages(&mut file, |_, message| {
        // prost-reflect panics on a map whose entry has another form.
        if !has_form_of_entry(message) {
            message.options.retain(|option| !option.is("map_entry"));
        }
    });
    let (standard, proto3) = (DescriptorPool::global(), file.syntax == Some("proto3"));
    walk::options(&mut file, |scope, holder, options| {
        let mut custom: Vec<_> = options.extract_if(.., |option| option.custom).collect();
        let mut seen = BTreeSet::new();
        options.retain(|it| is_standard(&standard, holder, it) && seen.insert(it.name.clone()));
        options.retain(|option| !(proto3 && option.is("default")));
        normalize_options(scope, &mut custom, symbols);
        if let Some(meta) = custom.into_iter().find_map(|option| clean_meta(holder, option)) {
            used.insert(META_FILE);
            options.push(meta);
        }
    });

    // The imports bypass the text, because a reference may have a name that is no valid path.
    let declared = take(&mut file.imports);
    let compiled = protox::file::File::from_source(name, &print::print(&file)).map_err(refusal)?;
    let mut proto = FileDescriptorProto { source_code_info: None, ..compiled.into() };
    let known = declared.iter().filter(|(_, name)| find_import(name, imports).is_some());
    let known = known.map(|(kind, name)| (*kind, name.as_str()));
    let mut seen = BTreeSet::from([name]);
    let all = known.chain(used.into_iter().map(|name| (ImportKind::Plain, name)));
    for (index, (kind, import)) in (0..).zip(all.filter(|(_, import)| seen.insert(import))) {
        proto.dependency.push(import.to_owned());
        proto.public_dependency.extend((kind == ImportKind::Public).then_some(index));
    }
    declared_first(&mut proto.message_type, &file.top);
    Ok(proto)
}

fn has_form_of_entry(message: &Message) -> bool {
    let single = |number| {
        let found = message.fields.iter().find(|field| field.number == number);
        match found.filter(|field| field.label != Some("repeated")).map(|field| &field.kind) {
            Some(Kind::Named(name)) => Some(name),
            _ => None,
        }
    };
    message.all_fields().count() == 2
        && single(1).is_some_and(|it| is_map_key(it))
        && single(2).is_some()
}

/// Moves the messages that maps and groups imply behind the declared ones, because the message
/// indexes of a record count only the messages of the text.
fn declared_first(compiled: &mut [DescriptorProto], parent: &Message) {
    let names: BTreeSet<_> = parent.messages.iter().map(|it| it.name.as_str()).collect();
    compiled.sort_by_key(|message| !names.contains(message.name()));
    for (compiled, message) in compiled.iter_mut().zip(&parent.messages) {
        declared_first(&mut compiled.nested_type, message);
    }
}

/// Whether `descriptor.proto` declares the option for this holder, with a scalar value.
fn is_standard(standard: &DescriptorPool, holder: Holder, option: &Setting) -> bool {
    if !option.path.is_empty() || matches!(option.value, Literal::Map(_) | Literal::List(_)) {
        return false;
    }
    let options = standard.get_message_by_name(&format!("google.protobuf.{holder:?}Options"));
    let field = options.and_then(|options| options.get_field_by_name(&option.name));
    field.is_some_and(|field| field.kind().as_message().is_none())
        || holder == Holder::Field && (option.is("default") || option.is("json_name"))
}

/// Keeps Confluent's option for this holder, with the parts that `confluent.Meta` declares.
fn clean_meta(holder: Holder, mut option: Setting) -> Option<Setting> {
    let name = match holder {
        Holder::File => "confluent.file_meta",
        Holder::Message => "confluent.message_meta",
        Holder::Field => "confluent.field_meta",
        Holder::Enum => "confluent.enum_meta",
        Holder::EnumValue => "confluent.enum_value_meta",
        _ => return None,
    };
    let Literal::Map(entries) = &mut option.value else { return None };
    entries.retain(|(key, value)| match key.as_str() {
        "doc" => matches!(value, Literal::Text(_)),
        "tags" => holds_strings(value, &[]),
        "params" => holds_strings(value, &["key", "value"]),
        "rules" => holds_strings(value, &["name", "doc", "expr", "sql"]),
        _ => false,
    });
    (option.name == name).then(|| Setting { name: format!(".{name}"), ..option })
}

/// Whether each item is a message of the string fields `keys` or, without keys, a string.
fn holds_strings(value: &Literal, keys: &[&str]) -> bool {
    let is_text = |value: &Literal| matches!(value, Literal::Text(_));
    value.clone().into_items().iter().all(|item| match item {
        Literal::Map(fields) if !keys.is_empty() => {
            fields.iter().all(|(key, value)| keys.contains(&key.as_str()) && is_text(value))
        }
        other => keys.is_empty() && is_text(other),
    })
}
