//! The bounds on a statement. They keep the memory and the stack of every later step small.

/// The size of a statement that a user sends, also after its variables are replaced.
pub const STATEMENT_BYTES_MAX: usize = 1 << 20;

/// The printed size of all named types that one statement uses. Without it, each `CREATE TYPE` could double
/// the size of the one before.
pub(crate) const NAMED_TYPES_BYTES_MAX: usize = STATEMENT_BYTES_MAX;

/// The size of any parsed text. A printed statement must parse again, and printing adds spaces, quotes,
/// brackets and the named types.
pub(crate) const PRINTED_BYTES_MAX: usize = 5 * STATEMENT_BYTES_MAX + NAMED_TYPES_BYTES_MAX;

/// The levels of an expression or a type. Each operator of `a + b + c` adds a level, but a whole chain of
/// `AND`, `OR` or `||` adds only one. The type of a `CAST` counts with its expression. Brackets have the
/// same bound, apart from the levels, because printing may put each level in brackets.
pub const DEPTH_MAX: usize = 100;

/// The precision of a `DECIMAL`, and the digits of a number.
pub const DECIMAL_DIGITS_MAX: u32 = 1000;

/// The joins of one query, with those of its subqueries.
pub(crate) const JOINS_MAX: usize = 64;

/// The levels of subqueries, and of brackets around queries and joins.
pub(crate) const QUERY_DEPTH_MAX: usize = 16;

/// The parameters of one lambda.
pub(crate) const PARAMETERS_MAX: usize = 8;

/// The calls of functions with regular expressions in one statement. Each call can hold some MB of automata.
pub(crate) const REGEXP_CALLS_MAX: usize = 128;

/// The characters of a user's word that an error repeats.
pub(crate) const SHOWN_CHARS_MAX: usize = 40;
