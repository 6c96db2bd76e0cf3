//! The bounds on size, time and connections, and the settings that change them.

use crate::settings::{Given, SettingsError};
use std::time::Duration;

/// A body up to this size does not count against [`Limits::bodies_bytes`], so large uploads cannot keep small
/// requests out. The limit on connections bounds the sum of these bodies.
pub(crate) const SMALL_BODY_BYTES: usize = 32 << 10;
/// The longest body that a peer may give as its answer to a forwarded request.
pub(crate) const FORWARDED_ANSWER_BYTES_MAX: usize = 64 << 20;
/// After a refusal the server discards the rest of the request, until the client pauses for this long.
pub(crate) const LINGER_PAUSE: Duration = Duration::from_secs(2);
/// The pause after a failed `accept`. The usual cause is the limit on open files.
pub(crate) const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The server looks for changed certificates and users this often.
pub(crate) const RELOAD_INTERVAL: Duration = Duration::from_secs(2);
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

/// The requests that one connection of HTTP/2 may have under way.
pub(crate) const STREAMS_MAX: u32 = 100;

/// hyper cannot work with a smaller buffer.
const HEAD_BYTES_MIN: usize = 8192;
/// The greatest value of any limit. It is the greatest `int` of Java.
const VALUE_MAX: usize = i32::MAX as usize;

pub(crate) const HEAD_BYTES: &str = "max.request.header.size";
pub(crate) const BODY_BYTES: &str = "max.request.body.size";
pub(crate) const BODIES_BYTES: &str = "max.buffered.body.size";
pub(crate) const IDLE: &str = "idle.timeout.ms";
pub(crate) const BODY_TIME: &str = "request.body.timeout.ms";
pub(crate) const HANDLER_TIME: &str = "request.handler.timeout.ms";
pub(crate) const STOP_TIME: &str = "shutdown.graceful.ms";
pub(crate) const CONNECTIONS: [&str; 2] = ["server.connection.limit", "connector.connection.limit"];

#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// The request line and all headers.
    pub head_bytes: usize,
    pub body_bytes: usize,
    /// All bodies in memory together. `body_bytes <= bodies_bytes`.
    pub bodies_bytes: usize,
    /// The time for a handshake, for the next whole head, and for a client to read on in an answer.
    pub idle: Duration,
    pub body_time: Duration,
    /// The time until the handler gives the head of its answer. The body may stream for longer.
    pub handler_time: Duration,
    pub stop_time: Duration,
    pub connections: usize,
}

impl Limits {
    pub const DEFAULT: Limits = Limits {
        head_bytes: 64 << 10,
        body_bytes: 32 << 20,
        bodies_bytes: 128 << 20,
        idle: Duration::from_secs(30),
        body_time: Duration::from_secs(60),
        handler_time: Duration::from_secs(90),
        stop_time: Duration::from_secs(5),
        connections: 4096,
    };

    pub fn parse(given: Given<'_>) -> Result<Limits, SettingsError> {
        let usual = Limits::DEFAULT;
        let number = |name, least| given.number(name, least..=VALUE_MAX);
        let time = |name, least, usual| {
            let ms = number(name, least)?;
            Ok::<_, SettingsError>(ms.map_or(usual, |ms| Duration::from_millis(ms as u64)))
        };
        let body_bytes = number(BODY_BYTES, 1)?.unwrap_or(usual.body_bytes);
        let mut connections = Vec::new();
        // Confluent takes 0 and -1 for no limit. The default applies then.
        for name in CONNECTIONS.into_iter().filter(|name| given.get(name) != Some("-1")) {
            connections.extend(number(name, 0)?.filter(|limit| *limit > 0));
        }
        Ok(Limits {
            head_bytes: number(HEAD_BYTES, HEAD_BYTES_MIN)?.unwrap_or(usual.head_bytes),
            body_bytes,
            bodies_bytes: number(BODIES_BYTES, body_bytes)?
                .unwrap_or(usual.bodies_bytes.max(body_bytes)),
            idle: time(IDLE, 1, usual.idle)?,
            body_time: time(BODY_TIME, 1, usual.body_time)?,
            handler_time: time(HANDLER_TIME, 1, usual.handler_time)?,
            stop_time: time(STOP_TIME, 0, usual.stop_time)?,
            connections: connections.into_iter().min().unwrap_or(usual.connections),
        })
    }
}
