//! Checks that the masks and the lists of columns hide all that they name.
//!
//! A validation describes each table in a [`Preview`], and asks [`Unmatched`]. A task calls [`check_start`] before it
//! sends an offset.

use crate::key_hashes::{self, KeyHashes};
use crate::mask::Mask;
use crate::settings::{COLUMN_EXCLUDE, Common};
use crate::task::Warnings;
use headwater_connector::internal::Pattern;
use headwater_connector::{Batch, Error, Finding, Json, Progress, SourceContext, async_trait};

/// The names of a captured table and of its columns.
pub struct Names {
    /// The schema or database, and the table.
    pub table: [String; 2],
    pub columns: Vec<String>,
    /// The columns of its records' key.
    pub key: Vec<String>,
}

/// Whether [`check_start`] has anything to check.
pub fn needs_check(common: &Common, offset: Option<&Json>) -> bool {
    common.withholding_setting().is_some()
        || offset.is_some_and(|it| it.get(key_hashes::FIELD).is_some())
}

/// Stops a task whose keys would expose a column, or would differ from those in their topics. Returns the tables that
/// the source must pass to [`Warnings::refill`].
pub async fn check_start(
    common: &Common,
    (context, warnings): (&dyn SourceContext, &Warnings<'_>),
    offset: Option<&Json>,
    tables: &[Names],
) -> Result<Vec<String>, Error> {
    let mut unmatched = Unmatched::new(common);
    for Names { table, columns, key } in tables {
        let table = table.join(".");
        for column in key {
            check_key_column(common, &format!("{table}.{column}"))?;
        }
        for column in columns {
            unmatched.see(&format!("{table}.{column}"), true);
        }
    }
    for finding in unmatched.findings() {
        warnings.add(finding.message);
    }
    let hashes = KeyHashes::load(offset)?;
    let (mut empty, mut filled) = (Vec::new(), Vec::new());
    for names in tables.iter().filter(|it| hashes.has_changed(common, it)) {
        let topic = common.topic(&names.table.each_ref().map(String::as_str));
        match context.first_timestamp(&topic).await? {
            Some(_) => filled.push(topic.to_string()),
            None => empty.push(names.table.join(".")),
        }
    }
    let (name, topics) = (context.name(), filled.join(" "));
    if offset.is_none() {
        // After a reset of the offsets, the topics may well have the same hashes.
        if !filled.is_empty() {
            warnings.add(format!(
                "records in {topics} are older than the connector's offsets: if their keys lack today's hash, recreate \
                 those topics, empty their copies, and reset the offsets"
            ));
        }
        Ok(Vec::new())
    } else if common.has_router && !(empty.is_empty() && filled.is_empty()) {
        empty.append(&mut filled);
        Err(Error::fatal(format!(
            "the keys of {} get another hash than before, so each row would have two keys, and the old ones may be in \
             clear text: delete the topics to which the transforms send those records, empty their copies, and run \
             `headwater connector stop {name} && headwater connector offsets {name} --reset --execute && headwater \
             connector resume {name}`",
            empty.join(", ")
        )))
    } else if !filled.is_empty() {
        Err(Error::fatal(format!(
            "the keys in {topics} are in clear text, or have another hash than the config gives, so each row would \
             have two keys: empty the copies of those topics, and refill them with `headwater topic delete {topics} && \
             headwater connector restart {name}`"
        )))
    } else {
        Ok(empty)
    }
}

/// Refuses a column of a key that the config hides without a hash. Only its type tells whether a truncation applies.
pub(crate) fn check_key_column(common: &Common, name: &str) -> Result<(), Error> {
    match common.masks.find(name) {
        Some(Mask::Hash { .. }) => Ok(()),
        Some(Mask::Stars(_)) => Err(exposed_key(name, "is masked with asterisks")),
        _ if common.columns.excludes(name) => Err(exposed_key(name, "is in column.exclude.list")),
        _ if !common.columns.allows(name) => {
            Err(exposed_key(name, "is missing from column.include.list"))
        }
        _ => Ok(()),
    }
}

pub(crate) fn exposed_key(name: &str, fact: &str) -> Error {
    Error::fatal(format!(
        "the column {name} {fact}, but each record's key would show it: hash it with \
         column.mask.hash.v2.SHA-256.with.salt.SALT instead, or choose another key with message.key.columns and refill \
         a topic that has records; if it is no secret, stop hiding it"
    ))
}

/// Finds the expressions that hide no column, because a mistyped name lets its column through.
pub struct Unmatched<'a> {
    left: Vec<Expression<'a>>,
    has_seen_column: bool,
}

struct Expression<'a> {
    setting: &'a str,
    text: &'a str,
    pattern: &'a Pattern,
    is_truncation: bool,
}

impl<'a> Unmatched<'a> {
    pub fn new(common: &'a Common) -> Self {
        let mut left = Vec::new();
        for rule in &common.masks.0 {
            let is_truncation = matches!(rule.mask, Mask::Truncate(_));
            for (text, pattern) in rule.columns.expressions() {
                left.push(Expression { setting: &rule.setting, text, pattern, is_truncation });
            }
        }
        for (text, pattern) in common.columns.exclude.expressions() {
            // An exclusion such as `.*password` is a precaution for all tables.
            if !text.starts_with(".*") {
                left.push(Expression {
                    setting: COLUMN_EXCLUDE.name,
                    text,
                    pattern,
                    is_truncation: false,
                });
            }
        }
        Self { left, has_seen_column: false }
    }

    /// Takes the full name of a captured column.
    pub fn see(&mut self, column: &str, can_truncate: bool) {
        self.has_seen_column = true;
        self.left.retain(|it| !it.pattern.may_match(column) || (it.is_truncation && !can_truncate));
    }

    /// A connector may precede all of its tables, and then has no findings.
    pub fn findings(self) -> Vec<Finding> {
        if !self.has_seen_column {
            return Vec::new();
        }
        let finding = |Expression { setting, text, is_truncation, .. }: Expression<'_>| {
            let kind = if is_truncation { " with text or bytes" } else { "" };
            let message = format!(
                "'{text}' hides nothing, because it matches no captured column{kind}: write the full name, as in \
                 SCHEMA.TABLE.COLUMN; to cover a rename, write SCHEMA.TABLE.(OLD|NEW)"
            );
            Finding::new(setting, message)
        };
        self.left.into_iter().map(finding).collect()
    }
}

/// Stands for the worker while a validation describes tables.
#[derive(Default)]
pub struct Preview(Progress);

#[async_trait]
impl SourceContext for Preview {
    fn name(&self) -> &str {
        "validation"
    }

    fn task(&self) -> (usize, usize) {
        (0, 1)
    }

    fn progress(&self) -> &Progress {
        &self.0
    }

    async fn offset(&self, _: &Json) -> Result<Option<Json>, Error> {
        Ok(None)
    }

    async fn send(&self, _: Batch) -> Result<(), Error> {
        Err(Error::fatal("a validation sends no records"))
    }

    fn committed(&self, _: &Json) -> Option<Json> {
        None
    }
}
