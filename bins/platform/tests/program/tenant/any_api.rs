//! Builds a request of any API from its definition in `proto/kafka`, so that a new API is covered by itself.

use super::Shape;
use super::client::batch;
use super::requests::{GROUP, TOPIC};
use headwater_client::protocol::ApiKey;
use headwater_client::protocol::types::TopicId;
use headwater_client::protocol::wire::Writer;
use std::ops::RangeInclusive;

pub struct Api {
    pub name: String,
    pub key: i16,
    pub versions: RangeInclusive<i16>,
    flexible_from: i16,
    fields: Vec<Field>,
}

#[derive(Clone)]
struct Field {
    name: String,
    /// The type, or that of the elements.
    kind: String,
    is_array: bool,
    is_nullable: bool,
    versions: RangeInclusive<i16>,
    default: Option<String>,
    fields: Vec<Field>,
}

/// How a request is filled.
#[derive(Clone, Copy, Debug)]
pub struct Filling {
    pub version: i16,
    /// The number of the array that has many elements. The others have one.
    pub long_array: usize,
    /// Whether it names the tenant's own topic and group, or new ones.
    pub is_known: bool,
    pub shape: Shape,
}

pub fn all() -> Vec<Api> {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../../proto/kafka");
    let files = std::fs::read_dir(directory).unwrap().map(|file| file.unwrap().path());
    let texts = files.map(|path| std::fs::read_to_string(path).unwrap());
    let mut all: Vec<_> = texts.filter_map(|text| parse(&text)).collect();
    all.sort_by_key(|api| api.key);
    all
}

fn parse(text: &str) -> Option<Api> {
    let lines: Vec<_> = text.lines().filter(|line| !line.trim_start().starts_with('#')).collect();
    let (key, name) = lines.iter().find_map(|line| line.strip_prefix("api "))?.split_once(' ')?;
    let start = lines.iter().position(|line| line.starts_with("request "))?;
    let head: Vec<_> = lines[start].split(' ').collect();
    Some(Api {
        name: name.to_owned(),
        key: key.parse().unwrap(),
        versions: range(head[1]).unwrap(),
        flexible_from: range(head[3]).map_or(i16::MAX, |versions| *versions.start()),
        fields: fields(&lines, start),
    })
}

/// The untagged fields below a line.
fn fields(lines: &[&str], parent: usize) -> Vec<Field> {
    let indent = |line: usize| lines[line].len() - lines[line].trim_start().len();
    let below = (parent + 1..lines.len()).take_while(|line| indent(*line) > indent(parent));
    let own = below.filter(|line| indent(*line) == indent(parent) + 2);
    let field = |line: usize| {
        let words: Vec<_> = lines[line].split_whitespace().collect();
        let kind = words[1].trim_start_matches("[]").trim_end_matches('?');
        let shared = lines.iter().position(|line| *line == format!("struct {kind}"));
        Field {
            name: words[0].to_owned(),
            kind: kind.to_owned(),
            is_array: words[1].starts_with("[]"),
            is_nullable: words[1].ends_with('?') || words.contains(&"nullable"),
            versions: words.get(2).and_then(|word| range(word)).unwrap_or(0..=i16::MAX),
            default: words.windows(2).find(|pair| pair[0] == "=").map(|pair| pair[1].to_owned()),
            fields: fields(lines, shared.unwrap_or(line)),
        }
    };
    own.filter(|line| !lines[*line].contains(" tag ")).map(field).collect()
}

fn range(text: &str) -> Option<RangeInclusive<i16>> {
    let (first, last) = text.split_once(['-', '+'])?;
    Some(first.parse().ok()?..=last.parse().unwrap_or(i16::MAX))
}

/// Lists the arrays in these fields at a version.
fn arrays<'a>(fields: &'a [Field], version: i16, found: &mut Vec<&'a Field>) {
    for field in fields.iter().filter(|field| field.versions.contains(&version)) {
        found.extend(field.is_array.then_some(field));
        arrays(&field.fields, version, found);
    }
}

impl Api {
    pub fn array_count(&self, version: i16) -> usize {
        let mut found = Vec::new();
        arrays(&self.fields, version, &mut found);
        found.len()
    }

    /// The request with its header. `serial` makes its new names unique.
    pub fn frame(&self, filling: Filling, topic_id: TopicId, serial: usize) -> Vec<u8> {
        self.frame_with_null(filling, topic_id, serial, false)
    }

    /// The same, but with `is_null` the long array is null, if it may be.
    pub fn frame_with_null(
        &self,
        filling: Filling,
        topic_id: TopicId,
        serial: usize,
        is_null: bool,
    ) -> Vec<u8> {
        let mut found = Vec::new();
        arrays(&self.fields, filling.version, &mut found);
        // The tenant keeps its own topic.
        let is_known = filling.is_known && self.key != ApiKey::DeleteTopics.code();
        let builder = Builder {
            filling: Filling { is_known, ..filling },
            is_flexible: filling.version >= self.flexible_from,
            long_array: found.get(filling.long_array).copied(),
            is_null,
            topic_id,
            serial,
        };
        let mut frame = [self.key.to_be_bytes(), filling.version.to_be_bytes()].concat();
        // The correlation id, a null client id, and no tagged fields.
        frame.extend([0, 0, 0, 1, 0xff, 0xff]);
        frame.extend(builder.is_flexible.then_some(0));
        builder.fields(&self.fields, &self.name, 0, &mut frame);
        frame
    }
}

struct Builder<'a> {
    filling: Filling,
    is_flexible: bool,
    long_array: Option<&'a Field>,
    is_null: bool,
    topic_id: TopicId,
    serial: usize,
}

impl Builder<'_> {
    fn fields(&self, fields: &[Field], parent: &str, index: usize, out: &mut Vec<u8>) {
        for field in fields.iter().filter(|field| field.versions.contains(&self.filling.version)) {
            if !field.is_array {
                self.value(field, parent, index, out);
                continue;
            }
            let is_long = self.long_array.is_some_and(|long| std::ptr::eq(long, field));
            if is_long && self.is_null && field.is_nullable {
                out.extend(if self.is_flexible { &[0][..] } else { &[0xff; 4] });
                continue;
            }
            // An assignment would contradict the number of partitions.
            let usual = usize::from(field.name != "Assignments");
            let wanted = if is_long { self.filling.shape.count } else { usual };
            let (mut elements, mut count) = (Vec::new(), 0);
            while count < wanted && elements.len() < self.filling.shape.frame_bytes {
                self.value(field, parent, index + count, &mut elements);
                count += 1;
            }
            self.length(count, 4, out);
            out.extend(elements);
        }
        out.extend(self.is_flexible.then_some(0));
    }

    fn value(&self, field: &Field, parent: &str, index: usize, out: &mut Vec<u8>) {
        let number = || self.number(field, index).to_be_bytes();
        match field.kind.as_str() {
            "bool" => out.push(u8::from(!field.name.eq_ignore_ascii_case("ValidateOnly"))),
            "int8" => out.extend(&number()[7..]),
            "int16" | "uint16" => out.extend(&number()[6..]),
            "int32" => out.extend(&number()[4..]),
            "int64" | "float64" => out.extend(number()),
            "uuid" if self.filling.is_known => {
                let mut writer = Writer::new();
                writer.uuid(self.topic_id);
                out.extend(writer.into_bytes().unwrap());
            }
            "uuid" => out.extend([0; 16]),
            "records" => {
                let batch = batch(None, &vec![b'v'; self.filling.shape.name_bytes]);
                self.length(batch.len(), 4, out);
                out.extend(batch);
            }
            "string" | "bytes" => {
                let text = self.text(field, parent, index);
                self.length(text.len(), if field.kind == "string" { 2 } else { 4 }, out);
                out.extend(text.as_bytes());
            }
            _ => {
                // A nullable struct begins with a byte that says that it is there.
                out.extend((!field.is_array && field.default.is_some()).then_some(1));
                self.fields(&field.fields, &field.kind, index, out);
            }
        }
    }

    fn number(&self, field: &Field, index: usize) -> i64 {
        match field.name.as_str() {
            "Acks" | "ReplicaId" => -1,
            "NumPartitions" | "ReplicationFactor" | "BrokerIds" | "MaxRecords" => 1,
            "ResourceType" => 2,
            "MemberEpoch" if !self.filling.is_known => 0,
            name if name.ends_with("TimeoutMs") => 6_000,
            name if name.ends_with("MaxBytes") => i32::MAX.into(),
            "Partition" | "Partitions" | "PartitionIndex" | "PartitionIndexes" | "Index" => {
                index as i64
            }
            _ => field.default.as_ref().and_then(|text| text.parse().ok()).unwrap_or(0),
        }
    }

    fn text(&self, field: &Field, parent: &str, index: usize) -> String {
        let Filling { is_known, shape, .. } = self.filling;
        let is_topic = field.name.contains("Topic")
            || field.name == "ResourceName"
            || field.name == "Name" && parent.contains("Topic");
        match field.name.as_str() {
            "Name" if parent.ends_with("Config") => "retention.ms".to_owned(),
            "Value" if parent.ends_with("Config") => "86400000".to_owned(),
            "ServerAssignor" => "uniform".to_owned(),
            "SubscribedTopicRegex" => String::new(),
            "MemberId" if parent == "JoinGroup" => String::new(),
            _ if is_known && is_topic => TOPIC.to_owned(),
            name if is_known && name.starts_with("Group") => GROUP.to_owned(),
            _ => format!("t{:04}{index:07}{}", self.serial, "n".repeat(shape.name_bytes - 12)),
        }
    }

    fn length(&self, length: usize, classic_bytes: usize, out: &mut Vec<u8>) {
        if !self.is_flexible {
            return out.extend(&length.to_be_bytes()[size_of::<usize>() - classic_bytes..]);
        }
        let mut rest = length + 1;
        while rest >= 0x80 {
            out.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        out.push(rest as u8);
    }
}
