//! PEM as Kafka reads it. It needs no line breaks, because a value in a properties file has lost them.

use super::{Certificates, Fault, Key, encrypted};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;

const BEGIN: &str = "-----BEGIN ";

pub(super) fn is_pem(bytes: &[u8]) -> bool {
    bytes.windows(BEGIN.len()).any(|window| window == BEGIN.as_bytes())
}

pub(super) fn certificates(bytes: &[u8]) -> Result<Certificates, Fault> {
    let text = String::from_utf8_lossy(bytes);
    let blocks = blocks(&text, "CERTIFICATE")?.into_iter().map(|(_, body)| decode(body));
    super::certificates(blocks.collect::<Result<Vec<_>, _>>()?)
}

pub(super) fn key(bytes: &[u8], password: Option<&str>) -> Result<Key, Fault> {
    match blocks(&String::from_utf8_lossy(bytes), "PRIVATE KEY")?.as_slice() {
        [] => Err("the store holds no private key".into()),
        [(_, body)] if body.contains("DEK-Info:") => {
            Err("the key has OpenSSL's old encryption; convert it with `openssl pkcs8 -topk8`"
                .into())
        }
        [("ENCRYPTED PRIVATE KEY", body)] => {
            encrypted::decrypt(&decode(body)?, password.unwrap_or_default())
        }
        [(_, body)] => decode(body).map(Key::new),
        _ => Err("the store holds several private keys; keep one".into()),
    }
}

/// The label and the body of each block whose label ends with `kind`.
fn blocks<'a>(text: &'a str, kind: &str) -> Result<Vec<(&'a str, &'a str)>, Fault> {
    let mut blocks = Vec::new();
    for block in text.split(BEGIN).skip(1) {
        let (label, rest) = block.split_once("-----").ok_or(Fault::Damaged)?;
        let (body, _) = rest.split_once("-----END ").ok_or(Fault::Damaged)?;
        blocks.extend(label.ends_with(kind).then_some((label, body)));
    }
    Ok(blocks)
}

/// An environment variable may still have the escapes of a properties file.
fn decode(body: &str) -> Result<Vec<u8>, Fault> {
    let mut text = zeroize::Zeroizing::new(body.replace("\\n", ""));
    text.retain(|letter| !letter.is_whitespace() && letter != '\\');
    BASE64_STANDARD.decode(&*text).map_err(|_| Fault::Damaged)
}
