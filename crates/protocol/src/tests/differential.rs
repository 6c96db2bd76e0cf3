//! Differential tests against the `kafka-protocol` crate. At every version that both support, it must decode all our
//! bytes and re-encode them unchanged.

use super::noise::{encoded, for_messages};
use crate::{Message, for_each_api, messages};
use kafka_protocol::messages as foreign;
use kafka_protocol::protocol::{Decodable, Encodable, Message as ForeignMessage};
use proptest::prelude::*;
use std::fmt::Debug;

fn agrees<Ours, Theirs>()
where
    Ours: Message + Debug,
    Theirs: ForeignMessage + Encodable + Decodable + Debug,
{
    for_messages::<Ours>(12, |message, version| {
        if !(Theirs::VERSIONS.min..=Theirs::VERSIONS.max).contains(&version) {
            return Ok(());
        }
        let bytes = encoded(message, version);
        let mut rest = bytes.clone();
        let theirs = Theirs::decode(&mut rest, version)
            .map_err(|error| TestCaseError::fail(format!("{error}: {message:?}")))?;
        prop_assert!(rest.is_empty(), "{} bytes left of {:?}", rest.len(), message);
        let mut again = bytes::BytesMut::new();
        theirs
            .encode(&mut again, version)
            .map_err(|error| TestCaseError::fail(format!("{error}: {message:?}")))?;
        prop_assert_eq!(again.freeze(), bytes, "{:?}", message);
        Ok(())
    });
}

/// Streams groups and UnregisterController came later than the crate, and the others here are our own.
macro_rules! test_one {
    (mirror $($rest:tt)*) => {};
    (tier $($rest:tt)*) => {};
    (set_aside $($rest:tt)*) => {};
    (delete_transactional_ids $($rest:tt)*) => {};
    (streams_group_heartbeat $($rest:tt)*) => {};
    (streams_group_describe $($rest:tt)*) => {};
    (streams_group_topology_description_update $($rest:tt)*) => {};
    (unregister_controller $($rest:tt)*) => {};
    ($module:ident $request:ident $response:ident) => {
        #[test]
        fn $module() {
            agrees::<messages::$module::$request, foreign::$request>();
            agrees::<messages::$module::$response, foreign::$response>();
        }
    };
}

macro_rules! test_each {
    ($($key:ident $module:ident $request:ident $response:ident;)*) => {
        $(test_one!($module $request $response);)*
    };
}

for_each_api!(test_each);
