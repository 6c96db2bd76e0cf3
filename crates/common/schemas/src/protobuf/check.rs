//! The checks of a new schema: every type name resolves, and no name or number is used twice.

use std::collections::{BTreeMap, BTreeSet};

use super::symbols::Symbols;
use super::tree::{FIELD_NUMBER_MAX, File, ImportKind, Kind, Message, is_map_key, join};
use super::walk;
use crate::InvalidSchema;

pub(super) fn check(mut file: File, symbols: &Symbols) -> Result<(), InvalidSchema> {
    qualify(&mut file, symbols)?;
    check_message(&file.package, &file.top).map_err(InvalidSchema::new)
}

/// A reference is visible if the file imports it, directly or through public imports.
pub(super) fn check_imports(
    file: &File,
    references: &[(String, File)],
    symbols: &Symbols,
) -> Result<(), InvalidSchema> {
    let mut hidden: BTreeMap<_, _> =
        references.iter().map(|(name, it)| (name.as_str(), it)).collect();
    let mut open: Vec<_> = file.imports.iter().collect();
    while let Some((_, name)) = open.pop() {
        if let Some(visible) = hidden.remove(name.as_str()) {
            open.extend(visible.imports.iter().filter(|(kind, _)| *kind == ImportKind::Public));
        }
    }
    let used = qualify(&mut file.clone(), symbols)?;
    match used.into_iter().find(|name| hidden.contains_key(*name)) {
        Some(name) => Err(InvalidSchema::new(format!(
            "the schema uses a type of {name}, but does not import that file"
        ))),
        None => Ok(()),
    }
}

/// Gives every type its full name, and returns the imports that declare those types.
pub(super) fn qualify<'a>(
    file: &mut File,
    symbols: &Symbols<'a>,
) -> Result<BTreeSet<&'a str>, InvalidSchema> {
    let (mut used, mut unknown) = (BTreeSet::new(), None);
    walk::type_names(file, |scope, user, name| {
        if unknown.is_some() {
            return;
        }
        if let Some((full_name, symbol)) = symbols.find_type(scope, name) {
            used.extend(symbol.import);
            *name = format!(".{full_name}");
        } else {
            unknown = Some(format!(
                "{}: neither the schema nor its references declare the type {name}",
                join(scope, user)
            ));
        }
    });
    unknown.map_or(Ok(used), |reason| Err(InvalidSchema::new(reason)))
}

fn check_message(scope: &str, message: &Message) -> Result<(), String> {
    let (mut names, mut numbers) = (BTreeSet::new(), BTreeMap::new());
    for field in message.all_fields() {
        let number = field.number;
        let problem = if !(1..=FIELD_NUMBER_MAX).contains(&number) {
            format!("the number {number} is not between 1 and {FIELD_NUMBER_MAX}")
        } else if let Some(other) = numbers.insert(number, &field.name) {
            format!("field {other} has the number {number} too")
        } else if !names.insert(&field.name) {
            "the message has two fields of this name".to_owned()
        } else if let Kind::Map(key, _) = &field.kind
            && !is_map_key(key)
        {
            format!("the key of a map cannot have the type {key}")
        } else {
            continue;
        };
        return Err(format!("{}: {problem}", join(scope, &field.name)));
    }
    let mut types = BTreeSet::new();
    let declared = message.children().map(|it| &it.name);
    for name in declared.chain(message.enums.iter().map(|it| &it.name)) {
        if !types.insert(name) {
            return Err(format!("{}: the schema declares this type twice", join(scope, name)));
        }
    }
    message.children().try_for_each(|child| check_message(&join(scope, &child.name), child))
}
