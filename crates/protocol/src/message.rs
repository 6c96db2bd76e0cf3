//! What every message can do, and what makes a message a request.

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

    /// Reads the message. Bytes may be left behind it: [`Reader::finish`] tells.
    ///
    /// # Errors
    ///
    /// The bytes are no such message, or would cost more memory than the reader allows: the
    /// connection that they came from is of no use any longer.
    fn decode(r: &mut Reader, version: i16) -> Result<Self, DecodeError>;

    /// Writes the message.
    ///
    /// # Errors
    ///
    /// The version does not exist, or cannot carry a value that is set: choose another version,
    /// or other values. What was written is of no use then.
    fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError>;

    /// How long a response asks the client to send nothing. 0 for a message without such a field.
    fn throttle_time_ms(&self) -> i32 {
        0
    }
}

/// A message that asks for something.
pub trait Request: Message {
    /// The API.
    const KEY: ApiKey;

    /// The versions that exist.
    const VERSIONS: RangeInclusive<i16> = <Self as Message>::VERSIONS;

    /// The first version with compact lengths and tagged fields.
    const FLEXIBLE_FROM: Option<i16> = <Self as Message>::FLEXIBLE_FROM;

    /// What answers it, at the same version.
    type Response: Message;
}

/// A request that can be refused as a whole.
pub trait Refuse: Request {
    /// The answer to a request of which nothing was done. As in Kafka, each topic, partition or other
    /// item that the request names has the error, or else the response itself. The message goes with
    /// the error where the API has room for one.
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

/// Makes a generated struct a [`Message`], and a [`Request`] where key and response are named. Fields of
/// the response behind that say how it refuses the request, see [`refused!`].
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

/// What a field holds where a request is refused. `$from` has the request, or the item of it that is
/// answered, then the error's code and message.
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
