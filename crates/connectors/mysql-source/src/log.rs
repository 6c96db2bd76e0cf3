//! A connection that brings the events of the binary log, each with its place.

use crate::charset::Charsets;
use crate::event::Event;
use crate::gtid::GtidSet;
use crate::input::malformed;
use crate::position::{FILE_START, Place};
use crate::server::Server;
use crate::settings::Config;
use crate::statement::Statement;
use futures_util::StreamExt;
use headwater_connector::Error;
use headwater_mysql::{Fault, within};
use mysql_async::{BinlogStream, BinlogStreamRequest};

/// The time between two heartbeats of an idle server.
const HEARTBEAT_NANOS: u64 = 1_000_000_000;

pub(crate) struct Log {
    stream: BinlogStream,
    /// The end of the last event. All events of a compressed transaction have its start and its end.
    pub place: Place,
    /// The start of the last event, in the same file.
    pub start: u64,
    /// The second in which the server created the file.
    pub file_created: Option<u64>,
    is_in_payload: bool,
}

/// An event with the facts of its header.
pub(crate) struct Entry {
    pub event: Event,
    pub seconds: u32,
    pub server: u32,
    pub bytes: usize,
}

impl Log {
    /// Follows the log from the first transaction outside `gtids`, or else from `place`.
    pub(crate) async fn follow(
        config: &Config,
        server: &Server,
        place: &Place,
        gtids: Option<&GtidSet>,
    ) -> Result<Self, Fault> {
        let request = BinlogStreamRequest::new(config.server_id).with_pos(FILE_START);
        let (request, state) = match gtids {
            Some(gtids) if server.is_mariadb => {
                (request, format!(", @slave_connect_state = '{gtids}'"))
            }
            Some(gtids) => (request.with_gtid().with_gtid_set(gtids.sids()), String::new()),
            None => (at(request, place)?, String::new()),
        };
        Self::open(config, server, request, &state).await
    }

    /// Reads from `place` to the end of the log. The id 0 ends the connection of no other replica.
    pub(crate) async fn peek(
        config: &Config,
        server: &Server,
        place: &Place,
    ) -> Result<Self, Fault> {
        Self::open(config, server, at(BinlogStreamRequest::new(0).with_non_blocking(), place)?, "")
            .await
    }

    async fn open(
        config: &Config,
        server: &Server,
        request: BinlogStreamRequest<'_>,
        more_variables: &str,
    ) -> Result<Self, Fault> {
        let mut session = config.connect().await?;
        if Server::read(&mut session).await?.identity != server.identity {
            return Err(Error::transient("another server has answered at the same address").into());
        }
        let variables = format!(
            "set @master_heartbeat_period = {HEARTBEAT_NANOS}, @source_heartbeat_period = {HEARTBEAT_NANOS}, \
             @mariadb_slave_capability = 4{more_variables}"
        );
        session.query(&variables).await?;
        let stream =
            within(config.query_timeout, session.into_connection()?.get_binlog_stream(request))
                .await?;
        let mut log = Self {
            stream,
            place: Place::default(),
            start: 0,
            file_created: None,
            is_in_payload: false,
        };
        // The server names the file and describes it, or else it refuses the position.
        let charsets = Charsets::default();
        while log.file_created.is_none() {
            let next = within(config.query_timeout, async { Ok(log.next(&charsets).await) });
            next.await??.ok_or_else(ended)?;
        }
        Ok(log)
    }

    /// The caller may drop the future without losing an event.
    pub(crate) async fn next(&mut self, charsets: &Charsets) -> Result<Option<Entry>, Fault> {
        let Some(raw) = self.stream.next().await.transpose()? else { return Ok(None) };
        let header = raw.header();
        let (code, server, size) =
            (header.event_type_raw(), header.server_id(), header.event_size());
        let mut data = raw.data();
        // The first event comes before the client knows whether events have checksums.
        if self.place.file.is_empty() {
            data = without_checksum(&raw).unwrap_or(data);
        }
        let event = Event::parse(code, header.flags_raw(), server, data, charsets)?;
        match &event {
            // The client gives no events for a transaction that it cannot decompress.
            Event::Rotate(_) | Event::Heartbeat | Event::Group { .. } if self.is_in_payload => {
                return Err(malformed().into());
            }
            Event::Rotate(place) => (self.place, self.file_created) = (place.clone(), None),
            _ if self.is_in_payload || header.log_pos() == 0 => {}
            _ => {
                // A header has only the low 32 bits of its end, and a large transaction outgrows them.
                let ahead = header.log_pos().wrapping_sub(self.place.pos as u32);
                if ahead < 3 << 30 {
                    self.place.pos += u64::from(ahead);
                    self.start = self.place.pos.saturating_sub(size.into());
                }
            }
        }
        match &event {
            Event::Format => self.file_created = Some(header.timestamp().into()),
            Event::Payload => self.is_in_payload = true,
            Event::End => self.is_in_payload = false,
            Event::Query(it)
                if matches!(
                    it.statement,
                    Statement::Commit | Statement::Rollback { is_whole: true }
                ) =>
            {
                self.is_in_payload = false;
            }
            _ => {}
        }
        Ok(Some(Entry { event, seconds: header.timestamp(), server, bytes: size as usize }))
    }
}

/// The data of an event that ends with its own CRC-32.
fn without_checksum(event: &mysql_async::binlog::events::Event) -> Option<&[u8]> {
    let (header, (data, checksum)) = (event.header(), event.data().split_last_chunk()?);
    let mut crc = flate2::Crc::new();
    crc.update(&header.timestamp().to_le_bytes());
    crc.update(&[header.event_type_raw()]);
    for number in [header.server_id(), header.event_size(), header.log_pos()] {
        crc.update(&number.to_le_bytes());
    }
    crc.update(&header.flags_raw().to_le_bytes());
    crc.update(data);
    (crc.sum() == u32::from_le_bytes(*checksum)).then_some(data)
}

fn at<'a>(
    request: BinlogStreamRequest<'a>,
    place: &'a Place,
) -> Result<BinlogStreamRequest<'a>, Error> {
    if place.pos > u32::MAX.into() {
        return Err(Error::fatal(format!(
            "no replica can ask for {place}, which is past 4 GiB: if the file ends there, move the offset to the next"
        )));
    }
    Ok(request.with_filename(place.file.as_bytes()).with_pos(place.pos))
}

pub(crate) fn ended() -> Error {
    Error::transient("the server has ended the stream of its binary log")
}
