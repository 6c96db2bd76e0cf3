//! Reads a connector's config from JSON or from a properties file.

use crate::Properties;
use headwater_types::properties::{self, Repeat};
use headwater_types::text;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

type Members<'a> = BTreeMap<String, &'a RawValue>;

/// A connector as a file describes it. It has no `Debug`, because it may hold secrets.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Definition {
    /// The settings, with `name` if the file has one.
    pub config: Properties,
    /// `RUNNING`, `PAUSED` or `STOPPED`.
    pub initial_state: Option<String>,
}

impl Definition {
    /// Decodes a file for [`Definition::parse`]. A properties file may be in Latin-1, but JSON may not.
    ///
    /// # Errors
    /// The file has the wrong encoding.
    pub fn decode(bytes: &[u8]) -> Result<String, String> {
        let is_json = bytes.trim_ascii_start().starts_with(b"{");
        let text = if is_json { text::decode(bytes) } else { text::decode_properties(bytes) };
        text.map_err(|error| error.to_string())
    }

    /// Reads a properties file, a JSON object of settings, or the body of `POST /connectors`.
    ///
    /// # Errors
    /// The text is none of these, or it gives a setting two different values.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (definition, repeats) = parse_with_repeats(text)?;
        refuse(&repeats).map(|()| definition)
    }

    /// Reads a JSON object of settings, or one with the members `name`, `config` and `initial_state`.
    ///
    /// # Errors
    /// The text is no such object, a value is null, a setting has two different values, or the two names differ.
    pub fn from_json(text: &str) -> Result<Self, String> {
        refuse(&json_repeats(text))?;
        Self::from_last_members(text)
    }

    fn from_last_members(text: &str) -> Result<Self, String> {
        let members = members(text)?;
        let Some(config) = members.get("config").filter(|it| it.get().starts_with('{')) else {
            return Self::named(Self::settings(text)?, None, None);
        };
        // The answer to `GET /connectors/NAME` has `tasks` and `type`, and people save it.
        let known = ["name", "config", "initial_state", "tasks", "type"];
        if let Some(other) = members.keys().find(|it| !known.contains(&it.as_str())) {
            return Err(format!("{other} is outside config; move it into config"));
        }
        let member = |name: &str| members.get(name).map_or(Ok(None), |value| scalar(name, value));
        Self::named(Self::settings(config.get())?, member("name")?, member("initial_state")?)
    }

    /// Reads a JSON object of settings. Numbers and booleans become the text that was written, and null is `None`.
    ///
    /// # Errors
    /// The text is no object, or a value is an array or an object.
    pub fn changes(text: &str) -> Result<BTreeMap<String, Option<String>>, String> {
        let read = |(name, value): (String, _)| scalar(&name, value).map(|value| (name, value));
        members(text)?.into_iter().map(read).collect()
    }

    /// The same, without null.
    ///
    /// # Errors
    /// As [`changes`](Self::changes), or a value is null.
    pub fn settings(text: &str) -> Result<Properties, String> {
        let present = |(name, value)| match value {
            Some(value) => Ok((name, value)),
            None => Err(format!("{name} is null: give it a value, or leave it out")),
        };
        Self::changes(text)?.into_iter().map(present).collect()
    }

    /// The connector's name, if it has one.
    pub fn name(&self) -> Option<&str> {
        self.config.get("name").map(String::as_str).filter(|name| !name.is_empty())
    }

    fn named(
        mut config: Properties,
        outer: Option<String>,
        initial_state: Option<String>,
    ) -> Result<Self, String> {
        let trimmed = |name: String| name.trim().to_owned();
        let (outer, inner) = (outer.map(trimmed), config.remove("name").map(trimmed));
        if let (Some(outer), Some(inner)) = (&outer, &inner)
            && outer != inner
        {
            return Err(format!("the name is {outer}, but the name in config is {inner}"));
        }
        config.extend(outer.or(inner).map(|name| ("name".to_owned(), name)));
        let initial_state = initial_state.map(|state| state.to_ascii_uppercase());
        if initial_state
            .as_deref()
            .is_some_and(|it| !["RUNNING", "PAUSED", "STOPPED"].contains(&it))
        {
            return Err("initial_state is not one of RUNNING, PAUSED, STOPPED".to_owned());
        }
        Ok(Self { config, initial_state })
    }
}

/// [`Definition::parse`] for a file that must start a worker. The last value of a repeated setting wins.
///
/// # Errors
/// The text is neither a properties file nor a JSON object.
pub fn parse_with_repeats(text: &str) -> Result<(Definition, Vec<Repeat>), String> {
    let text = text.trim_start_matches('\u{feff}');
    if text.trim_start().starts_with(['{', '[']) {
        return Ok((Definition::from_last_members(text)?, json_repeats(text)));
    }
    let entries = properties::parse(text).map_err(|it| it.to_string())?;
    let repeats = properties::repeated_entries(&entries);
    let config: Properties = entries.into_iter().map(|it| (it.key, it.value)).collect();
    if !config.contains_key("connector.class") {
        return Err(match text.lines().any(|line| line.trim_start().starts_with('{')) {
            true => "JSON allows no comment or other text before its first {".to_owned(),
            false => "it has no line connector.class=..., and is no JSON object".to_owned(),
        });
    }
    Ok((Definition::named(config, None, None)?, repeats))
}

/// The members of a JSON object, and of the object in its `config`, that have two different values.
pub fn json_repeats(text: &str) -> Vec<Repeat> {
    let outer = all_members(text);
    let configs = outer.iter().filter(|(name, _)| name == "config");
    let mut objects = Vec::from_iter(configs.map(|(_, config)| all_members(config.get())));
    objects.push(outer);
    let breaks = Vec::from_iter(text.match_indices('\n').map(|(at, _)| text.as_ptr().addr() + at));
    // Each value is a slice of the text.
    let line = |value: &str| 1 + breaks.partition_point(|at| *at < value.as_ptr().addr());
    let mut repeats = Vec::new();
    for members in &objects {
        let items = members.iter().map(|(name, value)| (name.as_str(), value.get()));
        let items = items.map(|(name, value)| (name, value.trim_matches('"'), Some(line(value))));
        repeats.extend(properties::repeats(items));
    }
    repeats
}

/// The members of a JSON object in their order, or none if the text is no object. A map would drop the repeated ones.
fn all_members(text: &str) -> Vec<(String, &RawValue)> {
    let mut members = Vec::new();
    let mut rest = text.trim_start().strip_prefix('{');
    while let Some((name, value, after)) = rest.and_then(first_member) {
        members.push((name, value));
        rest = after.strip_prefix(',');
    }
    members
}

fn first_member(text: &str) -> Option<(String, &RawValue, &str)> {
    let (name, rest) = first_value(text)?;
    let (value, rest) = first_value(rest.strip_prefix(':')?)?;
    Some((serde_json::from_str(name.get()).ok()?, value, rest))
}

fn first_value(text: &str) -> Option<(&RawValue, &str)> {
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<&RawValue>();
    let value = values.next()?.ok()?;
    Some((value, text.get(values.byte_offset()..)?.trim_start()))
}

fn refuse(repeats: &[Repeat]) -> Result<(), String> {
    repeats.first().map_or(Ok(()), |repeat| Err(repeat.to_string()))
}

fn members(text: &str) -> Result<Members<'_>, String> {
    serde_json::from_str(text).map_err(|error| match error.is_data() {
        // The text of such an error would quote the value.
        true => "a JSON object is expected".to_owned(),
        false => format!("the JSON is not valid: {error}"),
    })
}

fn scalar(name: &str, value: &RawValue) -> Result<Option<String>, String> {
    match value.get() {
        "null" => Ok(None),
        text if text.starts_with('"') => {
            serde_json::from_str(text).map_err(|error| format!("{name}: {error}"))
        }
        text if text.starts_with(['{', '[']) => {
            Err(format!("{name} must be a string; write a list as \"a,b\""))
        }
        text => Ok(Some(text.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_three_forms_give_the_same_config() {
        for text in [
            "\u{feff}name=a \r\nconnector.class: C\r\nratio=1.50\r\non=true\r\n",
            r#" {"name": "a", "connector.class": "C", "ratio": 1.50, "on": true}"#,
            r#"{"name": " a", "config": {"connector.class": "C", "ratio": 1.50, "on": "true"}}"#,
        ] {
            let config = Definition::parse(text).unwrap().config;
            let lines: Vec<_> = config.iter().map(|(name, it)| format!("{name}={it}")).collect();
            assert_eq!(lines, ["connector.class=C", "name=a", "on=true", "ratio=1.50"]);
        }
    }

    #[test]
    fn only_a_properties_file_may_be_latin_1() {
        assert_eq!(Definition::decode(b"name=\xe9").unwrap(), "name=é");
        let error = Definition::decode(b"\n{\"name\": \"\xe9\"}").unwrap_err();
        assert!(error.starts_with("line 2 is not UTF-8"), "{error}");
    }

    #[test]
    fn a_mistake_is_named() {
        for (text, expected) in [
            ("", "no line connector.class"),
            ("// orders\n{\"connector.class\": \"C\"}", "no comment"),
            ("[]", "a JSON object is expected"),
            ("{\"a\": 1,\n}", "line 2"),
            (r#"{"topics": ["a"]}"#, "topics must be a string"),
            (r#"{"a": null}"#, "a is null"),
            ("connector.class=C\na=1\n\na=2", "a has two values, in lines 2 and 4"),
            (r#"{"a": 1, "b": true, "\u0061": 2}"#, "a has two values, both in line 1"),
            ("{\"config\": {\n\"a\": \"x\",\n\"a\": \"y\"}}", "a has two values, in lines 2 and 3"),
            (r#"{"name": "a", "config": {"name": "b"}}"#, "the name in config is b"),
            (r#"{"config": {}, "table.exclude.list": "a"}"#, "move it into config"),
            (r#"{"config": {}, "initial_state": "asleep"}"#, "initial_state"),
        ] {
            let error = Definition::parse(text).err().unwrap();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
