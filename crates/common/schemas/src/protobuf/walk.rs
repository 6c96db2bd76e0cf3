//! Visits the messages, options and type names of a tree, for the passes that rewrite it.

use super::tree::{Field, File, Kind, Message, Setting, is_scalar, join};

/// The kind of declaration that holds a list of options. `google.protobuf.NAMEOptions` declares
/// the standard ones.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Holder {
    File,
    Message,
    Field,
    Oneof,
    ExtensionRange,
    Enum,
    EnumValue,
    Service,
    Method,
}

/// Visits the top level and then every message and group, each with its full name.
pub(super) fn messages(file: &mut File, mut visit: impl FnMut(&str, &mut Message)) {
    fn descend(scope: &str, message: &mut Message, visit: &mut dyn FnMut(&str, &mut Message)) {
        visit(scope, message);
        for field in fields(message) {
            if let Kind::Group(body) = &mut field.kind {
                descend(&join(scope, &body.name), body, visit);
            }
        }
        for child in &mut message.messages {
            descend(&join(scope, &child.name), child, visit);
        }
    }
    descend(&file.package, &mut file.top, &mut visit);
}

/// The plain fields, the members of oneofs and the extensions that a message declares.
pub(super) fn fields(message: &mut Message) -> impl Iterator<Item = &mut Field> {
    let members = message.oneofs.iter_mut().flat_map(|oneof| &mut oneof.fields);
    let extensions = message.extends.iter_mut().flat_map(|extend| &mut extend.fields);
    message.fields.iter_mut().chain(members).chain(extensions)
}

/// Visits every list of options with its scope.
pub(super) fn options(file: &mut File, mut visit: impl FnMut(&str, Holder, &mut Vec<Setting>)) {
    messages(file, |scope, message| {
        let holder = if message.name.is_empty() { Holder::File } else { Holder::Message };
        visit(scope, holder, &mut message.options);
        fields(message).for_each(|field| visit(scope, Holder::Field, &mut field.options));
        message.oneofs.iter_mut().for_each(|oneof| visit(scope, Holder::Oneof, &mut oneof.options));
        for (_, options) in &mut message.extensions {
            visit(scope, Holder::ExtensionRange, options);
        }
        for it in &mut message.enums {
            visit(scope, Holder::Enum, &mut it.options);
            it.constants.iter_mut().for_each(|it| visit(scope, Holder::EnumValue, &mut it.options));
        }
    });
    for service in &mut file.services {
        visit(&file.package, Holder::Service, &mut service.options);
        for method in &mut service.methods {
            visit(&file.package, Holder::Method, &mut method.options);
        }
    }
}

/// Visits every name of a message or enum type, with its scope and the name of its user.
pub(super) fn type_names(file: &mut File, mut visit: impl FnMut(&str, &str, &mut String)) {
    messages(file, |scope, message| {
        for field in fields(message) {
            if let Kind::Named(name) | Kind::Map(_, name) = &mut field.kind
                && !is_scalar(name)
            {
                visit(scope, &field.name, name);
            }
        }
        message.extends.iter_mut().for_each(|extend| visit(scope, "extend", &mut extend.target));
    });
    for method in file.services.iter_mut().flat_map(|service| &mut service.methods) {
        method.ends.iter_mut().for_each(|(_, name)| visit(&file.package, &method.name, name));
    }
}
