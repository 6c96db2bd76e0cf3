//! Declares structs of typed config values, one row for each field.
//!
//! A value is converted according to its field's type, unless the row names a reader function.

use super::layers::Layers;
use headwater_settings::config::Value;

/// Declares a struct and its private function `read`. A row is `field: Type = "config.name";`, or
/// `field: Type = "config.name", reader;` where the reader takes the source and the name.
macro_rules! typed_config {
    (
        $(#[$attribute:meta])*
        pub struct $config:ident from $source:ty {
            $($(#[$doc:meta])* $field:ident: $type:ty = $name:literal $(, $reader:expr)?;)*
        }
    ) => {
        $(#[$attribute])*
        pub struct $config {
            $(#[doc = concat!("`", $name, "`.")] $(#[$doc])* pub $field: $type,)*
        }

        impl $config {
            fn read(source: $source) -> Self {
                Self {
                    $($field: {
                        let read: fn($source, &str) -> $type = typed_config!(@reader $($reader)?);
                        read(source, $name)
                    },)*
                }
            }
        }
    };
    (@reader) => { |source, name| $crate::config::typed::Source::get(&source, name) };
    (@reader $reader:expr) => { $reader };
}
pub(super) use typed_config;

/// A source of effective config values.
pub(super) trait Source {
    /// The value of a config, or its default if it is not set.
    fn find(&self, name: &str) -> Option<Value>;

    /// The value converted to `T`. A wrong name or type is a bug, and fails a debug assertion in any test that resolves
    /// the config struct.
    fn get<T: Typed>(&self, name: &str) -> T {
        let value = self.find(name).and_then(T::from_value);
        debug_assert!(value.is_some(), "the table lacks {name}, or a default of the expected type");
        value.unwrap_or_default()
    }
}

impl Source for Layers<'_> {
    fn find(&self, name: &str) -> Option<Value> {
        self.value(name)
    }
}

/// A Rust type to which a config `Value` can be converted.
pub(super) trait Typed: Default {
    /// Converts the value. Returns `None` if the config has a different type.
    fn from_value(value: Value) -> Option<Self>;
}

macro_rules! as_it_is {
    ($($type:ty: $variant:ident),*) => {$(
        impl Typed for $type {
            fn from_value(value: Value) -> Option<Self> {
                if let Value::$variant(inner) = value { Some(inner) } else { None }
            }
        }
    )*};
}
as_it_is!(bool: Bool, i64: Int, f64: Double, String: Text, Vec<String>: List);

/// Implements `Typed` for integer types by clamping the value to the type's range. So a negative value becomes 0 in an
/// unsigned type.
macro_rules! clamped {
    ($($type:ty),*) => {$(
        impl Typed for $type {
            fn from_value(value: Value) -> Option<Self> {
                let number = i64::from_value(value)?;
                Some(Self::try_from(number).unwrap_or(if number < 0 { Self::MIN } else { Self::MAX }))
            }
        }
    )*};
}
clamped!(i16, i32, u64, usize);
