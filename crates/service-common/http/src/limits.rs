//! The bounds on size, time and connections, and the settings that change them.

use crate::settings::SettingsError;
use headwater_settings::{Budget, Memory, Settings, number};
use std::time::Duration;

/// A body up to this size does not count against [`Limits::bodies_bytes`], so large uploads cannot keep small
/// requests out. The limit on connections bounds the sum of these bodies.
pub(crate) const SMALL_BODY_BYTES: usize = 32 << 10;
/// The large bodies of all servers in a process, unless one server may hold more.
pub(crate) const PROCESS_BODIES_BYTES: usize = 192 << 20;
/// A request of this estimated memory reserves nothing. The limit on connections bounds the sum of these requests.
pub(crate) const FREE_COST_BYTES: usize = 32 << 10;
/// A request up to the first estimate may also use a share of the second size, which larger ones cannot take.
pub(crate) const SMALL_COST_BYTES: usize = 4 << 20;
pub(crate) const SMALL_COSTS_BYTES: usize = 16 << 20;
/// The longest wait for a reservation. It ends before the services' calls to each other time out.
pub(crate) const MEMORY_WAIT_MAX: Duration = Duration::from_secs(10);
/// The default of [`Limits::memory_bytes`] grows with the limit on a body, by this factor.
const MEMORY_PER_BODY_BYTE: usize = 8;
/// Under a memory limit, parsed requests can borrow up to this fraction of it.
const BORROWED_FRACTION: usize = 4;
const MEMORY_BYTES_MIN: i64 = 1 << 20;
const MEMORY_BYTES_MAX: i64 = 1 << 40;
/// An error keeps so much of a message that may quote a body.
pub(crate) const QUOTE_BYTES_MAX: usize = 2_000;
/// The longest body that a peer may give as its answer to a forwarded request.
pub(crate) const FORWARDED_ANSWER_BYTES_MAX: usize = 64 << 20;
/// After a refusal the server discards the rest of the request, until the client pauses for this long.
pub(crate) const LINGER_PAUSE: Duration = Duration::from_secs(2);
/// How long the response to a rejected HTTP/2 request waits for the end of its body.
pub(crate) const DISCARD_TIME_MAX: Duration = Duration::from_secs(2);
/// The pause after a failed `accept`. The usual cause is the limit on open files.
pub(crate) const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The server looks for changed certificates and users this often.
pub(crate) const RELOAD_INTERVAL: Duration = Duration::from_secs(2);
/// The server measures the state of its service this often.
pub(crate) const MEASURE_INTERVAL: Duration = Duration::from_secs(1);
/// The longest key store or JAAS file. A store with all public authorities has about 250 KiB.
pub(crate) const FILE_BYTES_MAX: u64 = 16 << 20;

/// The objects in one piece of a body.
pub(crate) const PIECE_VALUES_MAX: usize = 50_000;
/// Some clients read nothing before they have sent all, and some look only at the status. So the first piece waits for the
/// end of a body that comes quickly.
pub(crate) const FIRST_PIECE: Gathering = Gathering {
    pause: Duration::from_millis(100),
    time: Duration::from_secs(2),
    bytes: usize::MAX,
};
pub(crate) const LATER_PIECE: Gathering =
    Gathering { pause: Duration::from_millis(2), time: Duration::from_millis(2), bytes: 1 << 20 };
/// The server reads a body ahead when a part of its answer has waited for this long.
pub(crate) const READ_AHEAD_AFTER: Duration = Duration::from_millis(250);

/// A piece that has one whole object ends at the first of these limits.
pub(crate) struct Gathering {
    /// The time without a further object.
    pub pause: Duration,
    /// The time since its first object.
    pub time: Duration,
    pub bytes: usize,
}

/// The estimated memory of an idle connection. TLS takes as much again.
pub(crate) const CONNECTION_BYTES: usize = 16 << 10;
/// The estimated memory of a request that reserves none.
pub(crate) const HANDLED_BYTES: usize = FREE_COST_BYTES;
/// Beyond this number, idle connections borrow nothing, so that they never take all places.
pub(crate) const BORROWING_CONNECTIONS_MAX: usize = Limits::DEFAULT.connections / 4 * 3;
/// The input that a connection can hold outside the budget for bodies: a head and a small body.
pub(crate) const INPUT_BYTES_MAX: usize = Limits::DEFAULT.head_bytes + SMALL_BODY_BYTES;
/// The output that an unread streamed response holds.
pub(crate) const STREAM_BYTES: usize = 128 << 10;
/// So many unread responses fill the connections' share, if none is longer than the second number times that share.
pub(crate) const LARGE_RESPONSES_MAX: usize = 4;
pub(crate) const LARGE_RESPONSE_FACTOR: usize = 2;
/// A response counts as unread when the socket has taken nothing for this long.
pub(crate) const STALL_GRACE: Duration = Duration::from_secs(5);
/// Until then, such responses together may be so many times as long as the budget for connections.
pub(crate) const SENDING_FACTOR: usize = 4;

/// The requests that one connection of HTTP/2 may have under way.
pub(crate) const STREAMS_MAX: u32 = 100;
/// The same under a memory limit, because no budget counts the responses that wait for a stream's window.
pub(crate) const LIMITED_STREAMS_MAX: u32 = 32;

/// hyper cannot work with a smaller buffer.
const HEAD_BYTES_MIN: i64 = 8192;
/// The greatest value of the other limits. It is the greatest `int` of Java.
const VALUE_MAX: i64 = i32::MAX as i64;

headwater_settings::table! {
    SETTINGS:
    HEAD_BYTES = number("max.request.header.size", HEAD_BYTES_MIN, VALUE_MAX);
    BODY_BYTES = number("max.request.body.size", 1, VALUE_MAX);
    BODIES_BYTES = number("max.buffered.body.size", 1, VALUE_MAX);
    MEMORY_BYTES = number("max.request.memory.size", MEMORY_BYTES_MIN, MEMORY_BYTES_MAX);
    STATE_BYTES = number("max.state.memory.size", 1, MEMORY_BYTES_MAX);
    IDLE = number("idle.timeout.ms", 1, VALUE_MAX);
    BODY_TIME = number("request.body.timeout.ms", 1, VALUE_MAX);
    HANDLER_TIME = number("request.handler.timeout.ms", 1, VALUE_MAX);
    STOP_TIME = number("shutdown.graceful.ms", 0, VALUE_MAX);
    // Confluent takes 0 and -1 for no limit. The default applies then.
    CONNECTIONS = number("server.connection.limit", -1, VALUE_MAX);
    CONNECTOR_CONNECTIONS = number("connector.connection.limit", -1, VALUE_MAX);
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// The request line and all headers.
    pub head_bytes: usize,
    pub body_bytes: usize,
    /// All bodies in memory together. `body_bytes <= bodies_bytes`.
    pub bodies_bytes: usize,
    /// The bodies get so much whatever the pool has left, because the operator has set it.
    pub assured_bodies_bytes: usize,
    /// The estimated memory of all parsed requests of the lowest tier. The other tiers get a part of this size.
    pub memory_bytes: usize,
    /// The part of `memory_bytes` that requests need not borrow from the pool.
    pub assured_memory_bytes: usize,
    /// The estimated memory of the schemas, connectors or SQL objects, if the operator has set it.
    pub state_bytes: Option<usize>,
    /// The time for a handshake, for the next whole head, and for a client to read on in an answer.
    pub idle: Duration,
    pub body_time: Duration,
    /// The time until the handler gives the head of its answer. The body may stream for longer.
    pub handler_time: Duration,
    pub stop_time: Duration,
    pub connections: usize,
    /// The operator has set `connections`, so a memory limit closes no idle one.
    pub keeps_idle: bool,
}

impl Limits {
    pub const DEFAULT: Limits = Limits {
        head_bytes: 64 << 10,
        body_bytes: 32 << 20,
        bodies_bytes: 128 << 20,
        assured_bodies_bytes: 0,
        memory_bytes: 256 << 20,
        assured_memory_bytes: 256 << 20,
        state_bytes: None,
        idle: Duration::from_secs(30),
        body_time: Duration::from_secs(60),
        handler_time: Duration::from_secs(90),
        stop_time: Duration::from_secs(5),
        connections: 4096,
        keeps_idle: false,
    };

    pub fn parse(given: &Settings) -> Result<Limits, SettingsError> {
        Self::within(given, Memory::of_process())
    }

    fn within(given: &Settings, memory: Memory) -> Result<Limits, SettingsError> {
        let usual = Limits::DEFAULT;
        let given_bytes: Option<usize> = given.value(BODY_BYTES);
        let body_bytes = given_bytes.unwrap_or(memory.cap(Budget::HttpBodies, usual.body_bytes));
        let given_bodies: Option<usize> = given.value(BODIES_BYTES);
        let bodies_bytes = given_bodies.unwrap_or(usual.bodies_bytes.max(body_bytes));
        if bodies_bytes < body_bytes {
            return Err(SettingsError(format!(
                "{BODIES_BYTES} must be at least {BODY_BYTES}, which is {body_bytes}"
            )));
        }
        let usual_memory = usual.memory_bytes.max(body_bytes.saturating_mul(MEMORY_PER_BODY_BYTE));
        // The three tiers have nine quarters of this size together.
        let budget = memory.bytes(Budget::HttpRequests).map_or(usize::MAX, |bytes| bytes / 9 * 4);
        let for_given = given_bytes.map_or(0, |bytes| bytes.saturating_mul(MEMORY_PER_BODY_BYTE));
        let assured_memory = usual_memory.min(budget.max(for_given));
        let borrowed = memory.limit().map_or(usize::MAX, |limit| limit / BORROWED_FRACTION);
        let usual_memory = usual_memory.min(borrowed).max(assured_memory);
        let limit = |setting| given.value::<usize>(setting).filter(|limit| *limit > 0);
        let connections = [CONNECTIONS, CONNECTOR_CONNECTIONS].into_iter().filter_map(limit).min();
        Ok(Limits {
            head_bytes: given.value(HEAD_BYTES).unwrap_or(usual.head_bytes),
            body_bytes,
            bodies_bytes,
            assured_bodies_bytes: given_bodies.or(given_bytes).unwrap_or(0),
            memory_bytes: given.value(MEMORY_BYTES).unwrap_or(usual_memory),
            assured_memory_bytes: given.value(MEMORY_BYTES).unwrap_or(assured_memory),
            state_bytes: given.value(STATE_BYTES),
            idle: given.millis(IDLE).unwrap_or(usual.idle),
            body_time: given.millis(BODY_TIME).unwrap_or(usual.body_time),
            handler_time: given.millis(HANDLER_TIME).unwrap_or(usual.handler_time),
            stop_time: given.millis(STOP_TIME).unwrap_or(usual.stop_time),
            connections: connections.unwrap_or(usual.connections),
            keeps_idle: connections.is_some(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_settings::{Servers, take_table};

    #[test]
    fn an_explicit_body_size_wins_over_the_memory_limit() {
        let limits = |name: &str, memory| {
            let mut given = [(name.to_owned(), "50000000".to_owned())].into();
            Limits::within(&take_table(SETTINGS, &mut given).unwrap(), memory).unwrap()
        };
        let small = Memory::new(256 << 20, Servers::Both);
        assert!(limits("other", small).assured_memory_bytes < 16 << 20);
        assert_eq!(limits("other", small).memory_bytes, 64 << 20);
        let [with, without] =
            [small, Memory::default()].map(|it| limits("max.request.body.size", it));
        assert_eq!((with.body_bytes, with.assured_bodies_bytes), (50_000_000, 50_000_000));
        assert_eq!([with.memory_bytes, with.assured_memory_bytes], [without.memory_bytes; 2]);
    }
}
