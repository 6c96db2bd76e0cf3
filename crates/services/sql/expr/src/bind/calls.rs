//! Calls of functions: the choice of the signature, and the conversion of the arguments.

use headwater_sql_syntax::{Expr, ExprKind, SqlError, SqlType};

use super::{Binder, Bound, Scope};
use crate::eval::{Arguments, Node};
use crate::functions::Body;
use crate::functions::resolve::{Given, choose};
use crate::{Call, Category, EvalError, Function, FunctionKind, Functions};

/// A call whose signature is chosen.
pub(crate) struct Chosen<'a> {
    function: &'a Function,
    scope: &'a dyn Scope,
    pub(crate) body: &'a Body,
    args: Vec<Bound>,
    nullable: Vec<bool>,
    result: Option<SqlType>,
}

impl Chosen<'_> {
    /// Lets the function look at the call, and set the type of the result.
    pub(crate) fn prepare<T>(
        &mut self,
        prepare: &dyn Fn(&mut Call<'_>) -> Result<T, EvalError>,
    ) -> Result<T, SqlError> {
        let mut call = Call { args: &self.args, scope: self.scope, result: self.result.take() };
        let prepared = prepare(&mut call).map_err(|error| error.in_function(self.function.name()));
        self.result = call.result;
        Ok(prepared?)
    }

    /// The arguments and the type of the result.
    pub(crate) fn finish(self) -> Result<(Arguments, SqlType), SqlError> {
        let function = self.function.name.clone();
        let ty = self.result.ok_or_else(|| {
            let advice = "Write NULL as CAST(NULL AS type)";
            SqlError::new(format!("The arguments of {function} do not give it a type. {advice}."))
        })?;
        // As in ksqlDB, a call that fails gives NULL to the call around it. An aggregate gets NULL
        // for any failure, so that it can undo each row that it has added.
        let aggregates = self.function.kind() == FunctionKind::Aggregate;
        let guard = |arg: Bound| match arg.node {
            node @ (Node::Column(_) | Node::Constant(_)) => node,
            node if aggregates || node.is_call() => Node::OrNull(node.into()),
            node => node,
        };
        let nodes = self.args.into_iter().map(guard).zip(self.nullable).collect();
        Ok((Arguments { function, nodes }, ty))
    }
}

/// Chooses the signature for the call of an aggregate or a table function.
pub(crate) fn bind_call<'a>(
    call: &Expr,
    scope: &'a dyn Scope,
    functions: &'a Functions,
) -> Result<Chosen<'a>, SqlError> {
    let ExprKind::Call { name, args } = &call.kind else {
        return Err(SqlError::new("Expected the call of a function."));
    };
    let mut binder = Binder::new(scope, functions);
    let function = binder.function(name)?;
    let bound = binder.arguments(args)?;
    binder.convert_arguments(function, args, bound)
}

impl<'a> Binder<'a> {
    fn function(&self, name: &str) -> Result<&'a Function, SqlError> {
        let function = self.functions.get(name).ok_or_else(|| {
            SqlError::new(format!("There is no function {name}."))
                .suggest(name, self.functions.iter().map(Function::name))
        })?;
        function.check().map(|()| function)
    }

    pub(super) fn scalar_call(&mut self, name: &str, args: &[Expr]) -> Result<Bound, SqlError> {
        let function = self.function(name)?;
        self.varying += usize::from(function.volatile);
        if function.kind() != FunctionKind::Scalar {
            return Err(misplaced(function));
        }
        let takes_lambdas = function.overloads.iter().any(|(_, body)| matches!(body, Body::Lambda));
        if takes_lambdas {
            return self.lambda_call(function, args);
        }
        let varying_before = self.varying;
        let bound = self.arguments(args)?;
        self.scalar_of(function, args, bound).map(|bound| {
            match name == "FROM_UNIXTIME" && self.varying > varying_before {
                true => Bound { node: Node::FromMillis(bound.node.into()), ty: bound.ty },
                false => bound,
            }
        })
    }

    fn scalar_of(
        &mut self,
        function: &'a Function,
        args: &[Expr],
        bound: Vec<Bound>,
    ) -> Result<Bound, SqlError> {
        let bound = match function.name() {
            "COALESCE" | "GREATEST" | "IFNULL" | "LEAST" => self.in_one_unit(args, bound),
            "NULLIF" => match self.null_if_instant(args, &bound) {
                Some(call) => return Ok(call),
                None => bound,
            },
            _ => bound,
        };
        self.convert_arguments(function, args, bound).and_then(scalar)
    }

    fn arguments(&mut self, args: &[Expr]) -> Result<Vec<Bound>, SqlError> {
        let mut bound = Vec::with_capacity(args.len());
        for arg in args {
            bound.push(match arg.kind {
                ExprKind::Unit(unit) => {
                    Bound::new(Node::Constant(unit.millis().into()), SqlType::BigInt)
                }
                _ => self.bind(arg)?,
            });
        }
        Ok(bound)
    }

    fn convert_arguments(
        &mut self,
        function: &'a Function,
        exprs: &[Expr],
        bound: Vec<Bound>,
    ) -> Result<Chosen<'a>, SqlError> {
        let bound = match function.category() {
            Category::DateTime => self.time_arguments(function, exprs, bound),
            _ => bound,
        };
        let choice = choose(function, &given(exprs, &bound))?;
        let mut args = Vec::with_capacity(bound.len());
        for ((arg, passing), expr) in bound.into_iter().zip(&choice.args).zip(exprs) {
            passing.ty.as_ref().map_or(Ok(()), |ty| self.count_parts(ty, 1))?;
            let arg = if let Some(ty) = &passing.ty { arg.convert(ty) } else { arg };
            if passing.constant && arg.as_constant().is_none() {
                let name = function.name();
                return Err(expr.error(format!("This argument of {name} must be a constant.")));
            }
            args.push(arg);
        }
        let nullable = choice.args.iter().map(|passing| passing.nullable).collect();
        let (scope, body, result) = (self.scope, choice.body, choice.result);
        Ok(Chosen { function, scope, body, args, nullable, result })
    }
}

pub(super) fn given<'a>(exprs: &[Expr], bound: &'a [Bound]) -> Vec<Given<'a>> {
    let given = exprs.iter().zip(bound).map(|(expr, bound)| match expr.kind {
        ExprKind::Unit(_) => Given::Unit,
        _ => bound.ty().map_or(Given::Null, Given::Typed),
    });
    given.collect()
}

fn scalar(mut chosen: Chosen<'_>) -> Result<Bound, SqlError> {
    let scalar = match chosen.body {
        Body::Scalar(scalar) => scalar.clone(),
        Body::Prepared(prepare) => chosen.prepare(&**prepare)?,
        _ => return Err(misplaced(chosen.function)),
    };
    let (arguments, ty) = chosen.finish()?;
    Ok(Bound::new(Node::Call(arguments, scalar), ty))
}

fn misplaced(function: &Function) -> SqlError {
    let place = match function.kind() {
        FunctionKind::Aggregate => {
            "An aggregate belongs in the SELECT or HAVING of a query with GROUP BY, and not inside \
             another aggregate"
        }
        _ => "A table function belongs in the SELECT of a stream, and not inside another one",
    };
    SqlError::new(format!("{} is not allowed here. {place}.", function.name()))
}
