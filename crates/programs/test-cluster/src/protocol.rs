//! The JSON lines on standard input and output. A release may add commands and fields, but must not change these.

use headwater_broker::internal::testing::TestResult;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::io::{self, BufRead, Read};

/// A command without a version has version 1.
pub(crate) const VERSION: u64 = 1;

const LINE_BYTES_MAX: u64 = 1 << 20;

/// Serde's terms in error messages, and ours.
const TERMS: [(&str, &str); 4] = [
    ("unknown variant", "unknown name"),
    ("expected i32", "expected a 32-bit integer"),
    ("expected u32", "expected a non-negative 32-bit integer"),
    ("expected u64", "expected a non-negative integer"),
];

/// Without `broker`, a command is for all brokers. Variants without fields have braces, or serde would ignore their
/// unknown fields.
#[derive(Deserialize, Serialize)]
#[serde(tag = "command", rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Command {
    Kill {
        broker: Option<i32>,
    },
    Stop {
        broker: Option<i32>,
    },
    Restart {
        broker: Option<i32>,
    },
    Start {
        broker: Option<i32>,
    },
    Pause {
        broker: Option<i32>,
    },
    Resume {
        broker: Option<i32>,
    },
    CutConnections {
        broker: Option<i32>,
    },
    Delay {
        ms: u32,
        broker: Option<i32>,
    },
    SetDisk {
        state: Disk,
        broker: Option<i32>,
    },
    LoseDisk {
        broker: i32,
    },
    Set {
        name: String,
        value: String,
        broker: Option<i32>,
    },
    Refuse {
        api: String,
        error: String,
        count: Option<u32>,
        broker: Option<i32>,
        topic: Option<String>,
    },
    LoseResponse {
        api: String,
        count: Option<u32>,
        broker: Option<i32>,
    },
    Advance {
        ms: u64,
    },
    Now {},
    CreateTopic {
        topic: String,
        partitions: Option<i32>,
        configs: Option<BTreeMap<String, String>>,
    },
    SetGroupConfig {
        group: String,
        name: String,
        value: String,
    },
    Leader {
        topic: String,
        partition: Option<i32>,
    },
    MoveLeader {
        topic: String,
        partition: Option<i32>,
        broker: Option<i32>,
    },
    ExpelMember {
        group: String,
        member: Option<String>,
    },
    WaitUntilInSync {},
    WaitForAssignment {
        group: String,
        members: Option<u32>,
        timeout_ms: Option<u32>,
    },
    Reset {},
    BeginTest {
        name: String,
        kinds: Option<String>,
    },
    SetFaultKinds {
        kinds: String,
    },
    Faults {},
    StopFaults {},
    Shutdown {},
    /// A command with `"broker": null`, which may be the result of `leader`.
    #[serde(skip)]
    WithNullBroker(Box<Command>),
}

#[derive(Clone, Copy, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Disk {
    Working,
    Full,
    Broken,
    Hung,
}

/// The `id` of a line, and its command.
type Request = (Option<Value>, TestResult<Command>);

/// Reads the next line that is not blank. Returns `None` at the end of the input.
pub(crate) fn read(input: &mut impl BufRead) -> io::Result<Option<Request>> {
    loop {
        let mut line = Vec::new();
        let length = input.take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
        if length == 0 {
            return Ok(None);
        }
        if length as u64 == LINE_BYTES_MAX && !line.ends_with(b"\n") {
            input.skip_until(b'\n')?;
            let error = format!("the line is longer than {LINE_BYTES_MAX} bytes");
            return Ok(Some((None, Err(error.into()))));
        }
        if !line.trim_ascii().is_empty() {
            // Some runtimes begin their output with a byte order mark.
            return Ok(Some(parse(line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&line))));
        }
    }
}

fn parse(line: &[u8]) -> Request {
    match serde_json::from_slice::<Map<_, _>>(line.trim_ascii()) {
        Ok(mut fields) => {
            let has_null_broker = fields.get("broker").is_some_and(Value::is_null);
            fields.retain(|_, value| !value.is_null());
            let mark = |command| match command {
                Command::Shutdown {} => command,
                _ if has_null_broker => Command::WithNullBroker(Box::new(command)),
                _ => command,
            };
            (fields.remove("id"), command_of(fields).map(mark))
        }
        Err(error) => (None, Err(format!("expected a JSON object on one line: {error}").into())),
    }
}

fn command_of(mut fields: Map<String, Value>) -> TestResult<Command> {
    if let Some(version) = fields.remove("version").filter(|it| *it != VERSION) {
        return Err(format!("this program supports version {VERSION}, not {version}").into());
    }
    fields.get("command").and_then(Value::as_str).ok_or("the field `command` must be a string")?;
    // Many languages write a computed duration as `1000.0`.
    for value in fields.values_mut().filter(|it| it.is_f64()) {
        if let Ok(whole) = value.to_string().trim_end_matches(".0").parse::<i64>() {
            *value = whole.into();
        }
    }
    let explain = |error: serde_json::Error| {
        TERMS.iter().fold(error.to_string(), |text, (from, to)| text.replacen(from, to, 1))
    };
    Ok(serde_json::from_value(fields.into()).map_err(explain)?)
}

/// Adds `ok` and `id` to a command's result.
pub(crate) fn response(id: Option<Value>, outcome: TestResult<Value>) -> Value {
    let mut fields = Map::from_iter([("ok".to_owned(), outcome.is_ok().into())]);
    fields.extend(id.map(|id| ("id".to_owned(), id)));
    if let Value::Object(result) = outcome.unwrap_or_else(|it| json!({ "error": it.to_string() })) {
        fields.extend(result);
    }
    fields.into()
}
