//! The choice of a function's signature for the types of a call's arguments.

use std::collections::BTreeMap;

use headwater_sql_syntax::{SqlError, SqlType};

use super::signature::{Count, Parameter, Pattern};
use super::{Body, Function, Signature};
use crate::bounds::TYPE_PARTS_MAX;
use crate::types::{as_decimal, common, field, parts_and_depth, rank};

/// The type of an argument.
#[derive(Clone, Copy)]
pub(crate) enum Given<'a> {
    Null,
    Unit,
    Typed(&'a SqlType),
}

/// The way in which an argument reaches the body.
pub(crate) struct Passing {
    /// The type to convert the argument to, if one is known.
    pub(crate) ty: Option<SqlType>,
    pub(crate) nullable: bool,
    pub(crate) constant: bool,
}

pub(crate) struct Choice<'f> {
    pub(crate) body: &'f Body,
    pub(crate) args: Vec<Passing>,
    pub(crate) result: Option<SqlType>,
}

/// A signature that takes any type loses against one for the exact type, and wins against widening.
const GENERIC_COST: u32 = 1;
const WIDENING_COST: u32 = 4;

pub(crate) fn choose<'f>(function: &'f Function, given: &[Given]) -> Result<Choice<'f>, SqlError> {
    let fits = function.overloads.iter().filter_map(|(signature, body)| {
        let parameters = spread(signature, given.len())?;
        let mut fit = Fit { arguments: given.len(), ..Fit::default() };
        for (parameter, given) in parameters.iter().zip(given) {
            match (&parameter.pattern, given) {
                (Pattern::Unit, Given::Unit) => {}
                (Pattern::Unit | Pattern::Lambda(..), _) | (_, Given::Unit) => return None,
                (_, Given::Null) => {}
                (pattern, Given::Typed(ty)) => fit.add(pattern, ty)?,
            }
        }
        fit.cost += u32::from(signature.parameters.iter().any(|p| p.count == Count::Many));
        Some((fit, parameters, signature, body))
    });
    let best = fits.min_by_key(|(fit, ..)| fit.cost);
    let (fit, parameters, signature, body) = best.ok_or_else(|| refusal(function, given))?;
    let passing = |(parameter, given): (&&Parameter, &Given)| Passing {
        ty: match given {
            Given::Typed(ty) => fit.target(&parameter.pattern, Some(ty)),
            Given::Null | Given::Unit => fit.target(&parameter.pattern, None),
        },
        nullable: parameter.nullable,
        constant: parameter.constant,
    };
    let args = parameters.iter().zip(given).map(passing).collect();
    Ok(Choice { body, args, result: fit.target(&signature.result, None) })
}

fn refusal(function: &Function, given: &[Given]) -> SqlError {
    const SHOWN_MAX: usize = 20;
    let name = |given: &Given| match given {
        Given::Null => "NULL".to_owned(),
        Given::Unit => "UNIT".to_owned(),
        Given::Typed(ty) => ty.to_string(),
    };
    let more = (given.len() > SHOWN_MAX).then(|| "...".to_owned());
    let given: Vec<_> = given.iter().take(SHOWN_MAX).map(name).chain(more).collect();
    let (name, usage) = (function.name(), usage(function));
    SqlError::new(format!("{name} does not take ({}). {usage}", given.join(", ")))
}

/// A sentence that lists the signatures of a function.
pub(crate) fn usage(function: &Function) -> String {
    let all: Vec<_> = function.signatures().map(|s| format!("{}{s}", function.name())).collect();
    format!("Expected {}.", all.join(" or "))
}

/// The parameter of each of `count` arguments.
fn spread(signature: &Signature, count: usize) -> Option<Vec<&Parameter>> {
    let required = signature.parameters.iter().filter(|p| p.count == Count::One).count();
    let mut spare = count.checked_sub(required)?;
    let mut spread = Vec::with_capacity(count);
    for parameter in &signature.parameters {
        let takes = match parameter.count {
            Count::One => 1,
            Count::Optional => spare.min(1),
            Count::Many => spare,
        };
        if parameter.count != Count::One {
            spare -= takes;
        }
        spread.extend(std::iter::repeat_n(parameter, takes));
    }
    (spare == 0).then_some(spread)
}

/// The facts that the arguments so far give about one signature.
#[derive(Default)]
struct Fit {
    arguments: usize,
    cost: u32,
    generics: BTreeMap<char, SqlType>,
    first_decimal: Option<SqlType>,
}

impl Fit {
    fn add(&mut self, pattern: &Pattern, ty: &SqlType) -> Option<()> {
        match (pattern, ty) {
            (Pattern::Exact(wanted), _) if wanted == ty => {}
            (Pattern::Exact(SqlType::Timestamp), SqlType::Date) => self.cost += WIDENING_COST,
            (Pattern::Exact(wanted), _) => self.widen(ty, wanted)?,
            (Pattern::Decimal, _) => {
                let decimal = as_decimal(ty)?;
                self.widen(ty, &decimal)?;
                self.first_decimal.get_or_insert(decimal);
            }
            (Pattern::Any, _) => self.cost += GENERIC_COST,
            (Pattern::Generic(letter), _) => {
                let known = self.generics.entry(*letter).or_insert_with(|| ty.clone());
                self.cost += if known == ty { GENERIC_COST } else { WIDENING_COST };
                *known = common(known, ty)?;
                // Each argument gets a copy of this type, and structs can add fields to it.
                if parts_and_depth(known).0.saturating_mul(self.arguments) > TYPE_PARTS_MAX {
                    return None;
                }
            }
            (Pattern::Array(item), SqlType::Array(ty)) => self.add(item, ty)?,
            (Pattern::Map(key, value), SqlType::Map(key_ty, value_ty)) => {
                self.add(key, key_ty)?;
                self.add(value, value_ty)?;
            }
            (Pattern::Struct(wanted), SqlType::Struct(fields)) if wanted.len() == fields.len() => {
                for (name, pattern) in wanted {
                    self.add(pattern, field(fields, name)?.1)?;
                }
            }
            _ => return None,
        }
        Some(())
    }

    fn widen(&mut self, from: &SqlType, to: &SqlType) -> Option<()> {
        self.cost += WIDENING_COST * rank(to)?.checked_sub(rank(from)?)?;
        Some(())
    }

    /// The type that a pattern stands for, in the place of a value of the type `given`.
    fn target(&self, pattern: &Pattern, given: Option<&SqlType>) -> Option<SqlType> {
        Some(match (pattern, given) {
            (Pattern::Exact(ty), _) => ty.clone(),
            (Pattern::Decimal, Some(given)) => as_decimal(given)?,
            (Pattern::Decimal, None) => self.first_decimal.clone()?,
            (Pattern::Any | Pattern::Unit | Pattern::Lambda(..), _) => given?.clone(),
            (Pattern::Generic(letter), _) => self.generics.get(letter)?.clone(),
            (Pattern::Array(item), Some(SqlType::Array(ty))) => {
                SqlType::array(self.target(item, Some(ty))?)
            }
            (Pattern::Array(item), _) => SqlType::array(self.target(item, None)?),
            (Pattern::Map(key, value), Some(SqlType::Map(k, v))) => {
                SqlType::map(self.target(key, Some(k))?, self.target(value, Some(v))?)
            }
            (Pattern::Map(key, value), _) => {
                SqlType::map(self.target(key, None)?, self.target(value, None)?)
            }
            (Pattern::Struct(wanted), _) => {
                let fields =
                    if let Some(SqlType::Struct(fields)) = given { &**fields } else { &[] };
                let one = |(name, pattern): &(String, Pattern)| {
                    Some((name.clone(), self.target(pattern, field(fields, name).map(|f| f.1))?))
                };
                SqlType::Struct(wanted.iter().map(one).collect::<Option<_>>()?)
            }
        })
    }
}
