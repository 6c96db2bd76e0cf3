//! Real handshakes in memory, between a listener and a client that are made from settings.

mod peers;
mod stores;

use super::{ListenerTls, Sources, TlsError};
use rustls::{ClientConfig, ClientConnection, Connection, ServerConnection};
use std::sync::Arc;

/// The last entry of a name counts.
fn load(settings: &[(&str, &str)]) -> Result<ListenerTls, TlsError> {
    ListenerTls::load(Sources {
        lookup: &|name| {
            settings.iter().rfind(|(known, _)| *known == name).map(|(_, text)| text.to_string())
        },
        read: &|path| std::fs::read(path),
        system_roots: &Vec::new,
    })
}

/// Gives the client's principal, or the first error of either side.
fn connect(
    client: &ListenerTls,
    server: &ListenerTls,
    host: &'static str,
) -> Result<String, String> {
    connect_with(client.client_config(), server, host)
}

fn connect_with(
    client: Arc<ClientConfig>,
    server: &ListenerTls,
    host: &'static str,
) -> Result<String, String> {
    let mut near =
        Connection::from(ClientConnection::new(client, host.try_into().unwrap()).unwrap());
    let mut far = Connection::from(ServerConnection::new(server.server_config()).unwrap());
    while near.wants_write() || far.wants_write() {
        carry(&mut near, &mut far)
            .and_then(|()| carry(&mut far, &mut near))
            .map_err(|error| format!("{error:?}"))?;
    }
    assert!(!near.is_handshaking() && !far.is_handshaking());
    Ok(server.principal(far.peer_certificates()).map_err(|error| error.0)?.to_string())
}

fn carry(from: &mut Connection, to: &mut Connection) -> Result<(), rustls::Error> {
    let mut bytes = Vec::new();
    from.write_tls(&mut bytes).unwrap();
    let mut left = bytes.as_slice();
    while !left.is_empty() {
        to.read_tls(&mut left).unwrap();
        to.process_new_packets()?;
    }
    Ok(())
}

#[track_caller]
fn assert_refused<T>(outcome: Result<T, impl ToString>, reason: &str) {
    let error = outcome.err().map(|error| error.to_string());
    assert!(
        error.as_ref().is_some_and(|text| text.contains(reason)),
        "expected {reason:?}, got {error:?}"
    );
}
