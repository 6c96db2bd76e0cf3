//! One side of a join, and the moves that bring its rows to the partitions of their partners.
//!
//! A producer chooses a partition by the key's bytes in the topic's format. The same key in
//! another format lies in another partition, so each side remembers which bytes placed its rows.

use super::key::KeyConversion;
use crate::data::{Key, Row, Rows};
use crate::relation::{Context, Input};
use crate::{Calculation, Scope, Source, Windowing};
use headwater_formats::Value;
use headwater_sql_formats::FormatSpec;
use headwater_sql_syntax::{Expr, SourceKind, SqlError};
use headwater_streams::{Stream, Table};

/// A source, or the result of the joins so far.
pub(super) struct Side {
    pub content: Content,
    pub kind: SourceKind,
    pub scope: Scope,
    /// For each value of the key: the expressions that equal it, the oldest first.
    pub keys: Vec<Vec<Expr>>,
    /// The last step was a FULL join, so each of these expressions can be NULL while the key is not.
    pub is_full: bool,
    /// The expressions in `keys` that an outer join can have set to NULL.
    pub nullable_keys: Vec<Expr>,
    pub key_format: FormatSpec,
    pub window: Option<Windowing>,
    /// The name of the first source.
    pub name: String,
    /// `None` after a join of sides with different counts.
    pub partitions: Option<i32>,
    /// `None` if one key can lie in several partitions, as it can when it carries the id of a schema.
    placement: Option<Placement>,
    /// The source's topic, until the first join has placed the rows.
    topic: Option<String>,
    /// The rows must pass a repartition topic, wherever they lie.
    is_displaced: bool,
}

/// The rows of a side.
pub(super) enum Content {
    Rows(Rows),
    /// A join of tables. The next step reads the stores below it, and needs no further one.
    Table(Table<Key, Row>),
}

/// The bytes that choose the partition of a key.
#[derive(Clone)]
pub(super) enum Placement {
    /// The bytes of the key in this source's topic, without a window.
    Topic(Box<Source>),
    /// The bytes of [`Key`].
    Internal,
}

impl PartialEq for Placement {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Topic(one), Self::Topic(other)) => one.key_format == other.key_format,
            (Self::Internal, Self::Internal) => true,
            _ => false,
        }
    }
}

impl Side {
    pub fn new(cx: &Context<'_>, input: Input) -> Result<Self, SqlError> {
        let Input { relation, source, partitions, .. } = input;
        let is_placed = cx.is_placed(&source)?;
        let fields = &relation.scope.fields;
        let exprs = |holders: &Vec<usize>| {
            holders.iter().filter_map(|index| Some(fields.get(*index)?.expr())).collect()
        };
        Ok(Self {
            content: Content::Rows(relation.rows.assume_partitioned()),
            kind: relation.kind,
            keys: relation.keys.iter().map(exprs).collect(),
            is_full: false,
            nullable_keys: Vec::new(),
            is_displaced: false,
            scope: relation.scope,
            key_format: relation.key_format,
            window: relation.window,
            name: source.name.clone(),
            partitions: Some(partitions),
            topic: Some(source.topic.clone()),
            placement: is_placed.then(|| Placement::Topic(source.into())),
        })
    }

    pub fn placement(&self) -> Option<&Placement> {
        self.placement.as_ref()
    }

    /// Whether the rows must move even to reach their [`placement`](Self::placement).
    pub fn must_move(&self, cx: &Context<'_>) -> bool {
        self.is_displaced || self.topic.as_ref().is_some_and(|topic| cx.must_repartition(topic))
    }

    /// Makes the next [`move_to`](Self::move_to) repartition the rows.
    pub fn displace(&mut self) {
        (self.is_displaced, self.placement) = (true, None);
    }

    /// Changes the keys of a table. A row that can have no partner leaves it.
    pub fn convert_keys(&mut self, conversion: KeyConversion) {
        let rows = self.rows().flat_map(move |key, row| Some((conversion.apply(key)?, row)));
        self.content = Content::Rows(rows);
        self.displace();
    }

    /// Removes the rows in which a value is NULL.
    pub fn remove_nulls(&mut self, value: Calculation) {
        let has_value = move |row: &Row| value.value(&row.0) != Value::Null;
        self.content = match &self.content {
            Content::Table(table) => Content::Table(table.filter(move |_, row| has_value(row))),
            Content::Rows(rows) => {
                Content::Rows(rows.filter(move |_, row| row.as_ref().is_none_or(&has_value)))
            }
        };
    }

    /// Whether the rows already have this expression as their whole key.
    pub fn has_key(&self, expr: &Expr) -> bool {
        let can_be_null = self.is_full && self.kind == SourceKind::Stream;
        matches!(self.keys.as_slice(), [equals] if equals.contains(expr) && !can_be_null)
    }

    /// Gives the keys the other side's length of window, because windows match by their start.
    pub fn take_window(&mut self, other: Option<Windowing>) {
        let size_of = |window: Option<Windowing>| window?.size_ms();
        let Some(size_ms) = size_of(other).filter(|size| Some(*size) != size_of(self.window))
        else {
            return;
        };
        let rows = self.rows().map(move |key: Key, row| {
            let window = key.window.map(|(start, _)| (start, start.saturating_add(size_ms)));
            (Key { window, ..key }, row)
        });
        self.content = Content::Rows(rows.assume_partitioned());
    }

    /// Sends the rows through the topic `NAME-repartition`, unless they keep their key and place.
    pub fn move_to(
        &mut self,
        cx: &Context<'_>,
        name: &str,
        target: &Placement,
        new_key: Option<Calculation>,
    ) -> Result<(), SqlError> {
        let topic = self.topic.take();
        let stays = || topic.as_ref().is_none_or(|topic| cx.read_in_place(topic));
        let rows = match new_key {
            None if self.placement() == Some(target) && stays() => return Ok(()),
            None => self.rows(),
            Some(key) => {
                self.stream().map(move |_, row| (Key::new(vec![key.value(&row.0)]), Some(row)))
            }
        };
        self.content = Content::Rows(match target {
            Placement::Internal => rows.repartition(name),
            Placement::Topic(source) => cx.repartition_as(&rows, name, source)?,
        });
        self.placement = Some(target.clone());
        Ok(())
    }

    pub fn rows(&self) -> Rows {
        match &self.content {
            Content::Rows(rows) => rows.clone(),
            Content::Table(table) => table.to_stream(),
        }
    }

    /// A record without a value takes no part in a join.
    pub fn stream(&self) -> Stream<Key, Row> {
        self.rows().flat_map_raw("KSTREAM-FLATMAPVALUES", |key, row, is_skipped| {
            *is_skipped = row.is_none();
            row.map(|row| (key, row))
        })
    }

    pub fn table(&self, cx: &Context<'_>, name: &str) -> Table<Key, Row> {
        match &self.content {
            Content::Rows(rows) => rows.changes_to_table(cx.store(name)),
            Content::Table(table) => table.clone(),
        }
    }
}
