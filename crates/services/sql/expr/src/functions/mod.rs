//! The one table of functions. It gives the type checks, `DESCRIBE FUNCTION` and the manual.

mod call;
pub(crate) mod resolve;
mod signature;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use headwater_formats::Value;
use headwater_sql_syntax::{Expr, ExprKind, SqlError};

pub use call::{Args, Call, Scalar};
pub use signature::Signature;

use crate::{Aggregate, EvalError};

/// The scalar, aggregate and table functions that statements may call.
#[derive(Clone, Debug)]
pub struct Functions {
    by_name: BTreeMap<String, Function>,
}

impl Default for Functions {
    fn default() -> Self {
        Self::new()
    }
}

impl Functions {
    /// The built-in functions.
    pub fn new() -> Self {
        let mut functions = Self { by_name: BTreeMap::new() };
        crate::scalar::register(&mut functions);
        crate::bind::register_lambdas(&mut functions);
        crate::aggregate::register(&mut functions);
        crate::table::register(&mut functions);
        functions
    }

    /// Adds a function, which then needs a signature with a body: see [`Function::scalar`].
    ///
    /// If the name is known, that function gains the signatures and keeps its description.
    pub fn define(&mut self, name: &str, category: Category, description: &str) -> &mut Function {
        if self.get(name).is_some_and(|it| it.is_replaceable) {
            self.by_name.remove(&name.to_uppercase());
        }
        self.by_name.entry(name.to_uppercase()).or_insert_with_key(|name| Function {
            name: name.as_str().into(),
            category,
            description: description.to_owned(),
            overloads: Vec::new(),
            volatile: false,
            is_replaceable: false,
            mistake: None,
        })
    }

    /// Checks the definitions. A statement cannot call a function that has a mistake.
    ///
    /// # Errors
    /// A function has no signature, a signature that cannot be read, or bodies of two kinds.
    pub fn check(&self) -> Result<(), SqlError> {
        self.iter().try_for_each(Function::check)
    }

    /// The function of this name, in any case.
    pub fn get(&self, name: &str) -> Option<&Function> {
        self.by_name.get(name).or_else(|| self.by_name.get(&name.to_uppercase()))
    }

    /// The kind of the function of this name.
    pub fn kind(&self, name: &str) -> Option<FunctionKind> {
        self.get(name).map(Function::kind)
    }

    /// Whether a node is a call that may give another value each time, as `RANDOM()` does.
    pub fn is_volatile(&self, node: &Expr) -> bool {
        matches!(&node.kind, ExprKind::Call { name, args }
            if args.is_empty() && self.get(name).is_some_and(|it| it.volatile))
    }

    /// All functions, in the order of their names.
    pub fn iter(&self) -> impl Iterator<Item = &Function> {
        self.by_name.values()
    }
}

/// A function: its name, its description, and a body for each [`Signature`].
#[derive(Clone, Debug)]
pub struct Function {
    pub(crate) name: Arc<str>,
    category: Category,
    description: String,
    pub(crate) overloads: Vec<(Signature, Body)>,
    pub(crate) volatile: bool,
    /// A program's own function of this name replaces it. Each function that is newer than 0.1.1
    /// needs this, because stored queries must keep their results.
    pub(crate) is_replaceable: bool,
    mistake: Option<String>,
}

type Prepare<T> = Arc<dyn Fn(&mut Call<'_>) -> Result<T, EvalError> + Send + Sync>;
pub(crate) type Rows = Arc<dyn Fn(Args<'_>) -> Result<Vec<Value>, EvalError> + Send + Sync>;

#[derive(Clone)]
pub(crate) enum Body {
    Scalar(Scalar),
    Prepared(Prepare<Scalar>),
    /// The binder knows the function by its name.
    Lambda,
    Aggregate(Prepare<Box<dyn Aggregate>>),
    Table(Rows),
}

impl Body {
    fn kind(&self) -> FunctionKind {
        match self {
            Self::Scalar(_) | Self::Prepared(_) | Self::Lambda => FunctionKind::Scalar,
            Self::Aggregate(_) => FunctionKind::Aggregate,
            Self::Table(_) => FunctionKind::Table,
        }
    }
}

impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.kind())
    }
}

impl Function {
    /// Adds a body that computes one value for each row. [`Signature`] describes the text.
    pub fn scalar(
        &mut self,
        signature: &str,
        run: impl Fn(Args<'_>) -> Result<Value, EvalError> + Send + Sync + 'static,
    ) -> &mut Self {
        self.overload(signature, Body::Scalar(Scalar::new(run)))
    }

    /// Adds a scalar body that depends on the types or the constants of a call.
    ///
    /// `prepare` runs once for each call in a statement. Its error refuses the statement.
    pub fn prepared(
        &mut self,
        signature: &str,
        prepare: impl Fn(&mut Call<'_>) -> Result<Scalar, EvalError> + Send + Sync + 'static,
    ) -> &mut Self {
        self.overload(signature, Body::Prepared(Arc::new(prepare)))
    }

    /// Adds a body that computes one value for a group of rows.
    ///
    /// `prepare` runs once for each call in a statement. Its error refuses the statement.
    pub fn aggregate(
        &mut self,
        signature: &str,
        prepare: impl Fn(&mut Call<'_>) -> Result<Box<dyn Aggregate>, EvalError> + Send + Sync + 'static,
    ) -> &mut Self {
        self.overload(signature, Body::Aggregate(Arc::new(prepare)))
    }

    /// Adds a body that turns one row into many. The signature's result is the type of each value.
    pub fn table(
        &mut self,
        signature: &str,
        run: impl Fn(Args<'_>) -> Result<Vec<Value>, EvalError> + Send + Sync + 'static,
    ) -> &mut Self {
        self.overload(signature, Body::Table(Arc::new(run)))
    }

    /// Declares that equal arguments may give different results. Without this, a call with constant
    /// arguments runs once for the whole query.
    pub fn volatile(&mut self) -> &mut Self {
        self.volatile = true;
        self
    }

    pub(crate) fn overload(&mut self, text: &str, body: Body) -> &mut Self {
        match Signature::parse(text) {
            _ if !self.overloads.is_empty() && self.kind() != body.kind() => {
                self.mistake = Some(format!("it has {} and {} bodies", self.kind(), body.kind()));
            }
            Ok(signature) => self.overloads.push((signature, body)),
            Err(expected) => self.mistake = Some(format!("\"{text}\" needs {expected}")),
        }
        self
    }

    pub(crate) fn check(&self) -> Result<(), SqlError> {
        let empty = self.overloads.is_empty().then_some("it has no signature");
        let Some(mistake) = self.mistake.as_deref().or(empty) else { return Ok(()) };
        Err(SqlError::new(format!("The definition of {} is wrong: {mistake}.", self.name)))
    }

    /// The name, in upper case.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The heading under which lists show the function.
    pub fn category(&self) -> Category {
        self.category
    }

    /// A few sentences for the user.
    pub fn description(&self) -> &str {
        &self.description
    }

    /// Whether the function is a scalar, an aggregate or a table function.
    pub fn kind(&self) -> FunctionKind {
        self.overloads.first().map_or(FunctionKind::Scalar, |(_, body)| body.kind())
    }

    /// The signatures, in the order of their definition.
    pub fn signatures(&self) -> impl Iterator<Item = &Signature> {
        self.overloads.iter().map(|(signature, _)| signature)
    }
}

/// The relation between the rows that a function reads and the values that it gives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FunctionKind {
    /// One value for each row.
    Scalar,
    /// One value for a group of rows.
    Aggregate,
    /// Any number of values for each row.
    Table,
}

impl fmt::Display for FunctionKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Scalar => "SCALAR",
            Self::Aggregate => "AGGREGATE",
            Self::Table => "TABLE",
        })
    }
}

/// The heading under which lists show a function.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Category {
    /// Functions on groups of rows.
    Aggregate,
    /// Functions on arrays.
    Array,
    /// Functions that choose one of their arguments.
    Conditional,
    /// Functions on dates and times.
    DateTime,
    /// Functions on JSON text.
    Json,
    /// Functions that take a lambda.
    Lambda,
    /// Functions on maps.
    Map,
    /// Functions on numbers.
    Mathematical,
    /// Functions that take a regular expression.
    RegularExpression,
    /// Functions on text and bytes.
    String,
    /// Functions that turn one row into many.
    Table,
    /// Functions on URLs.
    Url,
    /// All other functions.
    Other,
}

impl fmt::Display for Category {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DateTime => f.pad("DATE / TIME"),
            Self::RegularExpression => f.pad("REGULAR EXPRESSION"),
            one_word => f.pad(&format!("{one_word:?}").to_uppercase()),
        }
    }
}
