//! Finds the declaration that a name means.
//!
//! As in Confluent's registry, a name can mean a type of any reference or built-in file, whether
//! the schema imports that file or not.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::built_in;
use super::tree::{File, Message, join};

static BUILT_IN: LazyLock<Symbols<'static>> =
    LazyLock::new(|| Symbols::new(&built_in::FILES, None));

#[derive(Default)]
pub(super) struct Symbols<'a> {
    types: BTreeMap<String, Symbol<'a>>,
    extensions: BTreeMap<String, Symbol<'a>>,
}

#[derive(Clone, Copy)]
pub(super) struct Symbol<'a> {
    /// The import that declares it. `None` for the schema itself.
    pub import: Option<&'a str>,
    pub package: &'a str,
    pub declared: Declared<'a>,
}

#[derive(Clone, Copy)]
pub(super) enum Declared<'a> {
    Message(&'a Message),
    MapEntry { key: &'a str, value: &'a str },
    Enum,
    Extension { repeated: bool },
}

impl<'a> Symbols<'a> {
    pub fn new(imports: &'a [(String, File)], own: Option<&'a File>) -> Self {
        let mut symbols = Self::default();
        let imports = imports.iter().map(|(name, file)| (Some(name.as_str()), file));
        for (import, file) in imports.chain(own.map(|file| (None, file))) {
            let origin = Symbol { import, package: &file.package, declared: Declared::Enum };
            symbols.add(&file.top, &file.package, origin);
        }
        symbols
    }

    fn add(&mut self, parent: &'a Message, scope: &str, origin: Symbol<'a>) {
        let symbol = |declared| Symbol { declared, ..origin };
        for it in &parent.enums {
            self.types.insert(join(scope, &it.name), symbol(Declared::Enum));
        }
        for field in parent.extends.iter().flat_map(|extend| &extend.fields) {
            let declared = Declared::Extension { repeated: field.label == Some("repeated") };
            self.extensions.insert(join(scope, &field.name), symbol(declared));
        }
        for message in parent.children() {
            let name = join(scope, &message.name);
            self.add(message, &name, origin);
            let entry = message.map_entry().map(|(key, value)| Declared::MapEntry { key, value });
            self.types.insert(name, symbol(entry.unwrap_or(Declared::Message(message))));
        }
    }

    /// The full name and the declaration of a type that is named inside `scope`.
    pub fn find_type(&self, scope: &str, name: &str) -> Option<(String, Symbol<'a>)> {
        find(scope, name, &self.types, || &BUILT_IN.types)
    }

    pub fn find_extension(&self, scope: &str, name: &str) -> Option<(String, Symbol<'a>)> {
        find(scope, name, &self.extensions, || &BUILT_IN.extensions)
    }
}

/// Tries `scope` first, and then each scope around it.
fn find<'a>(
    scope: &str,
    name: &str,
    own: &BTreeMap<String, Symbol<'a>>,
    built_in: fn() -> &'static BTreeMap<String, Symbol<'static>>,
) -> Option<(String, Symbol<'a>)> {
    let (mut scope, name) = name.strip_prefix('.').map_or((scope, name), |name| ("", name));
    loop {
        let full_name = join(scope, name);
        // The test of the prefix spares most schemas the loading of the built-in files.
        let may_be_built_in = ["google.", "confluent."].iter().any(|it| full_name.starts_with(it));
        let found = own.get(&full_name).copied();
        match found.or_else(|| may_be_built_in.then(built_in)?.get(&full_name).copied()) {
            Some(symbol) => return Some((full_name, symbol)),
            None if scope.is_empty() => return None,
            None => scope = scope.rsplit_once('.').map_or("", |(outer, _)| outer),
        }
    }
}
