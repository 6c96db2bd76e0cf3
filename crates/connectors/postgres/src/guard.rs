//! Keeps a password from crossing the network in clear text.
//!
//! The server chooses the kind of login, and the driver has no option to refuse one. So the socket refuses the message.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// A socket without TLS. Its user must write the password's message in one piece, as the driver does.
pub(crate) struct Guarded {
    pub socket: TcpStream,
    pub password: String,
    pub refusal: ClearPassword,
}

/// The cause within the error of a refused write.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "PostgreSQL asks for the password in clear text, on a connection without TLS: use scram-sha-256 in pg_hba.conf, \
     or set ssl=on in the server; to send it anyway, set {setting}=disable"
)]
pub(crate) struct ClearPassword {
    pub setting: &'static str,
}

impl AsyncWrite for Guarded {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if let [b'p', _, _, _, _, text @ .., 0] = bytes
            && text == self.password.as_bytes()
        {
            return Poll::Ready(Err(io::Error::other(self.refusal)));
        }
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

impl AsyncRead for Guarded {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(context, buffer)
    }
}
