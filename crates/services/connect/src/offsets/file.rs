//! The offsets of a standalone worker's sources, in one file that each write replaces.

use super::{Offsets, Partition, parse_key};
use headwater_connector::{Error, Json, json};
use headwater_types::private::Access;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::Mutex;

const VERSION: u64 = 1;

/// The start of a serialized `java.util.HashMap`, up to its load factor.
const JAVA_MAP: &[u8] = b"\xac\xed\x00\x05sr\x00\x11java.util.HashMap\x05\x07\xda\xc1\xc3\x16\x60\xd1\x03\x00\x02F\x00\x0aloadFactorI\x00\x09thresholdxp";

/// The class of the first `byte[]`. Later arrays refer to it.
const JAVA_BYTES: &[u8] = b"ur\x00\x02[B\xac\xf3\x17\xf8\x06\x08\x54\xe0\x02\x00\x00xp";

type Table = BTreeMap<String, Offsets>;

#[derive(Deserialize)]
struct Row {
    connector: String,
    partition: Json,
    offset: Json,
}

pub(crate) struct OffsetFile {
    path: PathBuf,
    /// The content of the file. A write holds the lock to its end, even if its caller has gone.
    table: Arc<Mutex<Table>>,
}

impl OffsetFile {
    /// Also reads the file of Java's worker, and keeps a copy of that with the ending `.java`.
    pub async fn open(path: &Path) -> Result<Self, Error> {
        let own = path.to_owned();
        let table = blocking(move || load(&own)).await?.map_err(|it| unusable(path, &it))?;
        Ok(Self { path: path.to_owned(), table: Arc::new(Mutex::new(table)) })
    }

    /// Finds a missing directory or a damaged file, and writes nothing.
    pub fn check(path: &Path) -> Result<(), Error> {
        let directory = fs::metadata(path.with_file_name("."));
        directory.and_then(|_| read(path)).map(drop).map_err(|it| unusable(path, &it))
    }

    pub(super) async fn read(&self, connector: &str) -> Offsets {
        self.table.lock().await.get(connector).cloned().unwrap_or_default()
    }

    pub(super) async fn write(&self, connector: &str, offsets: Offsets) -> Result<(), Error> {
        let (mut table, path) = (Arc::clone(&self.table).lock_owned().await, self.path.clone());
        let connector = connector.to_owned();
        let written = blocking(move || {
            let mut next = table.clone();
            let own = next.entry(connector).or_default();
            own.extend(offsets);
            own.retain(|_, offset| !offset.is_null());
            next.retain(|_, offsets| !offsets.is_empty());
            replace(&path, &text(&next)).map(|()| *table = next)
        });
        written.await?.map_err(|error| {
            let path = self.path.display();
            Error::transient(format_args!("cannot write the offset file {path}: {error}"))
        })
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    tokio::task::spawn_blocking(work).await.map_err(Error::fatal)
}

fn unusable(path: &Path, reason: &io::Error) -> Error {
    Error::fatal(format_args!("cannot use the offset file {}: {reason}", path.display()))
}

/// Gives the offsets, and the file's bytes.
fn read(path: &Path) -> io::Result<(Table, Vec<u8>)> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        outcome => outcome?,
    };
    let table = if bytes.is_empty() {
        Table::new()
    } else if let Some(rest) = bytes.strip_prefix(JAVA_MAP) {
        parse_java(rest).ok_or_else(|| io::Error::other("Java's file is damaged"))?
    } else {
        parse(&bytes)?
    };
    Ok((table, bytes))
}

fn load(path: &Path) -> io::Result<Table> {
    let (table, bytes) = read(path)?;
    if bytes.starts_with(JAVA_MAP) {
        replace(&with_ending(path, ".java"), &bytes)?;
    }
    // A folder that is missing or read-only refuses the start, and not the first commit.
    replace(path, &text(&table))?;
    Ok(table)
}

fn parse(bytes: &[u8]) -> io::Result<Table> {
    let damaged = |_| io::Error::other("it is damaged, or it is no offset file");
    let file: Json = serde_json::from_slice(bytes).map_err(damaged)?;
    if file.get("version").and_then(Json::as_u64) != Some(VERSION) {
        return Err(io::Error::other(format!("this worker reads only version {VERSION}")));
    }
    let rows = Vec::<Row>::deserialize(file.get("offsets").unwrap_or(&Json::Null));
    let mut table = Table::new();
    for row in rows.map_err(damaged)? {
        table.entry(row.connector).or_default().insert(Partition::new(&row.partition), row.offset);
    }
    Ok(table)
}

fn parse_java(bytes: &[u8]) -> Option<Table> {
    // The load factor, the threshold, the header of a block, and the number of buckets come first.
    let (count, mut rest) = bytes.get(14..)?.split_first_chunk::<4>()?;
    let mut table = Table::new();
    for _ in 0..u32::from_be_bytes(*count) {
        let (key, value) = (java_array(&mut rest)?, java_array(&mut rest)?);
        if let Some((key, value)) = key.zip(value) {
            let ((connector, partition), offset) =
                (parse_key(key)?, serde_json::from_slice(value).ok()?);
            table.entry(connector).or_default().insert(partition, offset);
        }
    }
    (rest == b"x").then_some(table)
}

/// The inner `None` is Java's null.
fn java_array<'a>(rest: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    if let Some(after) = rest.strip_prefix(b"p") {
        *rest = after;
        return Some(None);
    }
    let after = rest.strip_prefix(JAVA_BYTES).or_else(|| rest.strip_prefix(b"uq")?.get(4..))?;
    let (length, after) = after.split_first_chunk::<4>()?;
    let (array, after) = after.split_at_checked(u32::from_be_bytes(*length).try_into().ok()?)?;
    *rest = after;
    Some(Some(array))
}

fn text(table: &Table) -> Vec<u8> {
    let rows = table.iter().flat_map(|(connector, offsets)| {
        offsets.iter().map(move |(partition, offset)| {
            json!({"connector": connector, "partition": partition.json(), "offset": offset})
        })
    });
    format!("{:#}\n", json!({"version": VERSION, "offsets": rows.collect::<Json>()})).into_bytes()
}

fn with_ending(path: &Path, ending: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(ending);
    name.into()
}

/// After a crash the file has its old or its new content.
fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let draft = with_ending(path, ".new");
    let mut file = Access::Owner.file().write(true).create(true).truncate(true).open(&draft)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&draft, path)?;
    if cfg!(unix) {
        let folder = path.parent().filter(|it| !it.as_os_str().is_empty());
        File::open(folder.unwrap_or(Path::new(".")))?.sync_all()?;
    }
    Ok(())
}
