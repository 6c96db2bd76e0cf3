//! `CREATE TABLES FROM CONNECTOR`. The server asks Connect for the tables, and one decision declares all of them.

use super::create::check_columns;
use super::replace::{self, Origin};
use super::{Decision, Environment, NewTopic, Properties};
use crate::scope::is_reserved;
use crate::{Catalog, Cdc, Change, Source};
use headwater_sql_formats::{CdcField, Format, FormatSpec, cdc_fields};
use headwater_sql_syntax::{
    Column, CreateTables, Identifier, Name, SourceKind, SqlError, SqlType, Statement,
};
use serde::Deserialize;
use serde_json::Value as Json;
use std::collections::{BTreeMap, BTreeSet};

/// The digits of a `numeric` without a precision. A division in PostgreSQL gives at most 20 after the point, as a rule.
const NUMERIC_WHOLE_DIGITS: u32 = 38;
const NUMERIC_SCALE: u32 = 20;
const NUMERIC_SCALE_MAX: u32 = 200;

/// The answer lists so many tables, and has so many warnings about them.
const LISTED_MAX: usize = 100;

/// Connect's answer to `GET /connectors/NAME/tables`.
#[derive(Deserialize)]
pub struct Captured {
    key_converter: Converter,
    value_converter: Converter,
    tables: Vec<Table>,
}

#[derive(Deserialize)]
struct Converter {
    class: String,
    has_schemas: bool,
}

#[derive(Deserialize)]
struct Table {
    name: String,
    records: Option<Records>,
    /// The reason why there are no `records`.
    #[serde(default)]
    error: String,
}

#[derive(Deserialize)]
struct Records {
    /// The schema or database, and the table.
    names: [String; 2],
    topic: String,
    new_topic: Option<TopicRule>,
    primary_key: Vec<String>,
    key: Option<Json>,
    row: Json,
    is_envelope: bool,
    has_deleted_field: bool,
    padded: BTreeSet<String>,
    placeholder: Option<String>,
    differences: Vec<String>,
}

#[derive(Deserialize)]
struct TopicRule {
    partitions: Option<i32>,
    replicas: Option<i16>,
    configs: BTreeMap<String, String>,
}

impl Captured {
    /// The topic of each table with a key, and whether Connect has named the settings to create it.
    pub fn topics(&self) -> impl Iterator<Item = (&String, bool)> {
        let records = self.tables.iter().filter_map(|it| it.records.as_ref());
        records.filter(|it| it.key.is_some()).map(|it| (&it.topic, it.new_topic.is_some()))
    }

    /// Leaves out the tables of each topic for which `obstacle` gives a reason.
    pub fn leave_out(&mut self, obstacle: impl Fn(&str) -> Option<String>) {
        for table in &mut self.tables {
            if let Some(error) = table.records.as_ref().and_then(|it| obstacle(&it.topic)) {
                (table.records, table.error) = (None, error);
            }
        }
    }

    /// The tables by their topic.
    fn groups(&self) -> BTreeMap<&str, Vec<(&str, &Records)>> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for (name, it) in self.tables.iter().filter_map(|it| Some((&it.name, it.records.as_ref()?)))
        {
            groups.entry(it.topic.as_str()).or_default().push((name.as_str(), it));
        }
        groups
    }
}

/// Decides `CREATE TABLES`. The environment has the existing ones among the [topics](Captured::topics).
///
/// # Errors
/// A name is taken, or no table can be declared.
pub fn plan_tables(
    create: &CreateTables,
    captured: &Captured,
    catalog: &Catalog,
    environment: &Environment<'_>,
) -> Result<Decision, SqlError> {
    let known = ["PREFIX", "NUMERIC_SCALE"].map(str::to_owned);
    let (properties, at) = (Properties::checked(&create.properties, &known)?, &create.connector);
    let prefix = properties.text("PREFIX").unwrap_or_default();
    let expected = format!("a whole number up to {NUMERIC_SCALE_MAX}");
    let scale = |text: &str| text.parse().ok().filter(|it| *it <= NUMERIC_SCALE_MAX);
    let scale = properties.parse("NUMERIC_SCALE", &expected, scale)?.unwrap_or(NUMERIC_SCALE);
    let declarer = Declarer {
        captured,
        numeric: SqlType::Decimal { precision: NUMERIC_WHOLE_DIGITS + scale, scale },
        sql: Statement::CreateTables(create.clone()).to_string(),
    };
    let left_out = |table: &str, reason: &str| format!("{table} is left out: {reason}.");
    let failed = captured.tables.iter().filter(|it| it.records.is_none());
    let mut warnings = Vec::from_iter(failed.map(|it| left_out(&it.name, &it.error)));
    let (groups, mut decision) = (captured.groups(), Decision::default());
    let mut counts = BTreeMap::<_, usize>::new();
    groups.values().for_each(|it| *counts.entry(short_name(it).to_uppercase()).or_default() += 1);
    let (mut names, mut created, mut replaced) = (BTreeSet::new(), Vec::new(), Vec::new());
    for (topic, group) in &groups {
        let Some((_, records)) = group.first() else { continue };
        let tables = Vec::from_iter(group.iter().map(|it| it.0)).join(", ");
        let (short, [schema, _]) = (short_name(group), &records.names);
        let mut name = Name::new(format!("{prefix}{short}").to_uppercase());
        let is_ambiguous = counts.get(&short.to_uppercase()) > Some(&1)
            && catalog.find_source(&name)?.is_none_or(|it| it.topic != *topic);
        if is_ambiguous {
            name = Name::new(format!("{prefix}{schema}_{short}").to_uppercase());
        }
        let old = catalog.find_source(&name)?;
        let is_own = old.is_some_and(|it| it.topic == *topic);
        match old {
            Some(old) if create.or_replace && is_own && old.cdc.is_some() => {}
            Some(_) if create.if_not_exists && is_own => {
                names.insert(name.text);
                continue;
            }
            Some(old) if create.if_not_exists => {
                warnings.push(left_out(&tables, &format!("{} exists; set PREFIX", old.title())));
                continue;
            }
            Some(old) => {
                let fix = "add IF NOT EXISTS to keep it, or WITH (PREFIX='..') for other names";
                return Err(at.error(format!("{} exists already: {fix}", old.title())));
            }
            None => {}
        }
        let mut notes = Vec::new();
        let declared = declarer.source(&name.text, group, &mut notes).and_then(|source| {
            let checked =
                old.map_or(Ok(()), |old| replace::check_source(old, &source, Origin::Registry));
            checked.map_err(|error| error.message)?;
            if !names.insert(name.text.clone()) {
                return Err(format!("another table has the name {name}; rename one of them"));
            }
            Ok(source)
        });
        let source = match declared {
            Ok(source) => source,
            Err(reason) => {
                warnings.push(left_out(&tables, &reason));
                continue;
            }
        };
        notes.extend(old.and_then(|old| note_on_rename(old, &source)));
        notes.extend(
            is_ambiguous.then(|| format!("is {tables}, because several tables are called {short}")),
        );
        let differences = BTreeSet::from_iter(group.iter().flat_map(|it| &it.1.differences));
        notes.extend(differences.iter().map(|it| format!("may differ from the database: {it}")));
        warnings.extend(notes.iter().map(|note| format!("The table {name} {note}.")));
        if !environment.topics.contains_key(*topic) {
            let rule = records.new_topic.as_ref();
            let rule =
                rule.ok_or_else(|| at.error(format!("the topic '{topic}' does not exist")))?;
            decision.create_topics.push(NewTopic {
                name: source.topic.clone(),
                partitions: rule.partitions.unwrap_or(-1),
                replicas: rule.replicas,
                inherits_replicas: false,
                configs: rule.configs.clone().into_iter().collect(),
            });
        }
        decision.changes.push(Change::source(&source)?);
        decision.reads.push(source.topic);
        if old.is_some() { &mut replaced } else { &mut created }.push(name.to_string());
    }
    let more = warnings.len().saturating_sub(LISTED_MAX);
    warnings.truncate(LISTED_MAX);
    warnings.extend((more > 0).then(|| format!("There are {more} more warnings.")));
    if names.is_empty() {
        let none = "It captures none: check its include lists, and the permissions of its user.";
        let reasons = if warnings.is_empty() { none.to_owned() } else { warnings.join(" ") };
        return Err(at.error(format!("the connector {at} has no table to declare. {reasons}")));
    }
    let sentences = [sentence("Created", &created), sentence("Replaced", &replaced)];
    let message = sentences.into_iter().flatten().reduce(|all, it| format!("{all} {it}"));
    let message = message.unwrap_or_else(|| "Nothing changed, because the tables exist.".into());
    Ok(Decision { message, warnings, ..decision })
}

/// A column that has gone and one that has come may be the same, and older records have only its old name.
fn note_on_rename(old: &Source, new: &Source) -> Option<String> {
    let only_in = |one: &Source, other: &Source| {
        let mut names = one.columns.iter().map(|it| &it.name);
        let name = names.find(|name| other.columns.iter().all(|it| it.name != **name))?;
        Some(Identifier(name).to_string())
    };
    let (gone, added) = (only_in(old, new)?, only_in(new, old)?);
    Some(format!(
        "has lost the column {gone} and gained {added}. If that was a rename, {added} is NULL in \
         older rows until the connector takes a new snapshot of the table"
    ))
}

/// The table's name. Several tables in one topic get the last part of the topic's name.
fn short_name<'a>(group: &[(&str, &'a Records)]) -> &'a str {
    match group {
        [(_, Records { names: [_, table], .. })] => table,
        _ => group.first().and_then(|it| it.1.topic.rsplit('.').next()).unwrap_or_default(),
    }
}

fn sentence(verb: &str, names: &[String]) -> Option<String> {
    Some(match names {
        [] => return None,
        [name] => format!("{verb} the table {name}."),
        _ if names.len() > LISTED_MAX => format!("{verb} {} tables.", names.len()),
        _ => format!("{verb} the tables {}.", names.join(", ")),
    })
}

struct Declarer<'a> {
    captured: &'a Captured,
    numeric: SqlType,
    sql: String,
}

impl Declarer<'_> {
    /// The table for the records of one topic, or the reason why there is none. `notes` gets its remarkable columns.
    fn source(
        &self,
        name: &str,
        group: &[(&str, &Records)],
        notes: &mut Vec<String>,
    ) -> Result<Source, String> {
        let (_, records) = group.first().ok_or("it has no records")?;
        let [keys, values] = self.fields(records)?;
        let is_key_bare = records.key.as_ref().is_some_and(|it| it.get("fields").is_none());
        let shape = |fields: [&Vec<CdcField>; 2]| {
            let of = |it: &CdcField| (it.name.clone(), it.ty.clone(), it.exact.clone());
            fields.map(|all| Vec::from_iter(all.iter().map(of)))
        };
        for (_, other) in group.iter().skip(1) {
            let is_same = shape(self.fields(other)?.each_ref()) == shape([&keys, &values]);
            if !is_same || keys.len() <= records.primary_key.len() {
                return Err(format!(
                    "they share the topic {}, and their columns differ or their keys may collide; give \
                     each its own topic, or route equal tables with ByLogicalTableRouter",
                    records.topic
                ));
            }
        }
        let Captured { key_converter, value_converter, .. } = self.captured;
        let mut key_format = FormatSpec::new(key_converter.format("key", &keys, is_key_bare)?);
        let value_format = value_converter.format("value", &values, false)?;
        let mut counts = BTreeMap::<_, usize>::new();
        keys.iter()
            .chain(&values)
            .for_each(|it| *counts.entry(it.name.to_uppercase()).or_default() += 1);
        let (mut columns, mut padded) = (Vec::new(), BTreeSet::new());
        for (index, CdcField { name: field, ty, exact, .. }) in
            keys.iter().chain(&values).enumerate()
        {
            let upper = field.to_uppercase();
            let keeps_case = is_reserved(&upper) || counts.get(&upper) > Some(&1);
            let name = if keeps_case { field.clone() } else { upper };
            padded.extend(records.padded.contains(field).then(|| name.clone()));
            if let Some((ty, times)) = exact {
                key_format.times.insert(name.clone(), times.clone());
                notes.push(format!(
                    "has the key column {} as {ty}, because milliseconds could merge its rows; the \
                     column compares as a time, and CAST converts it",
                    Identifier(&name)
                ));
            }
            match ty.clone() {
                Ok(ty) if index < keys.len() => columns.push(Column::key(name, ty)),
                Ok(ty) => columns.push(Column::value(name, ty)),
                Err(error) if index < keys.len() => return Err(format!("{field}: {error}")),
                Err(error) => {
                    notes.push(format!("lacks the column {}: {error}", Identifier(&name)))
                }
            }
        }
        let row = cdc_fields(&records.row.to_string(), &self.numeric).unwrap_or_default();
        let row = || row.iter().filter(|it| it.ty.is_ok());
        let place = |key: &CdcField| row().position(|it| it.name == key.name).unwrap_or(usize::MAX);
        let key_places = keys.iter().map(place).collect();
        let (is_envelope, placeholder) = (records.is_envelope, records.placeholder.clone());
        let source = Source {
            name: name.to_owned(),
            kind: SourceKind::Table,
            columns,
            topic: records.topic.clone(),
            key_format,
            value_format: FormatSpec::new(value_format),
            window: None,
            timestamp: None,
            read_only: true,
            sql: self.sql.clone(),
            generated_key: None,
            cdc: Some(Cdc { is_envelope, is_key_bare, padded, placeholder, key_places }),
        };
        check_columns(&source).map_err(|error| error.message)?;
        Ok(source)
    }

    /// The fields of the key, and the other fields of the row.
    fn fields(&self, records: &Records) -> Result<[Vec<CdcField>; 2], String> {
        let fields = |schema: &Json| {
            cdc_fields(&schema.to_string(), &self.numeric).ok_or("SQL cannot read its schema")
        };
        let no_key = "it has no primary key; add one, or name its key in message.key.columns";
        let (mut keys, mut values) =
            (fields(records.key.as_ref().ok_or(no_key)?)?, fields(&records.row)?);
        if let [bare] = keys.as_mut_slice()
            && bare.name.is_empty()
        {
            let [name] = records.primary_key.as_slice() else {
                return Err(
                    "a transform keeps only a part of its key; remove that transform".into()
                );
            };
            bare.name.clone_from(name);
        }
        values.retain(|field| {
            keys.iter().all(|key| key.name != field.name)
                && !(records.has_deleted_field && field.name == "__deleted")
        });
        // Only a key needs all digits of a time.
        for key in &mut keys {
            if let Some((ty, _)) = &key.exact {
                key.ty = Ok(ty.clone());
            }
        }
        values.iter_mut().for_each(|it| it.exact = None);
        Ok([keys, values])
    }
}

impl Converter {
    fn format(&self, part: &str, fields: &[CdcField], is_bare: bool) -> Result<Format, String> {
        let has_only = |ty| is_bare && fields.iter().all(|it| it.ty.as_ref() == Ok(&ty));
        if let Some(field) = fields.iter().find(|it| it.needs_schema && !self.has_schemas) {
            return Err(format!(
                "only a schema tells the unit or the scale of {}; set {part}.converter.schemas.enable=true",
                field.name
            ));
        }
        Ok(match self.class.as_str() {
            // SQL takes the whole envelope for a text.
            "org.apache.kafka.connect.json.JsonConverter"
                if !(self.has_schemas && has_only(SqlType::String)) =>
            {
                Format::Json
            }
            "io.confluent.connect.avro.AvroConverter" => Format::Avro,
            "io.confluent.connect.json.JsonSchemaConverter" => Format::JsonSr,
            "org.apache.kafka.connect.storage.StringConverter" if has_only(SqlType::String) => {
                Format::Kafka
            }
            "org.apache.kafka.connect.converters.IntegerConverter"
                if has_only(SqlType::Integer) =>
            {
                Format::Kafka
            }
            "org.apache.kafka.connect.converters.LongConverter" if has_only(SqlType::BigInt) => {
                Format::Kafka
            }
            class => {
                return Err(format!(
                    "SQL cannot read its {part} from {class}; keep the {part} a struct, and set \
                     {part}.converter to JsonConverter, AvroConverter or JsonSchemaConverter"
                ));
            }
        })
    }
}
