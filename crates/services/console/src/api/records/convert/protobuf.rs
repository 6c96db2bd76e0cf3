//! Protobuf by the `.proto` files that a page sends with each call, so that any console can answer it.
//!
//! A file's name is only a label, and nothing here opens a path. Each file sees the types of all others, whatever its
//! imports say, because a browser does not tell a file's directory.

use crate::failure::{Failure, Outcome};
use bytes::Bytes;
use headwater_formats::{Codec, Schema, framing};
use headwater_schemas::{Import, ParsedSchema, SchemaType};
use serde::{Deserialize, Serialize};
use ts_rs::TS;

const FILES_MAX: usize = 32;
/// The names and the texts of all files together.
const FILES_BYTES_MAX: usize = 512 << 10;

#[derive(Deserialize, TS)]
pub struct ProtoFile {
    name: String,
    text: String,
}

#[derive(Default, Deserialize, TS)]
pub struct ProtoChoice {
    pub files: Vec<ProtoFile>,
    /// The full name of the keys' message.
    pub key: String,
    pub value: String,
}

#[derive(Default, Serialize, TS)]
pub struct ProtoMessages {
    messages: Vec<String>,
    /// The name of each file that does not compile, and the reason.
    problems: Vec<(String, String)>,
}

/// The messages to choose from.
pub fn messages(files: &[ProtoFile]) -> Outcome<ProtoMessages> {
    let (sound, mut found) = (parsable(files).map_err(Failure::bad)?, ProtoMessages::default());
    for file in files {
        match compile(file, &sound) {
            Ok((_, messages)) => found.messages.extend(messages),
            Err(reason) => found.problems.push((file.name.clone(), reason)),
        }
    }
    found.messages.sort();
    found.messages.dedup();
    Ok(found)
}

/// The decoder of one message.
pub struct ProtoMessage {
    name: String,
    codec: Codec,
}

impl ProtoMessage {
    pub fn new(files: &[ProtoFile], name: &str) -> Result<ProtoMessage, String> {
        if name.is_empty() {
            return Err("Upload a .proto file under Options, and choose a message".to_owned());
        }
        let (sound, simple) = (parsable(files)?, name.rsplit('.').next().unwrap_or(name));
        let mut reason = format!("No .proto file has the message {name}. Upload it under Options");
        for file in files.iter().filter(|file| file.text.contains(simple)) {
            match compile(file, &sound) {
                Ok((schema, messages)) if messages.iter().any(|it| it == name) => {
                    let codec = Codec::with_message(&schema, name).map_err(|it| it.to_string())?;
                    return Ok(ProtoMessage { name: name.to_owned(), codec });
                }
                Ok(_) => {}
                Err(error) => reason = format!("{} does not compile: {error}", file.name),
            }
        }
        Err(reason)
    }

    pub fn schema(&self) -> &Schema {
        self.codec.schema()
    }

    pub fn decode(&self, bytes: &[u8]) -> Result<String, String> {
        let (mut body, mut json) = (Bytes::copy_from_slice(bytes), Vec::new());
        // No message begins with the magic byte of a registry's framing, because no field has the number 0.
        if let Ok((_, rest)) = framing::read(&body).and_then(|it| framing::read_indexes(&it.1)) {
            body = rest;
        }
        self.codec
            .to_json(&body, &mut json)
            .map_err(|error| format!("The bytes are not a valid {}: {error}", self.name))?;
        String::from_utf8(json).map_err(|error| error.to_string())
    }
}

/// The files that others may import. A syntax error in one must not break the rest.
fn parsable(files: &[ProtoFile]) -> Result<Vec<Import>, String> {
    let bytes: usize = files.iter().map(|file| file.name.len() + file.text.len()).sum();
    if files.len() > FILES_MAX || bytes > FILES_BYTES_MAX {
        let kib = FILES_BYTES_MAX >> 10;
        return Err(format!(
            "A topic can have at most {FILES_MAX} .proto files, with {kib} KiB in all"
        ));
    }
    let parses =
        |file: &&ProtoFile| ParsedSchema::parse(SchemaType::Protobuf, &file.text, &[]).is_ok();
    Ok(files.iter().filter(parses).map(|file| Import::new(&file.name, &file.text)).collect())
}

/// The schema of a file, and the full names of its own messages.
fn compile(file: &ProtoFile, sound: &[Import]) -> Result<(ParsedSchema, Vec<String>), String> {
    let others: Vec<_> = sound.iter().filter(|it| it.name() != file.name).cloned().collect();
    let schema = ParsedSchema::parse(SchemaType::Protobuf, &file.text, &others)
        .map_err(|error| error.to_string())?;
    let protobuf = schema.as_protobuf().ok_or("The file is not Protobuf")?;
    let own = protobuf.descriptor().map_err(|error| error.to_string())?;
    let all = own.parent_pool().all_messages();
    let messages = all.filter(|it| it.parent_file() == own && !it.is_map_entry());
    let names = messages.map(|it| it.full_name().to_owned()).collect();
    Ok((schema, names))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(name: &str, text: &str) -> ProtoFile {
        ProtoFile { name: name.to_owned(), text: format!("syntax = \"proto3\"; {text}") }
    }

    #[test]
    fn a_broken_file_affects_only_its_own_messages() {
        let order =
            r#"package shop; import "common/money.proto"; message Order { Money total = 1; }"#;
        let files = [
            file("broken.proto", "message Broken {"),
            file("order.proto", order),
            file("money.proto", "package shop; message Money { int32 cents = 1; }"),
            file("lonely.proto", "message Lonely { Absent absent = 1; }"),
        ];
        let found = messages(&files).unwrap();
        assert_eq!(found.messages, ["shop.Money", "shop.Order"]);
        let broken: Vec<_> = found.problems.iter().map(|it| it.0.as_str()).collect();
        assert_eq!(broken, ["broken.proto", "lonely.proto"]);

        let order = ProtoMessage::new(&files, "shop.Order").unwrap();
        for bytes in [&b"\x0a\x02\x08\x07"[..], b"\0\0\0\0\x09\0\x0a\x02\x08\x07"] {
            assert_eq!(order.decode(bytes).unwrap(), r#"{"total":{"cents":7}}"#);
        }
        assert!(order.decode(b"\x0a\x09").unwrap_err().contains("not a valid shop.Order"));
        for (name, reason) in
            [("Broken", "broken.proto does not"), ("Other", "No .proto"), ("", "Upload")]
        {
            assert!(ProtoMessage::new(&files, name).err().unwrap().contains(reason), "{name}");
        }
    }

    #[test]
    fn the_files_have_limits() {
        let many = |count| Vec::from_iter((0..count).map(|it| file(&format!("{it}.proto"), "")));
        assert!(messages(&many(FILES_MAX)).is_ok());
        assert!(messages(&many(FILES_MAX + 1)).is_err());
        assert!(messages(&[file("large.proto", &" ".repeat(FILES_BYTES_MAX))]).is_err());
    }
}
