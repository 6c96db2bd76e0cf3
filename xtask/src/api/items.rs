//! Walks over all public paths in rustdoc's JSON of one crate, and writes a line for each promise.

use super::IMPLEMENTS;
use super::rustdoc::{Libraries, Library, identity};
use super::text::{self, around, at, list, variant, when, word};
use serde_json::Value;
use std::collections::BTreeSet;

/// The automatic traits that count. The others are unstable, or come and go with each private `dyn` field.
const AUTOMATIC: [&str; 3] = ["Send", "Sync", "Unpin"];

/// Derives add these, and no program can name them.
const UNSTABLE: [&str; 2] = ["StructuralPartialEq", "TrivialClone"];

#[derive(Clone, Copy, PartialEq)]
pub enum Purpose {
    /// The lines for a listing. A re-exported module takes one, because the crate that defines it lists its members.
    Record,
    /// All lines that hold, whichever of our crates defined an item when it was recorded.
    Check,
}

/// The public items of a library, its features, and the foreign crates whose types it shows.
pub fn promises(libraries: &Libraries, library: &Library, purpose: Purpose) -> BTreeSet<String> {
    let mut walk = Walk { libraries, library, purpose, via: Vec::new(), lines: BTreeSet::new() };
    walk.exports("", walk.find(at(&library.json, "/root")));
    let features = at(&library.package, "/features").as_object().into_iter().flatten();
    walk.lines.extend(features.map(|(name, _)| format!("[feature] {name}")));
    let defaults = list(&library.package, "/features/default").iter();
    walk.lines.extend(defaults.map(|name| format!("[default] {}", word(name, ""))));
    walk.lines
}

struct Walk<'j> {
    libraries: &'j Libraries,
    /// Ids refer to this library.
    library: &'j Library,
    /// The libraries whose re-exports led to `library`.
    via: Vec<&'j Library>,
    purpose: Purpose,
    lines: BTreeSet<String>,
}

impl<'j> Walk<'j> {
    fn find(&self, id: &Value) -> &'j Value {
        self.library.find(id)
    }

    /// The item of another library of ours that `id` refers to.
    fn follow(&self, id: &Value) -> Option<(&'j Library, &'j Value)> {
        let json = &self.library.json;
        let library = self.libraries.get(word(json, &format!("/paths/{id}/path/0")))?;
        Some((library, library.find(library.definitions.get(&identity(json, id)?)?)))
    }

    fn within(&mut self, library: &'j Library, walk: impl FnOnce(&mut Self)) {
        let outer = std::mem::replace(&mut self.library, library);
        self.via.push(outer);
        walk(self);
        self.via.pop();
        self.library = outer;
    }

    /// Walks over the names in a module, or over the variants that a glob takes from an enum.
    fn exports(&mut self, parent: &str, module: &Value) {
        let prefix = around("", parent, "::");
        let variants = list(module, "/inner/enum/variants");
        for id in list(module, "/inner/module/items").iter().chain(variants) {
            let item = self.find(id);
            let Some(export) = item.pointer("/inner/use") else {
                self.export(&format!("{prefix}{}", word(item, "/name")), item);
                continue;
            };
            let (id, path) = (at(export, "/id"), format!("{prefix}{}", word(export, "/name")));
            let is_glob = at(export, "/is_glob") == true;
            let enter = |walk: &mut Self, item| match is_glob {
                true => walk.exports(parent, item),
                false => walk.export(&path, item),
            };
            if !self.find(id).is_null() {
                enter(self, self.find(id));
            } else if let Some((library, item)) = self.follow(id) {
                self.within(library, |walk| enter(walk, item));
            } else {
                self.lines
                    .insert(format!("{path} is {}", text::last_name(word(export, "/source"))));
                self.dependencies(export);
            }
        }
    }

    fn export(&mut self, path: &str, item: &Value) {
        let is_own = self.via.is_empty();
        if !is_own || self.purpose == Purpose::Check {
            self.lines.insert(format!("{path} is {}", word(item, "/name")));
        }
        let is_module = item.pointer("/inner/module").is_some();
        if is_own || !is_module || self.purpose == Purpose::Check {
            self.item(path, item);
        }
    }

    fn members(&mut self, parent: &str, ids: &[Value]) {
        for id in ids {
            let item = self.find(id);
            self.item(&format!("{parent}::{}", word(item, "/name")), item);
        }
    }

    /// A type has only its last name in the other lines, so they would not show a new major version of its crate.
    fn dependencies(&mut self, part: &Value) {
        for id in text::mentioned_ids(part) {
            let owner = at(&self.library.json, &format!("/paths/{id}/crate_id")).to_string();
            self.lines
                .extend(self.library.foreign.get(&owner).map(|it| format!("[dependency] {it}")));
        }
    }

    fn item(&mut self, path: &str, item: &Value) {
        let (kind, inner) = variant(at(item, "/inner"));
        let is_open = list(item, "/attrs").iter().any(|one| one == "non_exhaustive");
        let details = match kind {
            "" => return,
            "function" => {
                if at(inner, "/header/is_const") == true {
                    self.lines.insert(format!("{path} is const"));
                }
                text::signature(inner) + when(inner, "/header/is_async", " async")
            }
            "struct" | "variant" => self.fields(path, at(inner, "/kind"), is_open),
            "enum" => {
                let variants = list(inner, "/variants");
                self.members(path, variants);
                match is_open || at(inner, "/has_stripped_variants") == true {
                    true => String::new(),
                    false => format!(" {{ {} }}", self.names(variants, |_| true)),
                }
            }
            "trait" => {
                let required = self.names(list(inner, "/items"), is_required);
                let as_object = when(inner, "/is_dyn_compatible", " dyn");
                format!("{}{as_object} requires {{ {required} }}", text::bounds_and_type(inner))
            }
            _ => text::bounds_and_type(inner),
        };
        self.lines.insert(format!("{path} {kind}{}{details}", text::generics(inner)));
        self.dependencies(inner);
        if kind == "module" {
            return self.exports(path, item);
        }
        self.members(path, list(inner, "/items"));
        let add = if kind == "trait" { Self::implementor } else { Self::implementation };
        for id in list(inner, "/impls").iter().chain(list(inner, "/implementations")) {
            add(self, path, at(self.find(id), "/inner/impl"));
        }
        // An implementation stays behind when its type moves to another crate and its trait does not.
        let Some(identity) = identity(&self.library.json, at(item, "/id")) else { return };
        for library in self.via.clone().into_iter().filter(|_| kind != "trait") {
            for id in library.implementations.get(&identity).into_iter().flatten() {
                let block = at(library.find(id), "/inner/impl");
                self.within(library, |walk| walk.implementation(path, block));
            }
        }
    }

    fn implementor(&mut self, path: &str, block: &Value) {
        let implementor = at(block, "/for");
        // A type of this crate lists the trait itself.
        let is_listed = !self.find(at(implementor, "/resolved_path/id")).is_null();
        if !block.is_null() && (!is_listed || self.purpose == Purpose::Check) {
            self.lines.insert(format!("{path} for {}", text::term(implementor)));
            self.dependencies(implementor);
        }
    }

    fn names(&self, ids: &[Value], keep: fn(&Value) -> bool) -> String {
        let items = ids.iter().map(|id| self.find(id)).filter(|item| keep(item));
        let mut names: Vec<_> = items.map(|item| word(item, "/name")).collect();
        names.sort_unstable();
        names.join(", ")
    }

    /// Returns the fields of a closed type. Each field of an open type gets a line of its own.
    fn fields(&mut self, path: &str, kind: &Value, is_open: bool) -> String {
        let (_, shape) = variant(kind);
        let ids = list(shape, if shape.is_array() { "" } else { "/fields" });
        let public = ids.iter().filter(|id| !id.is_null()).map(|id| self.find(id));
        let field =
            |one| format!("{}: {}", word(one, "/name"), text::term(at(one, "/inner/struct_field")));
        let mut fields: Vec<_> = public.map(field).collect();
        fields.sort_unstable();
        for id in ids {
            self.dependencies(at(self.find(id), "/inner"));
        }
        if is_open || fields.len() < ids.len() || at(shape, "/has_stripped_fields") == true {
            self.lines.extend(fields.iter().map(|field| format!("{path}.{field}")));
            return " { .. }".to_owned();
        }
        around(" { ", &fields.join(", "), " }")
    }

    fn implementation(&mut self, path: &str, block: &Value) {
        if at(block, "/trait").is_null() {
            self.dependencies(block);
            return self.members(path, list(block, "/items"));
        }
        let mut name = text::path(at(block, "/trait"));
        let is_automatic = at(block, "/is_synthetic") == true;
        if at(block, "/is_negative") == true
            || UNSTABLE.contains(&name.as_str())
            || (is_automatic && !AUTOMATIC.contains(&name.as_str()))
        {
            return;
        }
        let implementor = text::term(at(block, "/for"));
        if !is_automatic && implementor != text::last_name(path) {
            name += &format!(" for{} {implementor}", text::generics(block));
        }
        if !is_automatic {
            self.dependencies(block);
        }
        for id in list(block, "/items") {
            let item = self.find(id);
            if let Some(associated) = item.pointer("/inner/assoc_type/type") {
                name += &format!(", {} = {}", word(item, "/name"), text::term(associated));
                self.dependencies(associated);
            }
        }
        self.lines.insert(format!("{path}{IMPLEMENTS}{name}"));
    }
}

/// Whether each implementation of a trait must have this item.
fn is_required(item: &Value) -> bool {
    match variant(at(item, "/inner")) {
        ("function", function) => at(function, "/has_body") == false,
        ("assoc_const", constant) => at(constant, "/value").is_null(),
        (_, associated) => at(associated, "/type").is_null(),
    }
}
