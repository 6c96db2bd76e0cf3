//! Chooses the tables, their task and their position columns.

use crate::settings::*;
use headwater_connector::internal::Pattern;
use headwater_connector::{Error, Finding, Setting, Settings};
use std::collections::BTreeMap;
use std::fmt;

/// JDBC's names for the types of tables.
const TYPES: [&str; 5] =
    ["TABLE", "VIEW", "PARTITIONED TABLE", "MATERIALIZED VIEW", "FOREIGN TABLE"];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TableId {
    /// In MySQL it is the database.
    pub schema: String,
    pub name: String,
}

impl TableId {
    /// PostgreSQL's database may stand before the schema.
    fn is_named(&self, entry: &str) -> bool {
        let Self { schema, name } = self;
        let before = |q: &&str| entry.strip_suffix(&format!("{q}{schema}{q}.{q}{name}{q}"));
        let quotes = ["", "\"", "`"];
        entry == name
            || quotes.iter().filter_map(before).any(|it| it.is_empty() || it.ends_with('.'))
    }
}

impl fmt::Display for TableId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.schema, self.name)
    }
}

pub(crate) struct Selection<'a> {
    settings: &'a Settings,
    types: Vec<String>,
    include: Vec<Pattern>,
    exclude: Vec<Pattern>,
    id_mapping: Vec<(Pattern, &'a str)>,
    time_mapping: Vec<(Pattern, &'a str)>,
}

impl<'a> Selection<'a> {
    /// An expression may begin with `database`, as the names of PostgreSQL's newer Java drivers do.
    pub(crate) fn new(settings: &'a Settings, database: Option<&str>) -> Result<Self, Finding> {
        let types: Vec<_> = settings.list(TABLE_TYPES).iter().map(|it| it.to_uppercase()).collect();
        if let Some(other) = types.iter().find(|it| !TYPES.contains(&it.as_str())) {
            let rule = format!("'{other}' is not one of {}", TYPES.join(", "));
            return Err(Finding::new(TABLE_TYPES.name, rule));
        }
        let pattern =
            |of: Setting, text| Pattern::whole(text).map_err(|it| Finding::new(of.name, it));
        let patterns = |of| -> Result<Vec<_>, _> {
            let forms = |text: &'a str| {
                let short = database.and_then(|it| text.strip_prefix(it)?.strip_prefix(r"\."));
                short.filter(|it| it.contains(r"\.")).into_iter().chain([text])
            };
            settings.list(of).into_iter().flat_map(forms).map(|it| pattern(of, it)).collect()
        };
        let mapping = |of: Setting| -> Result<Vec<_>, Finding> {
            let entry = |entry: &'a str| match entry.rsplit_once(':') {
                Some((tables, columns)) if !columns.trim_matches([' ', '[', ']']).is_empty() => {
                    Ok((pattern(of, tables.trim())?, columns.trim_matches([' ', '[', ']'])))
                }
                _ => Err(Finding::new(of.name, format!("'{entry}' names no column after a colon"))),
            };
            settings.list(of).into_iter().map(entry).collect()
        };
        Ok(Self {
            settings,
            types,
            include: patterns(INCLUDE)?,
            exclude: patterns(EXCLUDE)?,
            id_mapping: mapping(ID_MAPPING)?,
            time_mapping: mapping(TIME_MAPPING)?,
        })
    }

    /// The tables that pass all filters. Each of the `listed` ones comes with its type.
    pub(crate) fn select(&self, listed: Vec<(TableId, String)>) -> Result<Vec<TableId>, Error> {
        let (whitelist, blacklist) = (self.settings.list(WHITELIST), self.settings.list(BLACKLIST));
        let mut by_name = BTreeMap::new();
        for (table, _) in listed.into_iter().filter(|(_, kind)| self.types.contains(kind)) {
            let full = table.to_string();
            let is_selected = (whitelist.is_empty()
                || whitelist.iter().any(|it| table.is_named(it)))
                && !blacklist.iter().any(|it| table.is_named(it))
                && (self.include.is_empty() || self.include.iter().any(|it| it.matches(&full)))
                && !self.exclude.iter().any(|it| it.may_match(&full));
            if is_selected && let Some(other) = by_name.insert(table.name.clone(), table) {
                return Err(Error::fatal(format!(
                    "the tables {other} and {full} would share a topic: name one of them with its schema in table.whitelist, or set schema.pattern"
                )));
            }
        }
        Ok(by_name.into_values().collect())
    }

    /// A message if the filters name a table that is not among the `selected` ones, or select none.
    pub(crate) fn missing(&self, selected: &[TableId]) -> Option<Finding> {
        let mut missing = self.settings.list(WHITELIST);
        missing.retain(|entry| !selected.iter().any(|table| table.is_named(entry)));
        let fix = "check the names, table.types and the other filters, and that the user has the permission SELECT";
        if !missing.is_empty() {
            let message = format!("no table is found for {}: {fix}", missing.join(", "));
            return Some(Finding::new(WHITELIST.name, message));
        }
        let message = format!("no table is selected: {fix}");
        selected.is_empty().then(|| Finding::new(INCLUDE.name, message))
    }

    /// The task of a table. It depends on no other table, so the tasks agree even if they list the tables at different times.
    pub(crate) fn task_of(&self, table: &TableId, tasks: usize) -> usize {
        let listed = self.settings.list(WHITELIST).iter().position(|it| table.is_named(it));
        listed.unwrap_or_else(|| crc32fast::hash(table.name.as_bytes()) as usize) % tasks.max(1)
    }

    /// Without a name, the table's auto-increment column counts.
    pub(crate) fn id_column(&self, table: Option<&TableId>) -> Result<Option<&'a str>, Finding> {
        Ok(mapped(ID_MAPPING, &self.id_mapping, table)?.or(self.settings.get(ID_COLUMN)))
    }

    pub(crate) fn time_columns(&self, table: Option<&TableId>) -> Result<Vec<&'a str>, Finding> {
        Ok(match mapped(TIME_MAPPING, &self.time_mapping, table)? {
            Some(columns) => columns.split('|').map(str::trim).collect(),
            None => self.settings.list(TIME_COLUMNS),
        })
    }
}

fn mapped<'a>(
    setting: Setting,
    mapping: &[(Pattern, &'a str)],
    table: Option<&TableId>,
) -> Result<Option<&'a str>, Finding> {
    let Some(table) = table.filter(|_| !mapping.is_empty()) else { return Ok(None) };
    let mut matching = mapping.iter().filter(|(pattern, _)| pattern.matches(&table.to_string()));
    match (matching.next(), matching.next()) {
        (Some((_, columns)), None) => Ok(Some(columns)),
        _ => Err(Finding::new(
            setting.name,
            format!("the table {table} must match exactly one entry"),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::tests::settings;

    fn select(more: &[(&str, &str)]) -> Result<String, Error> {
        let listed =
            [("a", "x", "TABLE"), ("b", "x", "TABLE"), ("a", "y", "TABLE"), ("a", "v", "VIEW")]
                .map(|(schema, name, kind)| {
                    (TableId { schema: schema.into(), name: name.into() }, kind.into())
                });
        let tables =
            Selection::new(&settings(more), Some("shop")).unwrap().select(listed.into())?;
        Ok(tables.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn every_filter_applies() {
        assert!(select(&[]).unwrap_err().to_string().contains("a.x and b.x"));
        for (more, expected) in [
            (&[("table.whitelist", r#""b"."x", y, v"#)][..], "b.x a.y"),
            (&[("table.blacklist", "x"), ("table.types", "table,view")], "a.v a.y"),
            (&[("table.include.list", r"a\..*"), ("table.exclude.list", ".*y")], "a.x"),
            (&[("table.whitelist", "x"), ("table.blacklist", "`a`.`x`")], "b.x"),
            (&[("table.blacklist", "shop.a.x, data.y")], "b.x a.y"),
            (&[("table.exclude.list", r"shop\.a\..*")], "b.x"),
            (&[("table.include.list", r"(?!a\.).*")], "b.x"),
        ] {
            assert_eq!(select(more).unwrap(), expected, "{more:?}");
        }
    }

    #[test]
    fn a_table_matches_exactly_one_mapping() {
        let settings = settings(&[("timestamp.columns.mapping", "a.*:[up|made], .*y:[at]")]);
        let selection = Selection::new(&settings, None).unwrap();
        let of = |schema: &str, name: &str| {
            selection.time_columns(Some(&TableId { schema: schema.into(), name: name.into() }))
        };
        assert_eq!(of("a", "x"), Ok(vec!["up", "made"]));
        assert!(of("a", "y").is_err() && of("b", "x").is_err());
    }
}
