//! The traits of messages and requests.

use crate::ApiKey;
use crate::wire::{Body, DecodeError, EncodeError, Reader, Str, Writer};
use headwater_types::ErrorCode;
use std::ops::RangeInclusive;

/// A message of Kafka's protocol: it can be read and written at each of its versions.
pub trait Message: Sized + Default {
    /// Kafka's name, as in `ProduceRequest`.
    const NAME: &'static str;

    /// The versions that exist.
    const VERSIONS: RangeInclusive<i16>;

    /// The first version with compact lengths and tagged fields (KIP-482).
    const FLEXIBLE_FROM: Option<i16>;

    /// Reads the message. Use [`Reader::finish`] to check for trailing bytes.
    ///
    /// # Errors
    ///
    /// The message is malformed, or needs more memory than the reader allows. The connection that it came from is then
    /// unusable.
    fn decode(r: &mut Reader, version: i16) -> Result<Self, DecodeError>;

    /// Writes the message.
    ///
    /// # Errors
    ///
    /// The version does not exist, or cannot carry a value that is set. Discard the partial output, and choose another
    /// version or other values.
    fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError>;

    /// How long a response asks the client to send nothing. 0 for a message without such a field.
    fn throttle_time_ms(&self) -> i32 {
        0
    }
}

/// A request message.
pub trait Request: Message {
    /// The API.
    const KEY: ApiKey;

    /// The versions that exist.
    const VERSIONS: RangeInclusive<i16> = <Self as Message>::VERSIONS;

    /// The first version with compact lengths and tagged fields.
    const FLEXIBLE_FROM: Option<i16> = <Self as Message>::FLEXIBLE_FROM;

    /// The response type, which uses the same version.
    type Response: Message;
}

/// A request that can be rejected as a whole.
pub trait Refuse: Request {
    /// The response that rejects the whole request. As in Kafka, the error is set on each topic, partition or other
    /// item in the request, or else on the response itself. The message is included if the API has a field for it.
    fn refused(&self, error: ErrorCode, message: Option<Str>) -> Self::Response;
}

pub(crate) fn decode<T: Message + Body>(r: &mut Reader, version: i16) -> Result<T, DecodeError> {
    if !T::VERSIONS.contains(&version) {
        return Err(DecodeError::Version { message: T::NAME, version });
    }
    r.set_flexible(T::FLEXIBLE_FROM.is_some_and(|from| version >= from));
    T::read(r, version)
}

pub(crate) fn encode<T: Message + Body>(
    message: &T,
    w: &mut Writer,
    version: i16,
) -> Result<(), EncodeError> {
    if !T::VERSIONS.contains(&version) {
        return Err(EncodeError::Version { message: T::NAME, version });
    }
    w.set_flexible(T::FLEXIBLE_FROM.is_some_and(|from| version >= from));
    message.write(w, version)
}

/// Implements [`Message`] for a generated struct, and also [`Request`] if an API key and a response are given. The
/// response fields that follow define the error response, see [`refused!`].
macro_rules! message {
    ($name:ident, $versions:expr, $flexible:expr $(; $throttle:ident)?) => {
        impl $crate::Message for $name {
            const NAME: &'static str = stringify!($name);
            const VERSIONS: std::ops::RangeInclusive<i16> = $versions;
            const FLEXIBLE_FROM: Option<i16> = $flexible;

            fn decode(
                r: &mut $crate::wire::Reader,
                version: i16,
            ) -> Result<Self, $crate::wire::DecodeError> {
                $crate::message::decode(r, version)
            }

            fn encode(
                &self,
                w: &mut $crate::wire::Writer,
                version: i16,
            ) -> Result<(), $crate::wire::EncodeError> {
                $crate::message::encode(self, w, version)
            }

            $(fn throttle_time_ms(&self) -> i32 {
                self.$throttle
            })?
        }
    };
    (
        $name:ident, $versions:expr, $flexible:expr,
        $key:ident => $response:ident $({ $($field:ident $value:tt)* })?
    ) => {
        $crate::message::message!($name, $versions, $flexible);

        impl $crate::Request for $name {
            const KEY: $crate::ApiKey = $crate::ApiKey::$key;
            type Response = $response;
        }

        $(impl $crate::Refuse for $name {
            fn refused(
                &self,
                error: headwater_types::ErrorCode,
                message: Option<$crate::wire::Str>,
            ) -> $response {
                let from = (self, error.code(), &message);
                $response { $($field: $crate::message::refused!(from $value),)* ..Default::default() }
            }
        })?
    };
}

/// The value of a response field when a request is rejected. `$from` is a tuple of the request (or the item being
/// answered), the error code and the error message.
macro_rules! refused {
    ($from:ident [code]) => {
        $from.1
    };
    ($from:ident [code unless $items:ident]) => {
        if $from.0.$items.is_empty() { $from.1 } else { 0 }
    };
    ($from:ident [message]) => {
        $from.2.clone()
    };
    ($from:ident [message or empty]) => {
        Some($from.2.clone().unwrap_or_default())
    };
    ($from:ident [it]) => {
        $from.0.clone()
    };
    ($from:ident [copy $field:ident]) => {
        $from.0.$field.clone().into()
    };
    ($from:ident [value $value:expr]) => {
        $value
    };
    ($from:ident [each $items:ident $name:ident { $($field:ident $value:tt)* }]) => {{
        let answers = $from.0.$items.iter().map(|item| {
            let from = (item, $from.1, $from.2);
            $name { $($field: $crate::message::refused!(from $value),)* ..Default::default() }
        });
        answers.collect()
    }};
}

pub(crate) use {message, refused};
