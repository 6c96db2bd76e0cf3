//! SASL messages for both sides, and key sets. The byte 0xFF separates the messages. The server knows no user.

#![no_main]
#![allow(clippy::expect_used, reason = "a panic reports a finding")]

use headwater_security::Secret;
use headwater_security::sasl::{
    ClientLogin, Credentials, ScramCredential, ScramHash, Server, ServerSettings, Step, Users,
};

const KEYS: &[u8] = br#"{"keys":[{"kty":"EC","crv":"P-256","x":"AQ","y":"AQ"}]}"#;

struct Nobody;

impl Users for Nobody {
    fn scram(&self, _: ScramHash, _: &str) -> Option<ScramCredential> {
        None
    }

    fn decoy_key(&self) -> Secret {
        Secret::default()
    }
}

fn setting(name: &str) -> Option<String> {
    let value = match name {
        "sasl.enabled.mechanisms" => "PLAIN,SCRAM-SHA-256,OAUTHBEARER",
        "plain.sasl.jaas.config" => {
            "org.apache.kafka.common.security.plain.PlainLoginModule required;"
        }
        "sasl.oauthbearer.jwks.endpoint.url" => "file:/keys",
        "sasl.oauthbearer.expected.issuer" | "sasl.oauthbearer.expected.audience" => "a",
        _ => return None,
    };
    Some(value.to_owned())
}

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let server = Server::new(ServerSettings::parse(&setting, &[]).expect("sound settings"));
    let _ = server.set_keys(data);
    server.set_keys(KEYS).expect("a key set");
    let messages = || data.split(|byte| *byte == 0xff).take(3);
    for mechanism in server.settings().mechanisms() {
        let mut login = server.begin(mechanism.name(), [0; 32]).expect("it is enabled");
        for message in messages() {
            assert!(!matches!(server.step(&mut login, message, &Nobody, 0), Ok(Step::Done(..))));
        }
        if let Ok(credentials) = Credentials::password(mechanism, "a", "b".into()) {
            let mut client = ClientLogin::new(&credentials, [0; 32]);
            messages().for_each(|message| drop(client.step(message)));
        }
    }
});
