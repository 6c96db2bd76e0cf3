//! The paths under `/admin/loggers`. A logger is `root`, or a crate or a module such as `headwater_connect::task`.

use super::answer::Refusal;
use super::connectors::given;
use headwater_connector::{Json, json};
use parking_lot::Mutex;
use std::collections::BTreeMap;

const ROOT: &str = "root";
const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];
/// The most loggers that requests may set, and the longest name of one.
const LOGGERS_MAX: usize = 256;
const NAME_BYTES_MAX: usize = 200;

type Apply = Box<dyn Fn(&str) -> Result<(), String> + Send + Sync>;

/// The program's log filter, in the form `info,headwater_connect=debug`.
pub(crate) struct Loggers {
    read: Box<dyn Fn() -> String + Send + Sync>,
    apply: Apply,
    /// The time of each logger's last change, in milliseconds since 1970.
    changed: Mutex<BTreeMap<String, u64>>,
}

impl Loggers {
    pub fn new(
        read: impl Fn() -> String + Send + Sync + 'static,
        apply: impl Fn(&str) -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        Self { read: Box::new(read), apply: Box::new(apply), changed: Mutex::default() }
    }

    fn levels(&self) -> BTreeMap<String, String> {
        let mut levels = BTreeMap::from([(ROOT.to_owned(), "off".to_owned())]);
        for part in (self.read)().split(',').map(str::trim) {
            let (name, level) = match part.split_once('=') {
                Some(pair) => pair,
                None if part.starts_with("headwater") => (part, "trace"),
                None => (ROOT, part),
            };
            levels.insert(name.to_owned(), level.to_owned());
        }
        levels
    }

    pub(super) fn list(&self) -> Json {
        let changed = self.changed.lock();
        let entry = |(name, level): (String, String)| {
            let state = json!({"level": level.to_uppercase(), "last_modified": changed.get(&name)});
            (name, state)
        };
        self.levels().into_iter().map(entry).collect()
    }

    pub(super) fn get(&self, name: &str) -> Result<Json, Refusal> {
        let found = self.list().get(name).cloned();
        found.ok_or_else(|| Refusal::missing(format!("Logger {name} not found.")))
    }

    /// As in Java, the loggers below `name` get the level too. The answer names all that were set.
    pub(super) fn set(&self, name: &str, body: &str) -> Result<Json, Refusal> {
        let level = given(body)?.remove("level").flatten();
        let level = level.ok_or_else(|| Refusal::invalid("The body needs a level"))?.to_lowercase();
        if !LEVELS.contains(&level.as_str()) {
            return Err(Refusal::missing(format!("The levels are {}", LEVELS.join(", "))));
        }
        let is_module = name.starts_with("headwater")
            && name.len() <= NAME_BYTES_MAX
            && name.chars().all(|it| it.is_ascii_alphanumeric() || "_:".contains(it));
        if name != ROOT && !is_module {
            return Err(Refusal::invalid("A logger is root, or a name such as headwater_connect"));
        }
        let (mut changed, mut levels) = (self.changed.lock(), self.levels());
        levels.insert(name.to_owned(), String::new());
        if levels.len() > LOGGERS_MAX {
            return Err(Refusal::invalid(format!("At most {LOGGERS_MAX} loggers can be set")));
        }
        let below = levels.keys().filter(|it| name == ROOT || it.starts_with(name));
        let names: Vec<String> = below.cloned().collect();
        levels.extend(names.iter().map(|name| (name.clone(), level.clone())));
        let part = |(name, level): (String, String)| match name.as_str() {
            ROOT => level,
            _ => format!("{name}={level}"),
        };
        let filter = levels.into_iter().map(part).collect::<Vec<_>>().join(",");
        (self.apply)(&filter).map_err(Refusal::failed)?;
        let now = headwater_client::environment::wall_time().as_millis();
        changed.extend(names.iter().map(|it| (it.clone(), u64::try_from(now).unwrap_or_default())));
        Ok(json!(names))
    }
}
