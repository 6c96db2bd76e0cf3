//! The type rules of `TRANSFORM`, `FILTER` and `REDUCE`.

use headwater_sql_syntax::{Expr, ExprKind, SqlError, SqlType};

use super::{Binder, Bound, mismatch, untyped_null};
use crate::eval::{Lambda, Node};
use crate::functions::Body;
use crate::functions::resolve::usage;
use crate::types::{common, rank};
use crate::{Category, Function, Functions};

pub(crate) fn register(functions: &mut Functions) {
    let transform = "Applies a lambda to each item of an array. For a map, one lambda gives the new \
                     keys and another the new values. Two equal new keys give NULL.";
    functions
        .define("TRANSFORM", Category::Lambda, transform)
        .overload("(array ARRAY<T>, item (T) => U) -> ARRAY<U>", Body::Lambda)
        .overload("(map MAP<K, V>, key (K, V) => L, value (K, V) => W) -> MAP<L, W>", Body::Lambda);
    functions
        .define("FILTER", Category::Lambda, "Keeps the items or entries that pass a test.")
        .overload("(array ARRAY<T>, test (T) => BOOLEAN) -> ARRAY<T>", Body::Lambda)
        .overload("(map MAP<K, V>, test (K, V) => BOOLEAN) -> MAP<K, V>", Body::Lambda);
    let reduce = "Folds the items or entries into one value. The lambda gets the value so far \
                  first. A NULL array or map gives the initial value.";
    functions
        .define("REDUCE", Category::Lambda, reduce)
        .overload("(array ARRAY<T>, initial S, step (S, T) => S) -> S", Body::Lambda)
        .overload("(map MAP<K, V>, initial S, step (S, K, V) => S) -> S", Body::Lambda);
}

impl Binder<'_> {
    pub(super) fn variable(&mut self, name: &str) -> Result<Bound, SqlError> {
        self.varying += 1;
        let found = self.lambdas.iter().rev().enumerate().find_map(|(up, parameters)| {
            let (index, ty) = crate::types::field(parameters, name)?;
            Some(Bound::new(Node::Variable { up, index }, ty.clone()))
        });
        found.ok_or_else(|| SqlError::new(format!("The lambda's {name} is not known here.")))
    }

    pub(super) fn lambda_call(
        &mut self,
        function: &Function,
        args: &[Expr],
    ) -> Result<Bound, SqlError> {
        let wrong = || SqlError::new(format!("The arguments do not fit. {}", usage(function)));
        let (first, rest) = args.split_first().ok_or_else(wrong)?;
        let Bound { node: items, ty } = self.bind(first)?;
        let (parts, ty) = match &ty {
            Some(ty @ SqlType::Array(item)) => (vec![&**item], ty),
            Some(ty @ SqlType::Map(key, value)) => (vec![&**key, &**value], ty),
            other => return Err(mismatch(first, "an ARRAY or a MAP", other.as_ref())),
        };
        let (lambda, ty) = match (function.name(), parts.len(), rest) {
            ("TRANSFORM", 1, [value]) => {
                let (value, ty) = self.lambda(value, &parts)?;
                (Lambda::Transform { items, key: None, value }, SqlType::array(ty))
            }
            ("TRANSFORM", 2, [key, value]) => {
                let (key, value) = (self.lambda(key, &parts)?, self.lambda(value, &parts)?);
                let lambda = Lambda::Transform { items, key: Some(key.0), value: value.0 };
                (lambda, SqlType::map(key.1, value.1))
            }
            ("FILTER", _, [expr]) => match self.lambda(expr, &parts)? {
                (test, SqlType::Boolean) => (Lambda::Filter { items, test }, ty.clone()),
                (_, found) => return Err(mismatch(expr, "a BOOLEAN result", Some(&found))),
            },
            ("REDUCE", _, [initial, step]) => self.reduce(items, &parts, initial, step)?,
            _ => return Err(wrong()),
        };
        Ok(Bound::new(Node::Lambda(lambda.into()), ty))
    }

    fn reduce(
        &mut self,
        items: Node,
        parts: &[&SqlType],
        start: &Expr,
        lambda: &Expr,
    ) -> Result<(Lambda, SqlType), SqlError> {
        let Bound { node: initial, ty } = self.bind(start)?;
        let ty = ty.ok_or_else(|| untyped_null(start))?;
        let (step, found) = self.lambda(lambda, &[&[&ty], parts].concat())?;
        // A sum of decimals has one more digit than its terms, so any decimal may come back.
        let same_kind = rank(&ty).is_some() && rank(&ty) == rank(&found);
        if !same_kind && common(&ty, &found).as_ref() != Some(&ty) {
            let expected = format!("a result of the initial value's type, {ty}");
            return Err(mismatch(lambda, &expected, Some(&found)));
        }
        let step = Bound::new(step, found).convert(&ty).node;
        Ok((Lambda::Reduce { items, initial, step }, ty))
    }

    /// Binds the body of a lambda whose parameters have these types.
    fn lambda(&mut self, expr: &Expr, types: &[&SqlType]) -> Result<(Node, SqlType), SqlError> {
        let (params, body) = match &expr.kind {
            ExprKind::Lambda { params, body } if params.len() == types.len() => (params, body),
            _ => {
                let count = types.len();
                return Err(expr.error(format!("Expected a lambda with {count} parameter(s).")));
            }
        };
        self.lambdas.push(params.iter().cloned().zip(types.iter().copied().cloned()).collect());
        let bound = self.bind(body);
        self.lambdas.pop();
        let Bound { node, ty } = bound?;
        Ok((node, ty.ok_or_else(|| untyped_null(body))?))
    }
}
