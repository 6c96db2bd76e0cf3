//! A connection without the driver, for the binary log.
//!
//! The driver reads each message whole, and also decompresses a compressed transaction whole. This connection gives a
//! message in pieces, so a transaction of any size needs little memory.

use crate::error::Fault;
use crate::target::{PACKET_BYTES_MAX, Target};
use crate::tls::Tls;
use bytes::{Buf, Bytes, BytesMut};
use headwater_connector::Error;
use mysql_async::consts::CapabilityFlags;
use mysql_async::{DriverError, ServerError};
use mysql_common::io::ParseBuf;
use mysql_common::packets::{AuthPlugin, AuthSwitchRequest, HandshakePacket};
use rustls::pki_types::ServerName;
use socket2::{SockRef, TcpKeepalive};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

/// A message goes on after a packet of this length.
const FULL_PACKET: usize = 0xff_ffff;
const READ_BYTES: usize = 64 << 10;
/// The greatest message of a login, or of the answer to a query.
const ANSWER_BYTES_MAX: usize = 1 << 20;
const UTF8MB4: u8 = 45;
const COM_QUERY: u8 = 3;

trait Socket: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Socket for T {}

pub struct Wire {
    socket: Box<dyn Socket>,
    input: BytesMut,
    /// The bytes that are left of the current packet, and whether another packet continues its message.
    left: usize,
    is_continued: bool,
    sequence: u8,
}

impl Wire {
    /// Logs in. The caller sets the time limit.
    pub async fn open(target: &Target) -> Result<Self, Fault> {
        let socket = TcpStream::connect((target.host.as_str(), target.port)).await?;
        let target = &target.at(socket.peer_addr()?.ip());
        let tls = Tls::new(target).map_err(Error::fatal)?;
        socket.set_nodelay(true)?;
        SockRef::from(&socket)
            .set_tcp_keepalive(&TcpKeepalive::new().with_time(target.keepalive))?;
        let (socket, input) = (Box::new(socket), BytesMut::new());
        let mut wire = Self { socket, input, left: 0, is_continued: false, sequence: 0 };
        let greeting = wire.answer().await?;
        let greeting: HandshakePacket<'_> = ParseBuf(&greeting).parse(())?;
        let offers_tls = greeting.capabilities().contains(CapabilityFlags::CLIENT_SSL);
        if !offers_tls && !tls.is_optional {
            return Err(target.explain(DriverError::NoClientSslFlagFromServer.into()));
        }
        let connector = tls.connector()?.filter(|_| offers_tls);
        let mut capabilities = CapabilityFlags::CLIENT_LONG_PASSWORD
            | CapabilityFlags::CLIENT_PROTOCOL_41
            | CapabilityFlags::CLIENT_SECURE_CONNECTION
            | CapabilityFlags::CLIENT_PLUGIN_AUTH;
        capabilities.set(CapabilityFlags::CLIENT_SSL, connector.is_some());
        let sizes = [capabilities.bits(), PACKET_BYTES_MAX as u32].map(u32::to_le_bytes);
        let head = [sizes.as_flattened(), &[UTF8MB4], &[0; 23]].concat();
        if let Some(connector) = &connector {
            // No byte from before the handshake may pass as encrypted.
            wire.input.is_empty().then_some(()).ok_or_else(unexpected)?;
            wire.send(&head).await?;
            let name = ServerName::try_from(target.host.clone()).map_err(Error::fatal)?;
            wire.socket = Box::new(connector.connect(name, wire.socket).await?);
        }
        let plugin = greeting.auth_plugin().filter(|it| *it == AuthPlugin::CachingSha2Password);
        let plugin = plugin.unwrap_or(AuthPlugin::MysqlNativePassword);
        let mut nonce = greeting.nonce();
        let proof = proof(&plugin, target, &nonce)?;
        let user = target.user.as_bytes();
        wire.send(
            &[head.as_slice(), user, &[0, proof.len() as u8], &proof, plugin.as_bytes(), &[0]]
                .concat(),
        )
        .await?;
        let mut answer = wire.answer().await?;
        if answer.first() == Some(&0xfe) {
            let switch: AuthSwitchRequest<'_> = ParseBuf(&answer).parse(())?;
            nonce = switch.plugin_data().to_vec();
            wire.send(&self::proof(&switch.auth_plugin(), target, &nonce)?).await?;
            answer = wire.answer().await?;
        }
        // `caching_sha2_password` has found the proof in its cache (3), or needs the password itself (4).
        if let [1, outcome @ (3 | 4)] = *answer.as_slice() {
            if outcome == 4 {
                wire.send_password(target, &nonce, connector.is_some()).await?;
            }
            answer = wire.answer().await?;
        }
        if answer.first() == Some(&0) { Ok(wire) } else { Err(unexpected()) }
    }

    /// Without TLS, the password is encrypted with the server's public key.
    async fn send_password(
        &mut self,
        target: &Target,
        nonce: &[u8],
        has_tls: bool,
    ) -> Result<(), Fault> {
        let mut password =
            [target.password.as_deref().unwrap_or_default().as_bytes(), &[0]].concat();
        if !has_tls {
            self.send(&[2]).await?;
            let key = self.answer().await?;
            password.iter_mut().zip(nonce.iter().cycle()).for_each(|(byte, mask)| *byte ^= mask);
            // The library panics on a malformed key.
            let encrypt =
                || mysql_common::crypto::encrypt(&password, key.get(1..).unwrap_or_default());
            password = std::panic::catch_unwind(encrypt).map_err(|_| unexpected())?;
        }
        self.send(&password).await
    }

    /// Runs one statement, and returns the first value of its last row if that is short.
    pub async fn query(&mut self, sql: &str) -> Result<Option<String>, Fault> {
        self.command(&[&[COM_QUERY][..], sql.as_bytes()].concat()).await?;
        let (mut ends, mut value) =
            (if self.answer().await?.first() == Some(&0) { 2 } else { 0 }, None);
        // One end follows the columns, and one the rows.
        while ends < 2 {
            match self.answer().await?.as_slice() {
                [0xfe, rest @ ..] if rest.len() < 8 => ends += 1,
                [length @ ..251, rest @ ..] if ends == 1 => {
                    value = rest
                        .get(..usize::from(*length))
                        .map(|it| String::from_utf8_lossy(it).into_owned());
                }
                _ => {}
            }
        }
        Ok(value)
    }

    pub async fn command(&mut self, message: &[u8]) -> Result<(), Fault> {
        self.sequence = 0;
        self.send(message).await
    }

    async fn send(&mut self, message: &[u8]) -> Result<(), Fault> {
        if message.len() >= FULL_PACKET {
            return Err(Error::fatal("a request exceeds 16 MiB").into());
        }
        let header = message.len() as u32 | u32::from(self.sequence) << 24;
        self.sequence = self.sequence.wrapping_add(1);
        self.socket.write_all(&[&header.to_le_bytes()[..], message].concat()).await?;
        Ok(self.socket.flush().await?)
    }

    /// A short message that is no error.
    pub async fn answer(&mut self) -> Result<Vec<u8>, Fault> {
        let mut message = Vec::new();
        while message.len() <= ANSWER_BYTES_MAX {
            let (piece, is_last) = self.piece().await?;
            message.extend_from_slice(&piece);
            if is_last {
                return Self::check(&message).map(|()| message);
            }
        }
        Err(unexpected())
    }

    /// Returns the server's error if the message is one.
    pub fn check(message: &[u8]) -> Result<(), Fault> {
        let [0xff, low, high, rest @ ..] = message else { return Ok(()) };
        let with_state = rest.strip_prefix(b"#").and_then(|it| it.split_at_checked(5));
        let [state, message] =
            <[&[u8]; 2]>::from(with_state.unwrap_or((b"HY000".as_slice(), rest)))
                .map(|it| String::from_utf8_lossy(it).into_owned());
        let code = u16::from_le_bytes([*low, *high]);
        Err(mysql_async::Error::Server(ServerError { code, message, state }).into())
    }

    /// The next bytes of a message, and whether they end it. The caller may drop the future without losing any.
    pub async fn piece(&mut self) -> Result<(Bytes, bool), Fault> {
        loop {
            if self.left == 0 && self.input.len() >= 4 {
                self.left = self.input.get_uint_le(3) as usize;
                self.sequence = self.input.get_u8().wrapping_add(1);
                self.is_continued = self.left == FULL_PACKET;
                if self.left == 0 {
                    return Ok((Bytes::new(), true));
                }
            }
            if self.left > 0 && !self.input.is_empty() {
                let piece = self.input.split_to(self.left.min(self.input.len())).freeze();
                self.left -= piece.len();
                return Ok((piece, self.left == 0 && !self.is_continued));
            }
            self.input.reserve(READ_BYTES);
            if self.socket.read_buf(&mut self.input).await? == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
        }
    }
}

/// The answer to the server's challenge. No other plugin is accepted, because some would send the plain password.
fn proof(plugin: &AuthPlugin<'_>, target: &Target, nonce: &[u8]) -> Result<Vec<u8>, Error> {
    if !matches!(plugin, AuthPlugin::MysqlNativePassword | AuthPlugin::CachingSha2Password) {
        return Err(Error::fatal(
            "the user needs the plugin caching_sha2_password or mysql_native_password",
        ));
    }
    Ok(plugin.gen_data(target.password.as_deref(), nonce).map(|it| it.to_vec()).unwrap_or_default())
}

fn unexpected() -> Fault {
    mysql_async::Error::from(DriverError::UnexpectedPacket { payload: Vec::new() }).into()
}
