//! The names that an expression may use, and their places in a row.

use crate::Source;
use headwater_sql_formats::{Part, Times};
use headwater_sql_syntax::{Expr, ExprKind, Identifier, Literal, Role, SqlError, SqlType};

pub(crate) const ROWTIME: &str = "ROWTIME";
const PSEUDO: [(&str, SqlType); 3] = [
    (ROWTIME, SqlType::BigInt),
    ("ROWPARTITION", SqlType::Integer),
    ("ROWOFFSET", SqlType::BigInt),
];
pub(crate) const BOUNDS: [&str; 2] = ["WINDOWSTART", "WINDOWEND"];

/// These functions give their first argument, or its values.
const KEEPING: [&str; 10] = [
    "AS_VALUE",
    "COLLECT_LIST",
    "COLLECT_SET",
    "EARLIEST_BY_OFFSET",
    "EXPLODE",
    "LATEST_BY_OFFSET",
    "MAX",
    "MIN",
    "NULLIF",
    "TOPKDISTINCT",
];

/// These functions give one of their arguments.
const CHOOSING: [&str; 4] = ["COALESCE", "GREATEST", "IFNULL", "LEAST"];

/// Whether a pseudo column or a bound of a window has this name.
pub(crate) fn is_reserved(name: &str) -> bool {
    BOUNDS.contains(&name) || PSEUDO.iter().any(|(pseudo, _)| *pseudo == name)
}

/// The fields of a row.
#[derive(Clone, Debug, Default)]
pub struct Scope {
    /// One for each value of the row.
    pub fields: Vec<Field>,
}

/// A value of a row.
#[derive(Clone, Debug)]
pub struct Field {
    /// The alias or the name of its stream or table. A field that the query makes has none.
    pub source: Option<String>,
    /// The name.
    pub name: String,
    /// The type.
    pub ty: SqlType,
    /// The origin.
    pub kind: FieldKind,
    /// The times that it holds in integers or texts.
    pub times: Option<Times>,
}

/// The origin of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldKind {
    /// A column of the key.
    Key,
    /// A column of the value or of the headers.
    Value,
    /// `ROWTIME`, `ROWPARTITION` or `ROWOFFSET`.
    Pseudo,
    /// `WINDOWSTART`, or `WINDOWEND` right after it.
    Bound,
    /// An intermediate result, which `*` leaves out.
    Hidden,
}

impl Field {
    /// The resolved reference to this field.
    pub fn expr(&self) -> Expr {
        Expr::column(self.source.as_deref(), &self.name)
    }
}

impl Scope {
    /// The row of a source: its columns, `ROWTIME`, `ROWPARTITION`, `ROWOFFSET`, and with windows
    /// `WINDOWSTART` and `WINDOWEND`. `label` is its name in the query.
    pub fn of(source: &Source, label: &str) -> Self {
        let field = |name: &str, ty, kind| Field {
            source: Some(label.to_owned()),
            name: name.to_owned(),
            ty,
            kind,
            times: None,
        };
        let mut fields = Vec::new();
        for column in &source.columns {
            let (kind, part) = match column.role {
                Role::Key => (FieldKind::Key, Part::Key),
                _ => (FieldKind::Value, Part::Value),
            };
            let times = source.format(part).times.get(&column.name).cloned();
            fields.push(Field { times, ..field(&column.name, column.ty.clone(), kind) });
        }
        fields.extend(PSEUDO.map(|(name, ty)| field(name, ty, FieldKind::Pseudo)));
        if source.window.is_some() {
            fields.extend(BOUNDS.map(|name| field(name, SqlType::BigInt, FieldKind::Bound)));
        }
        Self { fields }
    }

    /// The index of a column's field.
    ///
    /// # Errors
    /// The expression is no column, or its name is unknown or ambiguous.
    pub fn find(&self, column: &Expr) -> Result<usize, SqlError> {
        self.field(column).map(|(index, _)| index)
    }

    pub(crate) fn find_if_column(&self, node: &Expr) -> Option<usize> {
        matches!(node.kind, ExprKind::Column { .. }).then(|| self.find(node).ok()).flatten()
    }

    pub(crate) fn field(&self, column: &Expr) -> Result<(usize, &Field), SqlError> {
        let ExprKind::Column { source, name } = &column.kind else {
            return Err(column.error(format!("expected a column, found {column}")));
        };
        let named = || self.fields.iter().enumerate().filter(|(_, field)| field.name == *name);
        if let Some(label) = source {
            if let Some(found) = named().find(|(_, field)| field.source == *source) {
                return Ok(found);
            }
            self.check_label(label).map_err(|error| error.or_at(column.position))?;
        } else if let Some(made) = named().rfind(|(_, field)| field.source.is_none()) {
            return Ok(made);
        } else if let Some((index, first)) = named().next() {
            return match named().find(|(_, other)| other.source != first.source) {
                Some((_, other)) => Err(column.error(format!(
                    "the column {column} is ambiguous: write {} or {}",
                    first.expr(),
                    other.expr()
                ))),
                None => Ok((index, first)),
            };
        }
        let known = self.fields.iter().filter(|field| {
            field.kind != FieldKind::Hidden && (source.is_none() || field.source == *source)
        });
        let known = known.map(|field| Identifier(&field.name).to_string());
        Err(column.error(format!("there is no column {column}")).suggest(name, known))
    }

    /// Gives each column its source, so that expressions of the same meaning are equal.
    ///
    /// # Errors
    /// A name is unknown or ambiguous.
    pub(crate) fn resolve(&self, expr: &Expr) -> Result<Expr, SqlError> {
        expr.rewrite(&mut |node| self.resolve_node(node))
    }

    pub(crate) fn resolve_node(&self, node: &Expr) -> Result<Option<Expr>, SqlError> {
        if !matches!(node.kind, ExprKind::Column { .. }) {
            return Ok(None);
        }
        Ok(Some(Expr { position: node.position, ..self.field(node)?.1.expr() }))
    }

    /// The times in the value of an expression that passes columns on unchanged.
    pub(crate) fn times_of(&self, expr: &Expr) -> Option<Times> {
        self.times_with(expr, true)
    }

    /// `unifies` says whether `COALESCE` and its like give their arguments one unit.
    pub(crate) fn times_with(&self, expr: &Expr, unifies: bool) -> Option<Times> {
        let of = |expr: &Expr| self.times_with(expr, unifies);
        let shared = |choices: &mut dyn Iterator<Item = &Expr>| {
            let choices = choices.filter(|it| it.kind != ExprKind::Literal(Literal::Null));
            let mut times = choices.map(of);
            let first = times.next()??;
            times.all(|other| other.as_ref() == Some(&first)).then_some(first)
        };
        match &expr.kind {
            ExprKind::Column { .. } => self.field(expr).ok()?.1.times.clone(),
            ExprKind::Field { base, name } => of(base)?.field(name).cloned(),
            ExprKind::Subscript { base, .. } | ExprKind::Distinct(base) => of(base),
            ExprKind::Call { name, args } if KEEPING.contains(&name.as_str()) => of(args.first()?),
            ExprKind::Call { name, args } if CHOOSING.contains(&name.as_str()) => {
                shared(&mut args.iter()).or_else(|| self.finest_times(args).filter(|_| unifies))
            }
            ExprKind::Case { branches, otherwise, .. } => {
                shared(&mut branches.iter().map(|(_, then)| then).chain(otherwise.as_deref()))
            }
            _ => None,
        }
    }

    /// The binder converts numbers that hold times of different units to the finest one.
    fn finest_times(&self, choices: &[Expr]) -> Option<Times> {
        let choices = choices.iter().filter(|it| it.kind != ExprKind::Literal(Literal::Null));
        let all: Vec<_> = choices.map(|it| self.times_of(it)).collect::<Option<_>>()?;
        let first = all.first()?;
        let are_alike = all.iter().all(|it| it.units_with(first).is_some());
        all.iter().min_by_key(|it| it.units_with(first)).filter(|_| are_alike).cloned()
    }

    /// The type of time that an integer or a text holds, and the count of its units in a millisecond.
    pub(crate) fn logical_time(&self, expr: &Expr) -> Option<(SqlType, i64)> {
        self.times_of(expr)?.meaning()
    }

    /// As [`add_hidden`](Self::add_hidden), for a result that may hold times.
    pub(crate) fn add_result(&mut self, ty: SqlType, times: Option<Times>) -> Expr {
        let reference = self.add_hidden(ty);
        if let Some(field) = self.fields.last_mut() {
            field.times = times;
        }
        reference
    }

    /// Appends a field for an intermediate result, and gives the reference to it.
    pub(crate) fn add_hidden(&mut self, ty: SqlType) -> Expr {
        let mut name = format!("#{}", self.fields.len());
        while self.fields.iter().any(|field| field.name == name) {
            name.push('#');
        }
        let field = Field { source: None, name, ty, kind: FieldKind::Hidden, times: None };
        let expr = field.expr();
        self.fields.push(field);
        expr
    }

    /// The sources, in their order.
    pub(crate) fn labels(&self) -> Vec<&str> {
        let mut labels = Vec::from_iter(self.fields.iter().filter_map(|it| it.source.as_deref()));
        labels.dedup();
        labels
    }

    pub(crate) fn check_label(&self, label: &str) -> Result<(), SqlError> {
        let labels = self.labels();
        if labels.contains(&label) {
            return Ok(());
        }
        let message = format!("the query reads no stream or table named {}", Identifier(label));
        Err(SqlError::new(message).suggest(label, labels))
    }
}
