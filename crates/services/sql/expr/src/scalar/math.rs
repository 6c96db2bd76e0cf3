//! Mathematics, with the results of Java's `Math` and `BigDecimal`.

use super::Result;
use crate::cast::integer;
use crate::decimal::Quotient;
use crate::eval::arithmetic;
use crate::{Args, Call, Category, Functions, Scalar, decimal};
use bigdecimal::{BigDecimal, RoundingMode, Signed};
use headwater_formats::{Decimal, Value};
use headwater_sql_syntax::{ArithmeticOp, SqlType};

const EARTH_RADIUS_KM: f64 = 6371.0;
const EARTH_RADIUS_MILES: f64 = 3959.0;

type Unary = fn(f64) -> f64;

const UNARY: [(&str, Unary, &str); 17] = [
    ("ACOS", f64::acos, "Returns the inverse cosine, in radians."),
    ("ASIN", f64::asin, "Returns the inverse sine, in radians."),
    ("ATAN", f64::atan, "Returns the inverse tangent, in radians."),
    ("CBRT", f64::cbrt, "Returns the cube root."),
    ("COS", f64::cos, "Returns the cosine of an angle in radians."),
    ("COSH", f64::cosh, "Returns the hyperbolic cosine."),
    ("COT", |x| 1.0 / x.tan(), "Returns the cotangent of an angle in radians."),
    ("DEGREES", f64::to_degrees, "Converts radians to degrees."),
    ("EXP", f64::exp, "Raises e to a power."),
    ("LN", f64::ln, "Returns the natural logarithm."),
    ("LOG", f64::ln, "Returns the logarithm to a base, or the natural one without a base."),
    ("RADIANS", f64::to_radians, "Converts degrees to radians."),
    ("SIN", f64::sin, "Returns the sine of an angle in radians."),
    ("SINH", f64::sinh, "Returns the hyperbolic sine."),
    ("SQRT", f64::sqrt, "Returns the square root."),
    ("TAN", f64::tan, "Returns the tangent of an angle in radians."),
    ("TANH", f64::tanh, "Returns the hyperbolic tangent."),
];

pub(super) fn register(f: &mut Functions) {
    let math = Category::Mathematical;
    for (name, run, description) in UNARY {
        let function = f.define(name, math, description);
        function.scalar("(x DOUBLE) -> DOUBLE", move |a| Ok(run(a.double(0)?).into()));
        if name == "LOG" {
            function.scalar("(base DOUBLE, x DOUBLE) -> DOUBLE", |a| {
                let (base, x) = (a.double(0)?, a.double(1)?);
                Ok(if base <= 0.0 || base == 1.0 { f64::NAN } else { x.ln() / base.ln() }.into())
            });
        }
    }
    f.define("ATAN2", math, "Returns the angle of the point (x, y), in radians.")
        .scalar("(y DOUBLE, x DOUBLE) -> DOUBLE", |a| Ok(a.double(0)?.atan2(a.double(1)?).into()));
    f.define("POWER", math, "Raises a number to a power.").scalar(
        "(base DOUBLE, exponent DOUBLE) -> DOUBLE",
        |a| {
            let (base, exponent) = (a.double(0)?, a.double(1)?);
            // C returns 1 here.
            let is_undefined = base.abs() == 1.0 && !exponent.is_finite();
            Ok(if is_undefined { f64::NAN } else { base.powf(exponent) }.into())
        },
    );
    f.define("PI", math, "Returns the number pi.")
        .scalar("() -> DOUBLE", |_| Ok(std::f64::consts::PI.into()));
    f.define("RANDOM", math, "Returns a random number that is at least 0 and less than 1.")
        .scalar("() -> DOUBLE", |_| {
            let bits = getrandom::u64().map_err(|error| error.to_string())?;
            Ok(((bits >> 11) as f64 / (1_u64 << 53) as f64).into())
        })
        .volatile();
    f.define("SIGN", math, "Returns -1, 0 or 1 for a negative number, zero or a positive number.")
        .scalar("(x DOUBLE) -> INT", |a| {
            let x = a.double(0)?;
            Ok((i32::from(x > 0.0) - i32::from(x < 0.0)).into())
        });
    f.define("ABS", math, "Returns a number without its sign.")
        .prepared("(x INT) -> INT", |call| Ok(abs(call, Value::Int32(0))))
        .prepared("(x BIGINT) -> BIGINT", |call| Ok(abs(call, Value::Int64(0))))
        .scalar("(x DOUBLE) -> DOUBLE", |a| Ok(a.double(0)?.abs().into()))
        .scalar("(x DECIMAL) -> DECIMAL", |a| {
            Ok(Decimal::try_from(BigDecimal::from(a.decimal(0)?).abs())?.into())
        });
    let remainder = |a: Args<'_>| {
        arithmetic(ArithmeticOp::Modulo, Quotient::default(), false, a.get(0), a.get(1))
    };
    f.define("MOD", math, "Returns x % y, which has the sign of x.")
        .scalar("(x INT, y INT) -> INT", remainder)
        .scalar("(x BIGINT, y BIGINT) -> BIGINT", remainder)
        .scalar("(x DOUBLE, y DOUBLE) -> DOUBLE", remainder)
        .prepared("(x DECIMAL, y DECIMAL) -> DECIMAL", move |call| {
            if let Some((x, y)) = call.ty(0).zip(call.ty(1)) {
                let ty = crate::types::arithmetic(ArithmeticOp::Modulo, x, y);
                call.returns(ty.map_err(|error| error.message)?);
            }
            Ok(Scalar::new(remainder))
        })
        .is_replaceable = true;
    f.define(
        "GEO_DISTANCE",
        Category::Other,
        "Returns the distance between two places on the Earth, in 'KM' (the default) or 'MILES'.",
    )
    .scalar(
        "(lat1 DOUBLE, lon1 DOUBLE, lat2 DOUBLE, lon2 DOUBLE, [unit STRING?]) -> DOUBLE",
        geo_distance,
    );
    register_rounding(f);
}

/// `ABS` for the integers of the type of `zero`.
fn abs(call: &Call<'_>, zero: Value) -> Scalar {
    let wraps = call.wraps();
    Scalar::new(move |a| match a.bigint(0)? {
        0.. => Ok(a.get(0).clone()),
        _ => arithmetic(ArithmeticOp::Subtract, Quotient::default(), wraps, &zero, a.get(0)),
    })
}

fn register_rounding(f: &mut Functions) {
    let same = |a: Args<'_>| Ok(a.get(0).clone());
    for (name, double, mode, description) in [
        ("CEIL", f64::ceil as Unary, RoundingMode::Ceiling, "Rounds up to a whole number."),
        ("CEILING", f64::ceil, RoundingMode::Ceiling, "Is the same as CEIL."),
        ("FLOOR", f64::floor, RoundingMode::Floor, "Rounds down to a whole number."),
    ] {
        f.define(name, Category::Mathematical, description)
            .scalar("(x INT) -> INT", same)
            .scalar("(x BIGINT) -> BIGINT", same)
            .scalar("(x DOUBLE) -> DOUBLE", move |a| Ok(double(a.double(0)?).into()))
            .scalar("(x DECIMAL) -> DECIMAL", move |a| {
                let x = a.decimal(0)?;
                Ok(round(x, 0, mode)?.rescale(x.scale())?.into())
            })
            .is_replaceable = name == "CEILING";
    }
    let nearest: Unary = |x| if x - x.floor() >= 0.5 { x.ceil() } else { x.floor() };
    for (name, [double, standard], mode, description) in [
        (
            "ROUND",
            [nearest, f64::round_ties_even],
            RoundingMode::HalfUp,
            "Rounds to so many places after the point; a half goes up, so -1.5 becomes -1. A view rounds as PostgreSQL does.",
        ),
        (
            "TRUNC",
            [f64::trunc as Unary; 2],
            RoundingMode::Down,
            "Cuts off after so many places after the point.",
        ),
    ] {
        let rounding = move |call: &Call<'_>| {
            let is_standard = call.has_standard_functions();
            move |x: &Decimal, places| {
                round(x, places, if is_standard { mode } else { upwards(x, mode) })
            }
        };
        f.define(name, Category::Mathematical, description)
            .scalar("(x BIGINT) -> BIGINT", same)
            .prepared("(x DOUBLE) -> BIGINT", move |call| {
                let wraps = call.wraps();
                let double = if call.has_standard_functions() { standard } else { double };
                Ok(Scalar::new(move |a| match double(a.double(0)?) {
                    whole if wraps => Ok((whole as i64).into()),
                    whole => integer(&whole.into(), &SqlType::BigInt),
                }))
            })
            .prepared("(x DECIMAL) -> DECIMAL", move |call| {
                if let Some(&SqlType::Decimal { precision, scale }) = call.ty(0) {
                    let precision = precision.saturating_sub(scale).max(1);
                    call.returns(SqlType::Decimal { precision, scale: 0 });
                }
                let round = rounding(call);
                Ok(Scalar::new(move |a| Ok(round(a.decimal(0)?, 0)?.rescale(0)?.into())))
            })
            .prepared("(x DOUBLE, places INT) -> DOUBLE", move |call| {
                let round = rounding(call);
                Ok(Scalar::new(move |a| match a.double(0)? {
                    x if x.is_finite() => {
                        Ok(decimal::to_f64(&round(&decimal::from_f64(x)?, a.int(1)?)?).into())
                    }
                    x => Ok(x.into()),
                }))
            })
            .prepared("(x DECIMAL, places INT) -> DECIMAL", move |call| {
                let round = rounding(call);
                Ok(Scalar::new(move |a| {
                    let x = a.decimal(0)?;
                    Ok(round(x, a.int(1)?)?.rescale(x.scale())?.into())
                }))
            });
    }
}

/// Makes `HalfUp` round a half towards the larger number, also below zero.
fn upwards(x: &Decimal, mode: RoundingMode) -> RoundingMode {
    let is_negative =
        || x.unscaled().map_or_else(|| BigDecimal::from(x).is_negative(), |it| it < 0);
    match mode {
        RoundingMode::HalfUp if is_negative() => RoundingMode::HalfDown,
        other => other,
    }
}

fn round(x: &Decimal, places: i32, mode: RoundingMode) -> Result<Decimal> {
    if places >= x.scale() {
        return Ok(x.clone());
    }
    // Further to the left all digits are zeros, so the result is the same.
    let leftmost = x.scale().saturating_sub_unsigned(x.precision() + 1).min(0);
    decimal::round(x, places.max(leftmost), mode)
}

/// The haversine formula.
fn geo_distance(a: Args<'_>) -> Result {
    let (lat1, lon1, lat2, lon2) = (a.double(0)?, a.double(1)?, a.double(2)?, a.double(3)?);
    if lat1.abs().max(lat2.abs()) > 90.0 || lon1.abs().max(lon2.abs()) > 180.0 {
        return Err("a latitude is between -90 and 90, and a longitude between -180 and 180".into());
    }
    let radius = match a.get(4).as_str().unwrap_or("km").to_ascii_lowercase().as_str() {
        "km" | "kilometer" | "kilometers" | "kilometre" | "kilometres" => EARTH_RADIUS_KM,
        "mi" | "mile" | "miles" => EARTH_RADIUS_MILES,
        _ => return Err("the unit is unknown; expected 'KM' or 'MILES'".into()),
    };
    let haversine = |degrees: f64| (degrees.to_radians() / 2.0).sin().powi(2);
    let cosines = lat1.to_radians().cos() * lat2.to_radians().cos();
    let sum = haversine(lat2 - lat1) + haversine(lon2 - lon1) * cosines;
    Ok((2.0 * sum.clamp(0.0, 1.0).sqrt().asin() * radius).into())
}
