//! The SASL login on a controller listener. It comes after TLS and before HTTP/2.
//!
//! A frame has a one-byte kind, a four-byte length, and the content. The connecting node names its SASL mechanism, and
//! gets an empty message back. Then both sides exchange the mechanism's messages, and the controller ends with
//! [`Frame::Accepted`]. Any listener may send [`Frame::Refused`] instead of the next frame, or instead of starting
//! HTTP/2. A future version of this protocol must begin with a new frame kind.

use headwater_client::Streams;
use headwater_security::Secret;
use std::io::{self, ErrorKind};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The maximum size of a frame's payload, in bytes.
const CONTENT_BYTES_MAX: u32 = 64 * 1024;

/// The maximum length of a rejection's reason that the caller keeps, in characters.
const REASON_CHARS_MAX: usize = 300;

/// How long to wait for a rejected caller to disconnect.
const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The frame types. Their codes cannot be confused with the first byte of TLS, HTTP/2 or a Kafka request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[repr(u8)]
pub enum Frame {
    /// The name of the mechanism.
    Mechanism = b'1',
    /// A message of the SASL exchange.
    Message = b'M',
    /// The login succeeded. The content is the session's lifetime in ms (eight bytes), or empty if there is no limit.
    Accepted = b'A',
    /// The caller is rejected. The content is the reason, for the caller to log.
    Refused = b'R',
}

impl Frame {
    /// Sends a frame of this kind.
    ///
    /// # Errors
    /// The connection has ended.
    pub async fn write(self, streams: &mut Streams, content: &[u8]) -> io::Result<()> {
        let length = u32::try_from(content.len()).map_err(io::Error::other)?;
        let frame = Secret::from([&[self as u8][..], &length.to_be_bytes(), content].concat());
        streams.writer.write_all(frame.expose()).await?;
        streams.writer.flush().await
    }

    /// Receives a frame of this kind.
    ///
    /// # Errors
    /// `InvalidData` if the peer sends a rejection, a frame of another kind, or a frame that is too long.
    pub async fn read(self, streams: &mut Streams) -> io::Result<Secret> {
        let invalid = |why: &str| Err(io::Error::new(ErrorKind::InvalidData, why));
        let kind = streams.reader.read_u8().await?;
        let is_refusal = kind == Frame::Refused as u8;
        if kind != self as u8 && !is_refusal {
            return invalid("only one side uses SASL");
        }
        let length = streams.reader.read_u32().await?;
        if length > CONTENT_BYTES_MAX {
            return invalid("a message of the login is too long");
        }
        let mut content = vec![0; length as usize];
        streams.reader.read_exact(&mut content).await?;
        if is_refusal { invalid(&reason(&content)) } else { Ok(content.into()) }
    }
}

/// Sends a caller the reason for its rejection, and waits until it disconnects. An earlier close could discard the
/// reason.
pub async fn refuse(mut streams: Streams, why: &str) {
    let told = async {
        Frame::Refused.write(&mut streams, why.as_bytes()).await?;
        streams.writer.shutdown().await?;
        tokio::io::copy(&mut streams.reader.take(CONTENT_BYTES_MAX.into()), &mut tokio::io::sink())
            .await
    };
    // Ignore errors, because the caller is rejected in any case.
    let _ = tokio::time::timeout(DISCONNECT_TIMEOUT, told).await;
}

/// Returns the controller's reason if the first bytes that it sent are a `Refused` frame.
pub(super) fn refusal_in(first: &[u8]) -> Option<String> {
    let rest = first.strip_prefix(&[Frame::Refused as u8])?;
    Some(reason(rest.get(size_of::<u32>()..).unwrap_or_default()))
}

fn reason(content: &[u8]) -> String {
    let text: String = String::from_utf8_lossy(content).chars().take(REASON_CHARS_MAX).collect();
    format!("it says {text:?}")
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn read(bytes: &[u8]) -> io::Result<Secret> {
        let (reader, writer) =
            (Box::new(io::Cursor::new(bytes.to_vec())), Box::new(tokio::io::sink()));
        Frame::Message.read(&mut Streams { reader, writer }).await
    }

    #[tokio::test]
    async fn only_a_whole_frame_of_the_expected_kind_and_a_bounded_length_is_read() {
        let frame = b"M\0\0\0\x02hi";
        assert_eq!(read(frame).await.unwrap().expose(), b"hi");
        for cut in 0..frame.len() {
            assert_eq!(read(&frame[..cut]).await.unwrap_err().kind(), ErrorKind::UnexpectedEof);
        }
        assert!(read(&[&b"M\0\x01\0\0"[..], &vec![0; 1 << 16]].concat()).await.is_ok());
        for (bytes, expected) in [
            (&b"M\0\x01\0\x01"[..], "too long"),
            (b"M\xff\xff\xff\xff", "too long"),
            (b"PRI * HTTP/2.0", "uses SASL"),
            (b"R\0\0\0\x03no\n", r#"it says "no\n""#),
        ] {
            assert!(read(bytes).await.unwrap_err().to_string().ends_with(expected), "{expected}");
        }
    }
}
