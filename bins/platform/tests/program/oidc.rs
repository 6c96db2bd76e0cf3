//! A minimal OpenID Connect provider on loopback. The console's browser tests use a real one.

use crate::support::exchange;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};

pub const CLIENT_ID: &str = "console";

/// Starts the provider, and gives its issuer URL.
pub fn start() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let issuer = format!("http://{}", listener.local_addr().unwrap());
    let own = issuer.clone();
    std::thread::spawn(move || listener.incoming().try_for_each(|it| answer(&it?, &own)));
    issuer
}

/// Logs in at a console as a browser would, and gives the header with the cookie.
pub fn log_in(console: &str, name: &str) -> String {
    let (head, url) = exchange(console, "POST /api/session.sso", "", "{}");
    let code = format!("{name}.{}", parameter(&url, "nonce"));
    let callback = json!({"state": parameter(&url, "state"), "code": code}).to_string();
    cookie(&exchange(console, "POST /api/session.callback", &cookie(&head), &callback).0)
}

fn cookie(head: &str) -> String {
    let (_, rest) = head.split_once("set-cookie: ").unwrap_or_else(|| panic!("{head}"));
    format!("cookie: {}\r\n", rest.split(';').next().unwrap())
}

fn parameter<'a>(query: &'a str, name: &str) -> &'a str {
    let value = query.split('&').find_map(|it| it.strip_prefix(name)?.strip_prefix('='));
    value.unwrap_or_else(|| panic!("no {name} in {query}"))
}

fn answer(mut stream: &TcpStream, issuer: &str) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    let lines = reader.by_ref().lines().map_while(Result::ok).take_while(|it| !it.is_empty());
    let head: Vec<String> = lines.map(|it| it.to_ascii_lowercase()).collect();
    let length = head.iter().find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
    let form = io::read_to_string(reader.take(length.unwrap_or(0)))?;
    let key = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap();
    let body = match head[0].split(' ').nth(1) {
        Some("/keys") => {
            let x = URL_SAFE_NO_PAD.encode(key.public_key());
            json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": x}]})
        }
        Some("/token") => json!({"id_token": token(&key, issuer, parameter(&form, "code"))}),
        _ => json!({
            "issuer": issuer,
            "authorization_endpoint": format!("{issuer}/login"),
            "token_endpoint": format!("{issuer}/token"),
            "jwks_uri": format!("{issuer}/keys"),
        }),
    };
    let body = body.to_string();
    let length = body.len();
    let text =
        format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}");
    stream.write_all(text.as_bytes())
}

/// The ID token for the code `NAME.NONCE`.
fn token(key: &Ed25519KeyPair, issuer: &str, code: &str) -> String {
    let (name, nonce) = code.split_once('.').unwrap();
    let claims = json!({
        "iss": issuer, "aud": CLIENT_ID, "sub": name, "nonce": nonce, "iat": 1, "exp": u32::MAX,
    });
    let encode = |part: Value| URL_SAFE_NO_PAD.encode(part.to_string());
    let signed = format!("{}.{}", encode(json!({"alg": "EdDSA"})), encode(claims));
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(key.sign(signed.as_bytes())))
}
