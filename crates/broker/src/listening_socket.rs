//! A listener that frees its port when it is dropped.

use std::io;
use std::net::{Shutdown, SocketAddr};
use tokio::net::{TcpListener, TcpStream};

/// Closing a listener is not enough in a program that starts child processes. A child shares the descriptor until it
/// calls `exec`, and a restarted node could not bind the port meanwhile.
pub(crate) struct ListeningSocket(TcpListener);

impl ListeningSocket {
    pub fn new(listener: TcpListener) -> Self {
        Self(listener)
    }

    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        self.0.accept().await
    }
}

impl Drop for ListeningSocket {
    fn drop(&mut self) {
        // Some systems refuse this for a listener.
        let _ = socket2::SockRef::from(&self.0).shutdown(Shutdown::Both);
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_copy_of_the_descriptor_stops_listening_too() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let copy = socket2::SockRef::from(&listener).try_clone().unwrap();
        drop(ListeningSocket::new(listener));
        assert_eq!(copy.accept().unwrap_err().kind(), io::ErrorKind::InvalidInput);
    }
}
