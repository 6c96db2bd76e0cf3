//! A `POST` whose body stays open.

use super::PATIENCE;
use std::io;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The chunk that ends a body.
pub const END: &str = "0\r\n\r\n";

/// A client of HTTP/1.1 that sends chunks, and reads only when the test tells it to. Its methods panic if the server hangs.
#[derive(Debug)]
pub struct OpenPost(BufReader<TcpStream>);

impl OpenPost {
    /// Connects to `http://HOST:PORT`, and begins a request.
    pub async fn begin(server: &str, path: &str, headers: &[&str]) -> OpenPost {
        let stream = TcpStream::connect(server.trim_start_matches("http://")).await;
        let mut post = OpenPost(BufReader::new(stream.expect("a connection")));
        post.begin_next(path, headers).await;
        post
    }

    /// Begins a further request on the same connection.
    pub async fn begin_next(&mut self, path: &str, headers: &[&str]) {
        let headers: String = headers.iter().flat_map(|header| [header, "\r\n"]).collect();
        let usual = "host: localhost\r\ntransfer-encoding: chunked";
        let head = format!("POST {path} HTTP/1.1\r\n{usual}\r\n{headers}\r\n");
        self.0.write_all(head.as_bytes()).await.expect("an open connection");
    }

    /// Sends one chunk. An empty one ends the body.
    pub async fn write(&mut self, text: &str) {
        self.try_write(text).await.expect("an open connection");
    }

    /// The same, for a server that may have closed.
    ///
    /// # Errors
    /// It has closed.
    pub async fn try_write(&mut self, text: &str) -> io::Result<()> {
        let chunk = format!("{:x}\r\n{text}\r\n", text.len());
        timeout(PATIENCE, self.0.write_all(chunk.as_bytes())).await.expect("a server that reads")
    }

    /// Reads up to the end of `wanted`, and gives all that it has read, with the lengths of the chunks.
    pub async fn read_until(&mut self, wanted: &str) -> String {
        let (mut text, last) = (Vec::new(), wanted.bytes().last().unwrap_or_default());
        while !text.ends_with(wanted.as_bytes()) {
            let count = timeout(PATIENCE, self.0.read_until(last, &mut text)).await;
            assert!(matches!(count, Ok(Ok(1..))), "{count:?}: {}", String::from_utf8_lossy(&text));
        }
        String::from_utf8(text).expect("text")
    }
}
