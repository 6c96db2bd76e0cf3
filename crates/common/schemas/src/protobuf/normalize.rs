//! Rewrites a tree so that equal schemas have equal texts: full names, sorted declarations.
//!
//! Messages keep their order, because records name them by position. The entry messages of maps
//! become `map<K, V>` again. Java's serializer skips them in its indexes when it normalizes.

use std::collections::BTreeMap;
use std::mem::take;

use super::symbols::{Declared, Symbols};
use super::tree::{Extend, File, Kind, Literal, Message, Setting, Span, integer, is_scalar};
use super::walk;

/// A name that resolves to nothing stays as written.
pub(super) fn normalize(mut file: File, symbols: &Symbols) -> File {
    file.syntax = file.syntax.filter(|syntax| *syntax == "proto3");
    file.imports.sort();
    file.imports.dedup();
    walk::messages(&mut file, |scope, message| restore_maps(scope, message, symbols));
    walk::type_names(&mut file, |scope, _, name| {
        if let Some((full_name, _)) = symbols.find_type(scope, name) {
            *name = format!(".{full_name}");
        }
    });
    walk::messages(&mut file, |_, message| sort(message));
    walk::options(&mut file, |scope, _, options| normalize_options(scope, options, symbols));
    file
}

/// Drops the extensions and the custom options, except Confluent's own.
pub(super) fn without_extensions(mut file: File) -> File {
    walk::messages(&mut file, |_, message| {
        message.extensions.clear();
        message.extends.clear();
    });
    walk::options(&mut file, |_, _, options| {
        options.retain(|option| !option.custom || option.name.starts_with("confluent."));
    });
    file
}

fn restore_maps(scope: &str, message: &mut Message, symbols: &Symbols) {
    message.messages.retain(|child| child.map_entry().is_none());
    for field in walk::fields(message) {
        if let Kind::Named(name) = &field.kind
            && !is_scalar(name)
            && let Some((_, symbol)) = symbols.find_type(scope, name)
            && let Declared::MapEntry { key, value } = symbol.declared
        {
            (field.label, field.kind) = (None, Kind::Map(key.to_owned(), value.to_owned()));
        }
    }
}

fn sort(message: &mut Message) {
    sort_reserved(&mut message.reserved);
    let ranges = take(&mut message.extensions).into_iter().flat_map(|(spans, options)| {
        // Only one range gets the options, because a copy for each could be huge.
        let mut options = Some(options);
        spans.into_iter().map(move |it| (vec![shorten(it)], options.take().unwrap_or_default()))
    });
    message.extensions = ranges.collect();
    message.extensions.sort_by_cached_key(|(spans, _)| spans.first().map(span_order));

    message.fields.sort_by_key(|field| field.number);
    message.oneofs.retain(|oneof| !oneof.fields.is_empty());
    message.oneofs.iter_mut().for_each(|oneof| oneof.fields.sort_by_key(|field| field.number));
    message.oneofs.sort_by_key(|oneof| oneof.fields.first().map(|field| field.number));

    let mut positions = BTreeMap::new();
    for Extend { target, fields } in take(&mut message.extends) {
        let position = *positions.entry(target.clone()).or_insert(message.extends.len());
        match message.extends.get_mut(position) {
            Some(earlier) => earlier.fields.extend(fields),
            None => message.extends.push(Extend { target, fields }),
        }
    }
    message.extends.retain(|extend| !extend.fields.is_empty());
    message.extends.iter_mut().for_each(|extend| extend.fields.sort_by_key(|field| field.number));

    for it in &mut message.enums {
        sort_reserved(&mut it.reserved);
        it.constants.sort_by(|a, b| (a.number, &a.name).cmp(&(b.number, &b.name)));
    }
}

fn sort_reserved(reserved: &mut Vec<Vec<Span>>) {
    *reserved = take(reserved).into_iter().flatten().map(|span| vec![shorten(span)]).collect();
    reserved.sort_by_cached_key(|spans| spans.first().map(span_order));
}

fn shorten(span: Span) -> Span {
    match span {
        Span::Range(start, end) if start == end => Span::Number(start),
        other => other,
    }
}

fn span_order(span: &Span) -> (i32, Vec<u8>) {
    match span {
        Span::Number(start) | Span::Range(start, _) => (*start, Vec::new()),
        Span::Name(name) => (i32::MAX, name.clone()),
    }
}

/// Gives custom options their full names, and joins the parts of each into one aggregate.
pub(super) fn normalize_options(scope: &str, options: &mut Vec<Setting>, symbols: &Symbols) {
    let mut marked = Vec::new();
    for mut option in take(options) {
        let found = option.custom.then(|| symbols.find_extension(scope, &option.name)).flatten();
        let mut single = false;
        if let Some((full_name, symbol)) = found {
            option.name = full_name;
            for step in take(&mut option.path).into_iter().rev() {
                let key = step.replace('(', "[").replace(')', "]");
                option.value = Literal::Map(vec![(key, option.value)]);
            }
            single = matches!(symbol.declared, Declared::Extension { repeated: false });
        }
        marked.push((option, single));
    }
    marked.sort_by(|(a, _), (b, _)| a.name.cmp(&b.name));
    for (option, single) in marked {
        let same = |last: &&mut Setting| single && last.custom && last.name == option.name;
        match (options.last_mut().filter(same).map(|last| &mut last.value), option.value) {
            (Some(Literal::Map(earlier)), Literal::Map(more)) => earlier.extend(more),
            (Some(earlier), value) => *earlier = value,
            (None, value) => options.push(Setting { value, ..option }),
        }
    }
    options.iter_mut().for_each(|option| normalize_literal(scope, &mut option.value, symbols));
}

fn normalize_literal(scope: &str, literal: &mut Literal, symbols: &Symbols) {
    match literal {
        Literal::Text(_) => {}
        Literal::Word(word) => {
            if let Some(number) = integer(word) {
                *word = number.to_string();
            } else if let Ok(number) = word.trim_end_matches(['f', 'F']).parse::<f64>()
                && number.is_finite()
            {
                *word = number.to_string();
            }
        }
        Literal::List(items) => {
            items.iter_mut().for_each(|item| normalize_literal(scope, item, symbols));
        }
        Literal::Map(entries) => {
            let mut sorted: BTreeMap<String, Vec<Literal>> = BTreeMap::new();
            for (key, mut value) in take(entries) {
                normalize_literal(scope, &mut value, symbols);
                let extension = key.strip_prefix('[').and_then(|key| key.strip_suffix(']'));
                let found = extension.and_then(|name| symbols.find_extension(scope, name));
                let key = found.map_or(key, |(full_name, _)| format!("[{full_name}]"));
                sorted.entry(key).or_default().extend(value.into_items());
            }
            for (key, mut items) in sorted {
                let value = if items.len() > 1 { Some(Literal::List(items)) } else { items.pop() };
                entries.extend(value.map(|value| (key, value)));
            }
        }
    }
}
