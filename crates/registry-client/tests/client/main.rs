//! The client against a real registry in this process, and against scripted answers.

// A test that meets what it does not expect ends there.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic)]
#![allow(clippy::disallowed_types, reason = "the derive of `AvroSchema` names a HashSet")]

mod backup;
mod calls;
mod contexts;
mod dynamic;
mod rules;
mod scripted;
mod streams;
mod typed;

use headwater_registry_client::{Definition, RegistryClient, SchemaType};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// One attempt outlasts the stalls of a busy machine.
const PATIENCE: (&str, &str) = ("http.read.timeout.ms", "180000");

/// A client that gives up after one attempt.
fn impatient(url: &str) -> RegistryClient {
    RegistryClient::from_properties([("schema.registry.url", url), ("max.retries", "0"), PATIENCE])
        .unwrap()
}

fn record(name: &str, fields: &str) -> Definition {
    Definition::new(
        SchemaType::Avro,
        format!(r#"{{"type":"record","name":"{name}","fields":[{fields}]}}"#),
    )
}

/// A way to the registry that takes so many more requests, and then closes each connection.
struct Gate {
    url: String,
    left: Arc<AtomicUsize>,
}

impl Gate {
    async fn to(registry: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let gate = Self {
            url: listener.local_addr().unwrap().to_string(),
            left: Arc::new(usize::MAX.into()),
        };
        let (left, address) =
            (Arc::clone(&gate.left), registry.trim_start_matches("http://").to_owned());
        tokio::spawn(async move {
            loop {
                let mut client = BufReader::new(listener.accept().await.unwrap().0);
                if left
                    .fetch_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1))
                    .is_ok()
                {
                    let mut server = TcpStream::connect(&address).await.unwrap();
                    tokio::spawn(async move {
                        // The registry then closes the connection, so each request needs a new one.
                        let mut line = String::new();
                        client.read_line(&mut line).await?;
                        server.write_all(format!("{line}connection: close\r\n").as_bytes()).await?;
                        tokio::io::copy_bidirectional(&mut client, &mut server).await
                    });
                }
            }
        });
        gate
    }

    fn allow(&self, requests: usize) {
        self.left.store(requests, Ordering::SeqCst);
    }
}
