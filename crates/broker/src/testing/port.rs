//! A port that stays reserved for a broker while the broker is down.

use socket2::{Domain, Protocol, Socket, Type};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};

/// A free port on loopback, held until it is dropped.
///
/// The socket is bound but not listening, so the OS does not assign the port to a bind of port 0. The broker can still
/// listen on the port, because it binds it explicitly.
#[derive(Debug)]
pub struct Port {
    /// The port number.
    pub number: u16,
    /// The bound socket that reserves the port. Linux only, because on other systems it would also keep the broker from
    /// binding the port.
    #[cfg(target_os = "linux")]
    _held: Socket,
}

impl Port {
    /// Reserves a free port.
    pub fn take() -> io::Result<Self> {
        Self::bind(0)
    }

    /// Reserves this port, or a free one for 0.
    pub fn bind(number: u16) -> io::Result<Self> {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, Some(Protocol::TCP))?;
        socket.set_reuse_address(true)?;
        socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, number)).into()).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot listen on port {number}: {error}"))
        })?;
        let address = socket.local_addr()?.as_socket();
        let number = address.ok_or(io::ErrorKind::AddrNotAvailable)?.port();
        Ok(Self {
            number,
            #[cfg(target_os = "linux")]
            _held: socket,
        })
    }
}
