//! `headwater log compact`: has a broker compact a topic now.
//!
//! Kafka's protocol has no word for it, so the order goes to the broker's port for operators, which
//! speaks HTTP.

use crate::exit::{Failure, Failures};
use crate::options::Global;
use crate::output::print;
use clap::Args;
use serde::Serialize;
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

/// Bytes of an answer that are read: it is a line or two.
const ANSWER_BYTES_MAX: u64 = 64 * 1024;

/// Has a running broker compact a topic now.
#[derive(Debug, Args)]
pub struct Compact {
    /// The topic
    #[arg(value_name = "TOPIC")]
    topic: String,

    /// The broker's port for operators, its `metrics.listener`
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9404")]
    metrics: String,
}

#[derive(Debug, Serialize)]
struct Report {
    topic: String,
    /// What the broker will do.
    answer: String,
}

impl Compact {
    pub fn run(self, global: &Global) -> Result<(), Failures> {
        let (status, answer) = self.ask(global.timeout).map_err(|error| {
            let text = format!("no answer from {}: {error}", self.metrics);
            Failure::unreachable(text).with_remedy(
                "run it beside the broker, and name the broker's `metrics.listener` with --metrics",
            )
        })?;
        if status != 200 {
            return Err(Failure::failed(answer).into());
        }
        print(global.output, &Report { topic: self.topic, answer }, |report, out| {
            writeln!(out, "{}", report.answer)
        })
    }

    /// Gives the status and the text of the answer.
    fn ask(&self, timeout: Duration) -> io::Result<(u16, String)> {
        let mut refused = io::Error::other("the name has no address");
        for address in self.metrics.to_socket_addrs()? {
            match TcpStream::connect_timeout(&address, timeout) {
                Ok(stream) => return self.ask_on(stream, timeout),
                Err(error) => refused = error,
            }
        }
        Err(refused)
    }

    fn ask_on(&self, mut stream: TcpStream, timeout: Duration) -> io::Result<(u16, String)> {
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        let (host, topic) = (&self.metrics, &self.topic);
        let length = topic.len();
        let request = format!(
            "POST /compact HTTP/1.1\r\nHost: {host}\r\nContent-Length: {length}\r\n\
             Connection: close\r\n\r\n{topic}"
        );
        stream.write_all(request.as_bytes())?;
        let mut answer = String::new();
        stream.take(ANSWER_BYTES_MAX).read_to_string(&mut answer)?;
        parse(&answer).ok_or_else(|| io::Error::other("this is no Headwater broker"))
    }
}

/// Status and body of an answer that was read to its end.
fn parse(answer: &str) -> Option<(u16, String)> {
    let (head, body) = answer.split_once("\r\n\r\n")?;
    let status = head.strip_prefix("HTTP/1.")?.split(' ').nth(1)?.parse().ok()?;
    Some((status, body.trim().to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_its_status_and_its_text() {
        let answer = "HTTP/1.1 404 Not Found\r\ncontent-length: 9\r\n\r\nno topic\n";
        assert_eq!(parse(answer), Some((404, "no topic".to_owned())));
        for other in ["", "HTTP/1.1 200 OK\r\n", "SSH-2.0-OpenSSH\r\n\r\n", "HTTP/1.1\r\n\r\n"] {
            assert_eq!(parse(other), None, "{other:?}");
        }
    }
}
