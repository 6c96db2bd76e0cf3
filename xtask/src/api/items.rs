//! Walks over all public paths in rustdoc's JSON of one crate, and writes a line for each promise.

use super::names::{Names, aliases};
use super::rustdoc::{Library, follow, identity};
use super::text::{self, around, at, list, variant, when, word};
use super::{IMPLEMENTS, path_of, pattern};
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
    /// Only the names in modules, without their members.
    Paths,
}

/// A line that is true of today's source.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct Promise<'j> {
    /// The ways to write it. The first is the one to record.
    patterns: Vec<String>,
    pub kind: Kind,
    /// The package that defines the item.
    pub package: &'j str,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A re-export of another crate's item.
    Export,
    /// An item or a member. Only functions and constants have `old_names`: their old name may be an item of its own.
    Item { old_names: Vec<String> },
    /// A written or derived implementation of a trait.
    Implementation,
    /// A feature, a dependency, an automatic trait or `const`.
    Property,
}

impl Promise<'_> {
    pub fn path(&self) -> &str {
        self.patterns.first().map_or("", |it| path_of(it))
    }

    pub fn line(&self) -> String {
        self.patterns.first().map(|it| pattern::first(it)).unwrap_or_default()
    }

    pub fn matches(&self, line: &str) -> bool {
        self.patterns.iter().any(|it| pattern::matches(it, line))
    }
}

/// The public items of a library, its features, and the foreign crates whose types it shows.
pub fn promises<'j>(
    names: &'j Names,
    library: &'j Library,
    purpose: Purpose,
) -> BTreeSet<Promise<'j>> {
    let mut walk = Walk::over(names, library, purpose);
    for (name, _) in at(&library.package, "/features").as_object().into_iter().flatten() {
        walk.add(Kind::Property, &[format!("[feature] {name}")]);
    }
    for name in list(&library.package, "/features/default") {
        walk.add(Kind::Property, &[format!("[default] {}", word(name, ""))]);
    }
    walk.promises
}

/// Each public path in a library's modules, with the [`identity`] of its item.
pub fn paths(names: &Names, library: &Library) -> Vec<(String, String)> {
    Walk::over(names, library, Purpose::Paths).paths
}

struct Walk<'j> {
    names: &'j Names<'j>,
    /// Ids refer to this library.
    library: &'j Library,
    /// The libraries whose re-exports led to `library`.
    via: Vec<&'j Library>,
    purpose: Purpose,
    promises: BTreeSet<Promise<'j>>,
    paths: Vec<(String, String)>,
}

impl<'j> Walk<'j> {
    fn over(names: &'j Names, library: &'j Library, purpose: Purpose) -> Self {
        let (via, promises, paths) = Default::default();
        let mut walk = Self { names, library, via, purpose, promises, paths };
        walk.exports("", walk.find(at(&library.json, "/root")));
        walk
    }

    fn add(&mut self, kind: Kind, spellings: &[String]) {
        let patterns =
            spellings.iter().map(|line| self.names.resolve(self.library, line)).collect();
        self.promises.insert(Promise { patterns, kind, package: self.library.name() });
    }

    fn find(&self, id: &Value) -> &'j Value {
        self.library.find(id)
    }

    /// An implementation that names a hidden item is not recorded, because any release may change that item.
    fn is_left_out(&self, block: &Value) -> bool {
        let members = list(block, "/items").iter().map(|id| at(self.find(id), "/inner/assoc_type"));
        let mut ids = members.chain([block]).flat_map(text::mentioned_ids);
        self.purpose == Purpose::Record && ids.any(|id| self.names.is_hidden(self.library, id))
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
            } else if let Some((library, item)) = follow(self.names.libraries, self.library, id) {
                self.within(library, |walk| enter(walk, item));
            } else {
                let source = pattern::reference(id, text::last_name(word(export, "/source")));
                self.add(Kind::Export, &[format!("{path} is {source}")]);
                self.dependencies(export);
            }
        }
    }

    fn export(&mut self, path: &str, item: &Value) {
        let (id, is_own) = (at(item, "/id"), self.via.is_empty());
        let is_module = item.pointer("/inner/module").is_some();
        if self.purpose == Purpose::Paths {
            self.paths.extend(identity(&self.library.json, id).map(|it| (path.to_owned(), it)));
            if is_module {
                self.exports(path, item);
            }
            return;
        }
        if !is_own || self.purpose == Purpose::Check {
            let source = pattern::reference(id, word(item, "/name"));
            self.add(Kind::Export, &[format!("{path} is {source}")]);
        }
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
            if let Some(dependency) = self.library.foreign.get(&owner) {
                self.add(Kind::Property, &[format!("[dependency] {dependency}")]);
            }
        }
    }

    fn item(&mut self, path: &str, item: &Value) {
        let (kind, inner) = variant(at(item, "/inner"));
        let is_open = list(item, "/attrs").iter().any(|one| one == "non_exhaustive");
        let details = match kind {
            "" => return,
            "function" => {
                if at(inner, "/header/is_const") == true {
                    self.add(Kind::Property, &[format!("{path} is const")]);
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
        let can_forward = matches!(kind, "function" | "assoc_const");
        let old_names = aliases(item).filter(|_| can_forward).map(str::to_owned).collect();
        self.add(
            Kind::Item { old_names },
            &[format!("{path} {kind}{}{details}", text::generics(inner))],
        );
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
        if !block.is_null()
            && !self.is_left_out(block)
            && (!is_listed || self.purpose == Purpose::Check)
        {
            self.add(Kind::Implementation, &[format!("{path} for {}", text::term(implementor))]);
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
            for field in fields {
                self.add(Kind::Item { old_names: Vec::new() }, &[format!("{path}.{field}")]);
            }
            return " { .. }".to_owned();
        }
        around(" { ", &fields.join(", "), " }")
    }

    fn implementation(&mut self, path: &str, block: &Value) {
        if at(block, "/trait").is_null() {
            self.dependencies(block);
            return self.members(path, list(block, "/items"));
        }
        let name = text::last_name(word(block, "/trait/path"));
        let is_automatic = at(block, "/is_synthetic") == true;
        if at(block, "/is_negative") == true
            || self.is_left_out(block)
            || UNSTABLE.contains(&name)
            || (is_automatic && !AUTOMATIC.contains(&name))
        {
            return;
        }
        let head = format!("{path}{IMPLEMENTS}{}", text::path(at(block, "/trait")));
        if is_automatic {
            return self.add(Kind::Property, &[head]);
        }
        self.dependencies(block);
        let mut types = String::new();
        for id in list(block, "/items") {
            let item = self.find(id);
            if let Some(associated) = item.pointer("/inner/assoc_type/type") {
                types += &format!(", {} = {}", word(item, "/name"), text::term(associated));
                self.dependencies(associated);
            }
        }
        let implementor = text::term(at(block, "/for"));
        let long = format!("{head} for{} {implementor}{types}", text::generics(block));
        // A line need not repeat the name that it begins with.
        match pattern::matches(
            &self.names.resolve(self.library, &implementor),
            text::last_name(path),
        ) {
            true => self.add(Kind::Implementation, &[head + &types, long]),
            false => self.add(Kind::Implementation, &[long]),
        }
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
