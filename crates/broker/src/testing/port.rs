//! A port that stays a broker's own while the broker is down.

use socket2::{Domain, Protocol, Socket, Type};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};

/// A free port on loopback, held until it is dropped.
///
/// A socket that is bound and does not listen keeps the system from giving the port to anybody who
/// asks for a free one, and lets the broker, which binds it by name, listen there.
#[derive(Debug)]
pub(crate) struct Port {
    pub number: u16,
    /// Elsewhere than on Linux it would keep the broker out as well.
    #[cfg(target_os = "linux")]
    _held: Socket,
}

impl Port {
    pub fn take() -> io::Result<Self> {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, Some(Protocol::TCP))?;
        socket.set_reuse_address(true)?;
        socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into())?;
        let address = socket.local_addr()?.as_socket();
        let number = address.ok_or(io::ErrorKind::AddrNotAvailable)?.port();
        Ok(Self {
            number,
            #[cfg(target_os = "linux")]
            _held: socket,
        })
    }
}
