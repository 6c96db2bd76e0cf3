//! Walks over all public paths in rustdoc's JSON of one crate, and writes a line for each promise.

use super::IMPLEMENTS;
use super::text::{self, around, at, list, variant, when, word};
use anyhow::{Context, Result};
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;

/// The automatic traits that count. The others are unstable, or come and go with each private `dyn` field.
const AUTOMATIC: [&str; 3] = ["Send", "Sync", "Unpin"];

/// Derives add these, and no program can name them.
const UNSTABLE: [&str; 2] = ["StructuralPartialEq", "TrivialClone"];

pub fn read(file: &Path) -> Result<BTreeSet<String>> {
    let bytes = std::fs::read(file).with_context(|| format!("reading {}", file.display()))?;
    let json: Value = serde_json::from_slice(&bytes)?;
    let mut walk = Walk { json: &json, lines: BTreeSet::new() };
    walk.members("", list(walk.find(at(&json, "/root")), "/inner/module/items"));
    Ok(walk.lines)
}

struct Walk<'j> {
    json: &'j Value,
    lines: BTreeSet<String>,
}

impl<'j> Walk<'j> {
    /// Null for an item that is private or of another crate.
    fn find(&self, id: &Value) -> &'j Value {
        at(self.json, &format!("/index/{id}"))
    }

    fn members(&mut self, parent: &str, ids: &[Value]) {
        let prefix = around("", parent, "::");
        for id in ids {
            let item = self.find(id);
            let Some(export) = item.pointer("/inner/use") else {
                self.item(&format!("{prefix}{}", word(item, "/name")), item);
                continue;
            };
            let path = format!("{prefix}{}", word(export, "/name"));
            match self.find(at(export, "/id")) {
                Value::Null => {
                    self.lines
                        .insert(format!("{path} is {}", text::last_name(word(export, "/source"))));
                }
                module if at(export, "/is_glob") == true => {
                    self.members(parent, list(module, "/inner/module/items"));
                }
                exported => self.item(&path, exported),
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
        self.members(path, list(inner, "/items"));
        for id in list(inner, "/impls") {
            self.implementation(path, at(self.find(id), "/inner/impl"));
        }
        for id in list(inner, "/implementations") {
            let implementor = at(self.find(id), "/inner/impl/for");
            // A type of this crate lists the trait itself.
            if self.find(at(implementor, "/resolved_path/id")).is_null() {
                self.lines.insert(format!("{path} for {}", text::term(implementor)));
            }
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
        if is_open || fields.len() < ids.len() || at(shape, "/has_stripped_fields") == true {
            self.lines.extend(fields.iter().map(|field| format!("{path}.{field}")));
            return " { .. }".to_owned();
        }
        around(" { ", &fields.join(", "), " }")
    }

    fn implementation(&mut self, path: &str, block: &Value) {
        if at(block, "/trait").is_null() {
            return self.members(path, list(block, "/items"));
        }
        let mut name = text::path(at(block, "/trait"));
        let is_automatic = at(block, "/is_synthetic") == true;
        if at(block, "/is_negative") == true
            || !at(block, "/blanket_impl").is_null()
            || UNSTABLE.contains(&name.as_str())
            || (is_automatic && !AUTOMATIC.contains(&name.as_str()))
        {
            return;
        }
        let implementor = text::term(at(block, "/for"));
        if !is_automatic && implementor != text::last_name(path) {
            name += &format!(" for{} {implementor}", text::generics(block));
        }
        for item in list(block, "/items").iter().map(|id| self.find(id)) {
            if let Some(associated) = item.pointer("/inner/assoc_type/type") {
                name += &format!(", {} = {}", word(item, "/name"), text::term(associated));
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
