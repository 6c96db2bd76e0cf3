//! A connection that brings the events of the binary log, each with its place.

use crate::charset::Charsets;
use crate::event::{Event, Header};
use crate::frames::{Frame, Frames};
use crate::gtid::GtidSet;
use crate::input::malformed;
use crate::position::{FILE_START, Place};
use crate::server::Server;
use crate::settings::Config;
use bytes::Bytes;
use headwater_connector::Error;
use headwater_mysql::{Fault, Wire, within};

/// The time between two heartbeats of an idle server.
const HEARTBEAT_NANOS: u64 = 1_000_000_000;
const COM_BINLOG_DUMP: u8 = 0x12;
const COM_REGISTER_REPLICA: u8 = 0x15;
const COM_BINLOG_DUMP_GTID: u8 = 0x1e;
/// The flags of a request for the log: end at the end of the log, and start after a set of GTIDs.
const NON_BLOCKING: u16 = 1;
const THROUGH_GTID: u16 = 4;

pub(crate) struct Log {
    wire: Wire,
    frames: Frames,
    /// The end of the last event. All events of a compressed transaction have its start and its end.
    pub place: Place,
    /// The start of the last event, in the same file.
    start: u64,
    /// The second in which the server created the file.
    pub file_created: Option<u64>,
    is_in_payload: bool,
    is_mariadb: bool,
}

/// An event with the facts of its header.
pub(crate) struct Entry {
    pub event: Event,
    pub seconds: u32,
    pub server: u32,
    pub bytes: usize,
    /// The state of the [`Log`] after the event.
    pub end: Place,
    start: u64,
    pub file_created: Option<u64>,
}

impl Entry {
    pub(crate) fn start(&self) -> Place {
        Place { file: self.end.file.clone(), pos: self.start }
    }
}

impl Log {
    /// Follows the log from the first transaction outside `gtids`, or else from `place`.
    pub(crate) async fn follow(
        config: &Config,
        server: &Server,
        place: &Place,
        gtids: Option<&GtidSet>,
    ) -> Result<Self, Fault> {
        Self::open(config, server, config.server_id, place, gtids).await
    }

    /// The same, but only to the end of the log. The id 0 ends the connection of no other replica.
    pub(crate) async fn peek(
        config: &Config,
        server: &Server,
        place: &Place,
        gtids: Option<&GtidSet>,
    ) -> Result<Self, Fault> {
        Self::open(config, server, 0, place, gtids).await
    }

    async fn open(
        config: &Config,
        server: &Server,
        id: u32,
        place: &Place,
        gtids: Option<&GtidSet>,
    ) -> Result<Self, Fault> {
        let login = async { Ok(Wire::open(&config.target).await) };
        let mut wire = within(config.target.connect_timeout, login).await??;
        // `NONE` leaves the checksum out of the first event, which comes before the file's format is known.
        let mut variables = format!(
            "set @master_heartbeat_period = {HEARTBEAT_NANOS}, @source_heartbeat_period = {HEARTBEAT_NANOS}, \
             @master_binlog_checksum = 'NONE', @source_binlog_checksum = 'NONE', @mariadb_slave_capability = 4"
        );
        let request = match gtids {
            Some(gtids) if server.is_mariadb => {
                variables += &format!(", @slave_connect_state = '{gtids}'");
                request_at(id, &Place { pos: FILE_START, ..Place::default() })?
            }
            Some(gtids) => request_after(id, gtids),
            None => request_at(id, place)?,
        };
        let start = async {
            for statement in config.setup().iter().chain([&variables]) {
                wire.query(statement).await?;
            }
            server.check_identity(wire.query(server.identity_query()).await?.as_deref())?;
            if id != 0 {
                // The replica tells no host, user, password, port, rank or source.
                wire.command(&[&[COM_REGISTER_REPLICA][..], &id.to_le_bytes(), &[0; 13]].concat())
                    .await?;
                wire.answer().await?;
            }
            wire.command(&request).await
        };
        within(config.query_timeout, async { Ok(start.await) }).await??;
        let mut log = Self {
            wire,
            frames: Frames::default(),
            place: Place::default(),
            start: 0,
            file_created: None,
            is_in_payload: false,
            is_mariadb: server.is_mariadb,
        };
        // The server names the file and describes it, or else it refuses the position.
        let charsets = Charsets::default();
        while log.file_created.is_none() {
            log.next_in_time(config, &charsets).await?.ok_or_else(ended)?;
        }
        Ok(log)
    }

    pub(crate) async fn next_in_time(
        &mut self,
        config: &Config,
        charsets: &Charsets,
    ) -> Result<Option<Entry>, Fault> {
        within(config.query_timeout, async { Ok(self.next(charsets).await) }).await?
    }

    /// The caller may drop the future without losing an event.
    pub(crate) async fn next(&mut self, charsets: &Charsets) -> Result<Option<Entry>, Fault> {
        let Some((header, data)) = self.next_frame().await? else { return Ok(None) };
        let Header { seconds, server, size, .. } = header;
        let event = Event::parse(header, &data, charsets, self.is_mariadb)?;
        match &event {
            // A compressed transaction lacks its end.
            Event::Rotate(_) | Event::Heartbeat | Event::Group { .. } if self.is_in_payload => {
                return Err(malformed().into());
            }
            Event::Rotate(place) => (self.place, self.file_created) = (place.clone(), None),
            _ if self.is_in_payload || header.end == 0 => {}
            _ => {
                // A header has only the low 32 bits of its end, and a large transaction outgrows them.
                let ahead = header.end.wrapping_sub(self.place.pos as u32);
                if ahead < 3 << 30 {
                    self.place.pos += u64::from(ahead);
                    self.start = self.place.pos.saturating_sub(size.into());
                }
            }
        }
        match &event {
            Event::Format => self.file_created = Some(seconds.into()),
            Event::Payload => self.is_in_payload = true,
            Event::End => self.is_in_payload = false,
            Event::Query(it) if it.statement.ends_transaction() => self.is_in_payload = false,
            _ => {}
        }
        let (end, start, file_created) = (self.place.clone(), self.start, self.file_created);
        let bytes = event.inflated_bytes().max(data.len());
        Ok(Some(Entry { event, seconds, server, bytes, end, start, file_created }))
    }

    async fn next_frame(&mut self) -> Result<Option<(Header, Bytes)>, Fault> {
        loop {
            match self.frames.next()? {
                Some(Frame::Event(header, data)) => return Ok(Some((header, data))),
                Some(Frame::Other(message)) => return Wire::check(&message).map(|()| None),
                None => {
                    let (piece, is_last) = self.wire.piece().await?;
                    self.frames.push(&piece, is_last)?;
                }
            }
        }
    }
}

fn flags(id: u32) -> u16 {
    if id == 0 { NON_BLOCKING } else { 0 }
}

fn request_after(id: u32, gtids: &GtidSet) -> Vec<u8> {
    let (flags, set) = ((flags(id) | THROUGH_GTID).to_le_bytes(), gtids.encode());
    // The name of the file is empty.
    let (pos, size) = (FILE_START.to_le_bytes(), (set.len() as u32).to_le_bytes());
    [&[COM_BINLOG_DUMP_GTID][..], &flags, &id.to_le_bytes(), &[0; 4], &pos, &size, &set].concat()
}

fn request_at(id: u32, place: &Place) -> Result<Vec<u8>, Error> {
    if place.pos > u32::MAX.into() {
        return Err(Error::fatal(format!(
            "no replica can ask for {place}, which is past 4 GiB: if the file ends there, move the offset to the next"
        )));
    }
    let (pos, flags) = ((place.pos as u32).to_le_bytes(), flags(id).to_le_bytes());
    Ok([&[COM_BINLOG_DUMP][..], &pos, &flags, &id.to_le_bytes(), str::as_bytes(&place.file)]
        .concat())
}

pub(crate) fn ended() -> Error {
    Error::transient("the server has ended the stream of its binary log")
}
