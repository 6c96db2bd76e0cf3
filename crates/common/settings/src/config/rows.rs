//! The syntax of a table of configs.

/// Declares a constant with one [`ConfigSpec`](crate::config::ConfigSpec) for each row.
///
/// A row lists a config's type, name, default, check, importance, update mode and status. The flag `internal` or `own`
/// may follow, and the description ends it. The default is `null`, `required` or a string.
#[macro_export]
macro_rules! configs {
    (@default null) => { $crate::config::DefaultValue::Null };
    (@default required) => { $crate::config::DefaultValue::Required };
    (@default $text:literal) => { $crate::config::DefaultValue::Text($text) };
    (@has internal, internal) => { true };
    (@has own, own) => { true };
    (@has $wanted:ident $(, $flag:ident)?) => { false };
    ($table:ident = $(
        $kind:ident $name:literal = $default:tt, $check:expr, $importance:ident, $update:ident,
        $status:ident $(, $flag:ident)?: $doc:literal;
    )*) => {
        /// The definitions of the configs.
        pub const $table: &[$crate::config::ConfigSpec] = &[$(
            $crate::config::ConfigSpec {
                name: $name,
                kind: $crate::config::ConfigType::$kind,
                default: $crate::configs!(@default $default),
                check: $check,
                importance: $crate::config::Importance::$importance,
                update: $crate::config::UpdateMode::$update,
                status: $crate::config::Status::$status,
                internal: $crate::configs!(@has internal $(, $flag)?),
                own: $crate::configs!(@has own $(, $flag)?),
                doc: $doc,
            },
        )*];
    };
}
