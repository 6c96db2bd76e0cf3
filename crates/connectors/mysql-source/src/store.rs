//! Stores the definitions of tables with the offset.
//!
//! The offset names a checkpoint, and has a member for each definition that differs from it. So one record holds the
//! position and decides all definitions. A small schema needs no checkpoint.
//!
//! A checkpoint is a set of pages, each the offset of a partition of its own. A worker may store several partitions in
//! any order, and may crash between them. So an offset names a checkpoint only after Kafka has stored all of its pages,
//! and the next checkpoint goes into the other of two slots.

use crate::schema::Entries;
use crate::settings::Config;
use crate::task::{STORED_POLL, Task};
use headwater_connector::{Batch, Error, Json, json};
use std::sync::Arc;

const VERSION: u64 = 1;
const VERSION_MEMBER: &str = "headwater_schema_version";
/// The slot, the number of pages and their checksum.
const CHECKPOINT_MEMBER: &str = "headwater_schema_checkpoint";
/// The checksum of the position. If a person moves the position, the definitions are no longer valid.
const POSITION_MEMBER: &str = "headwater_schema_position";
/// The member that tells a page's partition from the connector's own.
const PAGE_MEMBER: &str = "schema_page";
/// The start of the name of each member that holds a definition. An empty text means that the table was dropped.
const ENTRY_PREFIX: char = '`';

/// A checkpoint is written when the definitions in the offset exceed this size.
const INLINE_BYTES: usize = 8 << 10;
/// The stream waits for that checkpoint if they exceed this size. It is also the size of a page, and of a definition.
const RECORD_BYTES_MAX: usize = 256 << 10;
const PAGES_MAX: usize = 4096;

/// The most bytes of definitions that an offset may carry while their checkpoint is not stored.
#[derive(Clone, Copy)]
pub(crate) enum Carry {
    /// A snapshot repeats its offset with each batch.
    Little,
    /// The stream must not wait after each DDL.
    Much,
}

#[derive(Default)]
struct Checkpoint {
    /// The value of [`CHECKPOINT_MEMBER`]. It is empty before the first checkpoint.
    id: String,
    entries: Entries,
}

#[derive(Default)]
pub(crate) struct Store {
    current: Checkpoint,
    /// The next checkpoint, with the pages that Kafka has not stored yet.
    next: Option<(Checkpoint, Vec<(Json, Json)>)>,
    /// The differences from `current` and their size, unless the schema has changed since.
    inline: Option<(Entries, usize)>,
}

impl Store {
    /// The definitions at the position of `offset`. There are none if it lacks them, or if they are not valid.
    pub(crate) async fn load(task: &Task<'_>, offset: &Json) -> Result<(Self, Entries), Error> {
        let Some(version) = offset.get(VERSION_MEMBER) else { return Ok(Default::default()) };
        if *version != VERSION {
            return Err(Error::fatal(format!(
                "the offset has table definitions of a newer release: use that release, or remove {VERSION_MEMBER} from the offset"
            )));
        }
        let id = offset.get(CHECKPOINT_MEMBER).and_then(Json::as_str).unwrap_or_default();
        let (mut parts, mut entries) = (id.split(':'), Entries::new());
        let slot = parts.next().unwrap_or_default();
        let count = parts.next().and_then(|it| it.parse().ok()).unwrap_or(0).min(PAGES_MAX);
        for number in 0..count {
            let page = task.context.offset(&partition(task.config, slot, number)).await?;
            entries.extend(page.iter().flat_map(members));
        }
        let is_whole = id.is_empty() || id == checkpoint_id(slot, count, &entries);
        if !is_whole || offset.get(POSITION_MEMBER) != Some(&position_checksum(offset)) {
            tracing::warn!(
                connector = task.context.name(),
                "the stored table definitions do not belong to the offset; reading the catalog"
            );
            return Ok(Default::default());
        }
        let current = Checkpoint { id: id.to_owned(), entries: entries.clone() };
        entries.extend(members(offset));
        entries.retain(|_, text| !text.is_empty());
        Ok((Self { current, ..Self::default() }, entries))
    }

    pub(crate) fn note_change(&mut self) {
        self.inline = None;
    }

    /// Adds the definitions to an offset of their position. The caller sends that offset next.
    pub(crate) async fn attach(
        &mut self,
        task: &Task<'_>,
        entries: &Entries,
        offset: &mut Json,
        carry: Carry,
    ) -> Result<(), Error> {
        loop {
            self.adopt(task, entries);
            let base = &self.current.entries;
            let bytes = self.inline.get_or_insert_with(|| differences(base, entries)).1;
            if bytes > INLINE_BYTES && self.next.is_none() && self.is_other_slot_free(task) {
                self.write(task, entries).await?;
            }
            if bytes <= INLINE_BYTES || (matches!(carry, Carry::Much) && bytes <= RECORD_BYTES_MAX)
            {
                break;
            }
            tokio::time::sleep(STORED_POLL).await;
        }
        let position = position_checksum(offset);
        if let Some(members) = offset.as_object_mut() {
            let inline = self.inline.iter().flat_map(|it| &it.0);
            members.extend(inline.map(|(key, text)| (key.clone(), json!(&**text))));
            members.insert(VERSION_MEMBER.to_owned(), VERSION.into());
            members.insert(POSITION_MEMBER.to_owned(), position);
            if !self.current.id.is_empty() {
                members.insert(CHECKPOINT_MEMBER.to_owned(), self.current.id.as_str().into());
            }
        }
        Ok(())
    }

    /// Moves to the next checkpoint once Kafka has it. One that is too old to help is dropped, and its slot is reused.
    fn adopt(&mut self, task: &Task<'_>, entries: &Entries) {
        if let Some((_, pages)) = &mut self.next {
            pages.retain(|(key, page)| task.context.committed(key).as_ref() != Some(page));
        }
        if let Some((next, _)) = self.next.take_if(|(_, pages)| pages.is_empty()) {
            let inline = differences(&next.entries, entries);
            if inline.1 <= RECORD_BYTES_MAX {
                (self.current, self.inline) = (next, Some(inline));
            }
        }
    }

    /// A restart needs the other slot until Kafka has an offset that names the current checkpoint.
    fn is_other_slot_free(&self, task: &Task<'_>) -> bool {
        let id = self.current.id.as_str();
        let stored = || task.context.committed(&task.config.partition());
        id.is_empty() || stored().is_some_and(|it| it.get(CHECKPOINT_MEMBER) == Some(&json!(id)))
    }

    async fn write(&mut self, task: &Task<'_>, entries: &Entries) -> Result<(), Error> {
        let slot = if self.current.id.starts_with('a') { "b" } else { "a" };
        let (entries, _) = differences(&Entries::new(), entries);
        let (mut pages, mut room) = (Vec::<Vec<(&str, &str)>>::new(), 0);
        for (key, text) in &entries {
            let bytes = size(key, text);
            if bytes > room {
                pages.push(Vec::new());
                room = RECORD_BYTES_MAX;
            }
            room = room.saturating_sub(bytes);
            pages.last_mut().into_iter().for_each(|page| page.push((key, text)));
        }
        let page = |(number, page)| (partition(task.config, slot, number), Json::from_iter(page));
        let pages: Vec<_> = pages.into_iter().enumerate().map(page).collect();
        for (partition, page) in pages.iter().cloned() {
            task.context.send(Batch::default().offset(partition, page)).await?;
        }
        let id = checkpoint_id(slot, pages.len(), &entries);
        self.next = Some((Checkpoint { id, entries }, pages));
        Ok(())
    }
}

/// Whether the partition holds a page of this connector.
pub(crate) fn is_page(config: &Config, partition: &Json) -> bool {
    let mut rest = partition.clone();
    rest.as_object_mut().and_then(|it| it.remove(PAGE_MEMBER)).is_some()
        && rest == config.partition()
}

fn partition(config: &Config, slot: &str, number: usize) -> Json {
    json!({"server": &*config.common.prefix, PAGE_MEMBER: format!("{slot}{number}")})
}

fn members(object: &Json) -> impl Iterator<Item = (String, Arc<str>)> {
    let members = object.as_object().into_iter().flatten();
    let entries = members.filter(|(key, _)| key.starts_with(ENTRY_PREFIX));
    entries.filter_map(|(key, text)| Some((key.clone(), text.as_str()?.into())))
}

/// The members that turn `old` into `new`, and their size. A definition that no record can hold is stored as unknown.
fn differences(old: &Entries, new: &Entries) -> (Entries, usize) {
    let changed = new.iter().filter(|(key, text)| old.get(*key) != Some(text));
    let changed = changed.map(|(key, text)| match size(key, text) {
        ..=RECORD_BYTES_MAX => (key.clone(), text.clone()),
        _ => (key.clone(), crate::schema::UNKNOWN.into()),
    });
    let dropped = old.keys().filter(|it| !new.contains_key(*it)).map(|it| (it.clone(), "".into()));
    let all: Entries = changed.chain(dropped).collect();
    let bytes = all.iter().map(|(key, text)| size(key, text)).sum();
    (all, bytes)
}

/// No fewer bytes than the member has in JSON.
fn size(key: &str, text: &str) -> usize {
    let escaped = |it: &u8| *it < b' ' || *it == b'"' || *it == b'\\';
    key.len() + text.len() + 5 * key.bytes().chain(text.bytes()).filter(escaped).count() + 6
}

fn checkpoint_id(slot: &str, pages: usize, entries: &Entries) -> String {
    let mut crc = flate2::Crc::new();
    for (key, text) in entries {
        crc.update(key.as_bytes());
        crc.update(text.as_bytes());
    }
    format!("{slot}:{pages}:{:08x}", crc.sum())
}

fn position_checksum(offset: &Json) -> Json {
    let mut crc = flate2::Crc::new();
    crc.update(json!(["file", "pos", "gtids"].map(|it| offset.get(it))).to_string().as_bytes());
    format!("{:08x}", crc.sum()).into()
}
