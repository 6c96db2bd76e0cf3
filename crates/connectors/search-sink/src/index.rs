//! Names an index or a data stream, and creates it with its mapping.

use crate::answer::Answer;
use crate::config::{Config, RESOURCES, TIME_FIELD, Target};
use crate::servers::Servers;
use crate::time::Mapped;
use headwater_connector::{Error, Json, json};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

const NAME_BYTES_MAX: usize = 255;
const NAMESPACE_CHARS_MAX: usize = 100;
const TEMPLATE_PRIORITY: u8 = 200;
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

/// The name for a topic. It is never a pattern, a list or a path.
pub(crate) fn name(target: &Target, topic: &str) -> Result<String, String> {
    let cut = |text: &str, count| text.to_lowercase().chars().take(count).collect::<String>();
    let plain = |text: &str| {
        let name = cut(text, NAME_BYTES_MAX).replace(':', "_");
        match name.strip_prefix(['-', '_', '+']).unwrap_or(&name) {
            dots @ ("." | "..") => dots.replace('.', "dot"),
            name => name.to_owned(),
        }
    };
    let name = match target {
        Target::Index => plain(topic),
        Target::Stream { start, .. } => plain(&format!("{start}{topic}")),
        Target::Dataset { start, namespace, .. } => {
            start.to_lowercase() + &cut(&namespace.replace("${topic}", topic), NAMESPACE_CHARS_MAX)
        }
    };
    checked(name).map_err(|reason| format!("{reason}; use the transform RegexRouter"))
}

pub(crate) fn checked(name: String) -> Result<String, String> {
    let is_odd = |it: char| it.is_control() || "\\/*?\"<>|, #:".contains(it);
    if !(1..=NAME_BYTES_MAX).contains(&name.len())
        || name.starts_with(['-', '_', '+'])
        || name.contains(is_odd)
    {
        return Err(format!("{name:?} is no name for an index"));
    }
    Ok(name)
}

/// Creates the index or the data stream if it is missing. It gets `mapping` unless it has one.
///
/// Returns the fields that were mapped before.
pub(crate) async fn prepare(
    servers: &mut Servers,
    config: &Config,
    name: &str,
    mapping: Option<Json>,
) -> Result<Mapped, Error> {
    let (target, mut mapped) = (&config.target, Mapped::default());
    let path = utf8_percent_encode(name, ESCAPED).to_string();
    let of_mapping = format!("{path}/_mapping");
    let mut found = servers.call("GET", &of_mapping, &[]).await?;
    // A user who may only write relies on the server to create the index.
    if found.status == 403 && mapping.is_none() {
        return Ok(mapped);
    }
    if found.status == 404 && config.resources.is_some() {
        let setting = RESOURCES.name;
        return Err(Error::fatal(format!("{name} does not exist: create it, or change {setting}")));
    } else if found.status == 404 {
        create(servers, target, name, &path).await?;
        found = servers.call("GET", &of_mapping, &[]).await?;
    }
    let indices = found.accepted(&format!("read the mapping of {name}"))?;
    let time = match target {
        Target::Index => "",
        Target::Dataset { .. } => TIME_FIELD,
        Target::Stream { time, .. } => time,
    };
    let is_mapped = |index: &Json| {
        let parts = index.get("mappings").and_then(Json::as_object).into_iter().flatten();
        parts.into_iter().any(|(part, value)| match (part.as_str(), value.as_object()) {
            ("properties", Some(fields)) => fields.keys().any(|field| field != time),
            (part, _) => part != "_data_stream_timestamp",
        })
    };
    let has_mapping = indices.as_object().is_some_and(|it| it.values().any(is_mapped));
    if let Some(mapping) = mapping.filter(|_| !has_mapping) {
        let answer = servers.call("PUT", &of_mapping, mapping.to_string().as_bytes()).await?;
        answer.accepted(&format!("map {name} by the schema (schema.ignore turns that off)"))?;
    }
    let indices = indices.as_object().into_iter().flatten();
    indices.filter_map(|(_, it)| it.get("mappings")).for_each(|it| mapped.add(it));
    Ok(mapped)
}

async fn create(
    servers: &mut Servers,
    target: &Target,
    name: &str,
    path: &str,
) -> Result<(), Error> {
    let path = match target {
        Target::Index => path.to_owned(),
        _ => format!("_data_stream/{path}"),
    };
    let mut answer = servers.call("PUT", &path, &[]).await?;
    if let Target::Stream { time, template, .. } = target
        && answer.reason().contains("no matching index template")
    {
        // Only OpenSearch lets a template name the field of the time.
        let stream = match time.as_str() {
            TIME_FIELD => json!({}),
            time => json!({"timestamp_field": {"name": time}}),
        };
        let body =
            json!({"index_patterns": [name], "data_stream": stream, "priority": TEMPLATE_PRIORITY});
        let template = utf8_percent_encode(template.as_deref().unwrap_or(name), ESCAPED);
        let of_template = format!("_index_template/{template}?create=true");
        let made = servers.call("PUT", &of_template, body.to_string().as_bytes()).await?;
        created(made, &format!("create a template for {name}"))?;
        answer = servers.call("PUT", &path, &[]).await?;
    }
    created(answer, &format!("create {name}"))
}

/// Another task may have been quicker.
fn created(answer: Answer, deed: &str) -> Result<(), Error> {
    if answer.status == 400 && answer.reason().contains("already exists") {
        return Ok(());
    }
    answer.accepted(deed).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::example;

    #[test]
    fn a_topic_gives_one_name() {
        for (config, topic, expected) in [
            ("", "Shop.Orders", "shop.orders"),
            ("", "_all", "all"),
            ("", "..", "dotdot"),
            ("", "+a:b", "a_b"),
            ("data.stream.enabled=true data.stream.prefix=P", "T", "p-t"),
            (
                "data.stream.type=logs data.stream.dataset=d data.stream.namespace=x${topic}",
                "T",
                "logs-d-xt",
            ),
        ] {
            assert_eq!(name(&example(config).target, topic).unwrap(), expected);
        }
        assert_eq!(name(&Target::Index, &"a".repeat(300)).unwrap().len(), 255);
        for topic in ["", "_", "__all", "a,b", "a*", "a/_doc", "<a>", "a\n"] {
            assert!(name(&Target::Index, topic).is_err(), "{topic}");
        }
    }
}
