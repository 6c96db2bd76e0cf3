//! The keys and settings of a closed broker, made with `openssl` as operators make them, and an OAuth server beside it.

use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD as BASE64};
use headwater_client::{AdminClient, read_properties};
use std::process::Command;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};

/// The listeners. `BRIEF` has short sessions.
pub const LISTENERS: [&str; 4] = ["PLAINTEXT", "SASL_SSL", "SSL", "BRIEF"];

const SETTINGS: &str = r#"
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL,SSL:SSL,BRIEF:SASL_PLAINTEXT
ssl.keystore.location={dir}/broker.p12
ssl.keystore.password=store
ssl.keystore.type=PKCS12
ssl.truststore.location={dir}/ca.pem
ssl.truststore.type=PEM
listener.name.ssl.ssl.client.auth=required
listener.name.sasl_ssl.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512,OAUTHBEARER
listener.name.sasl_ssl.plain.sasl.jaas.config={kafka}.plain.PlainLoginModule required user_alice="hunter2" user_eve="hunter2" user_$ConnectionString="Endpoint=sb://x/;Key=a=";
listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config={kafka}.scram.ScramLoginModule required;
listener.name.sasl_ssl.oauthbearer.sasl.jaas.config={kafka}.oauthbearer.OAuthBearerLoginModule required;
listener.name.sasl_ssl.oauthbearer.sasl.server.callback.handler.class={kafka}.oauthbearer.OAuthBearerValidatorCallbackHandler
listener.name.brief.sasl.enabled.mechanisms=OAUTHBEARER
listener.name.brief.oauthbearer.sasl.jaas.config={kafka}.oauthbearer.OAuthBearerLoginModule required;
listener.name.brief.oauthbearer.sasl.server.callback.handler.class={kafka}.oauthbearer.OAuthBearerValidatorCallbackHandler
listener.name.brief.oauthbearer.connections.max.reauth.ms=1500
sasl.oauthbearer.jwks.endpoint.url=file:{dir}/jwks.json
sasl.oauthbearer.expected.issuer=site
sasl.oauthbearer.expected.audience=brokers
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS;User:alice;User:CN=alice;User:$ConnectionString
delegation.token.secret.key=key of the tokens
group.initial.rebalance.delay.ms=0
offsets.topic.num.partitions=1
transaction.state.log.num.partitions=1
"#;

pub struct Site {
    folder: tempfile::TempDir,
    /// The port of each of [`LISTENERS`], once the broker runs.
    pub ports: [u16; 4],
    /// An OAuth token of alice.
    pub token: String,
    token_port: u16,
}

impl Site {
    pub async fn new() -> Self {
        let mut site = Self {
            folder: tempfile::tempdir().unwrap(),
            ports: [0; 4],
            token: String::new(),
            token_port: 0,
        };
        let request = |name| {
            format!(
                "req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={name} -keyout {name}.key"
            )
        };
        for name in ["ca", "stranger"] {
            site.openssl(&format!("{} -x509 -out {name}.pem", request(name)));
        }
        site.write("names", "subjectAltName=IP:127.0.0.1");
        for name in ["broker", "alice"] {
            site.openssl(&format!("{} -out request", request(name)));
            site.openssl(&format!("x509 -req -in request -CA ca.pem -CAkey ca.key -CAcreateserial -extfile names -out {name}.pem"));
            site.openssl(&format!("pkcs12 -export -in {name}.pem -inkey {name}.key -out {name}.p12 -passout pass:store"));
        }
        site.token = site.sign_token();
        site.write("token", &format!("{}\n", site.token));
        site.token_port = site.serve_tokens().await;
        site
    }

    /// The broker's settings, without its listeners.
    pub fn broker_settings(&self) -> Vec<(String, String)> {
        self.file(SETTINGS)
    }

    /// Fills the places in braces.
    pub fn fill(&self, text: &str) -> String {
        let text = text
            .replace("{dir}", self.folder.path().to_str().unwrap())
            .replace("{kafka}", "org.apache.kafka.common.security")
            .replace("{tokens}", &format!("https://127.0.0.1:{}/token", self.token_port));
        let ports = LISTENERS.iter().zip(self.ports);
        ports.fold(text, |text, (name, port)| {
            text.replace(&format!("{{{name}}}"), &format!("127.0.0.1:{port}"))
        })
    }

    /// Writes a properties file, and reads it as a program does. A line of `text` replaces an earlier one with its key.
    pub fn file(&self, text: &str) -> Vec<(String, String)> {
        let text = self.fill(text).replace("\\\n", "");
        let lines = Vec::from_iter(text.lines().map(str::trim));
        let key = |line: &str| line.split('=').next().map(str::to_owned);
        let is_last = |at: usize| lines[at + 1..].iter().all(|it| key(it) != key(lines[at]));
        let kept = (0..lines.len()).filter(|at| is_last(*at)).map(|at| lines[at]);
        self.write("properties", &Vec::from_iter(kept).join("\n"));
        read_properties(self.folder.path().join("properties")).unwrap()
    }

    pub fn admin(&self, text: &str) -> AdminClient {
        AdminClient::from_properties(self.file(text)).unwrap()
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.folder.path().join(name), text).unwrap();
    }

    fn openssl(&self, arguments: &str) -> Vec<u8> {
        let output = Command::new("openssl")
            .args(arguments.split(' '))
            .current_dir(&self.folder)
            .output()
            .unwrap();
        assert!(output.status.success(), "{arguments}: {output:?}");
        output.stdout
    }

    fn sign_token(&self) -> String {
        self.openssl("genrsa -out issuer.key 2048");
        // The key ends with its modulus of 256 bytes, and five bytes for its exponent.
        let public = self.openssl("rsa -in issuer.key -pubout -outform DER");
        let modulus = BASE64.encode(&public[public.len() - 261..][..256]);
        self.write(
            "jwks.json",
            &format!(r#"{{"keys":[{{"kty":"RSA","kid":"1","e":"AQAB","n":"{modulus}"}}]}}"#),
        );
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
        let claims = format!(
            r#"{{"iss":"site","aud":"brokers","sub":"alice","iat":{now},"exp":{}}}"#,
            now + 36_000
        );
        let signed =
            [r#"{"alg":"RS256","kid":"1"}"#, &claims].map(|part| BASE64.encode(part)).join(".");
        self.write("signed", &signed);
        format!("{signed}.{}", BASE64.encode(self.openssl("dgst -sha256 -sign issuer.key signed")))
    }

    /// Gives the token to `app` with the secret `hunter2` and the scope `a b`.
    async fn serve_tokens(&self) -> u16 {
        let chain = vec![CertificateDer::from_pem_file(self.fill("{dir}/broker.pem")).unwrap()];
        let key = PrivateKeyDer::from_pem_file(self.fill("{dir}/broker.key")).unwrap();
        let config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(chain, key)
            .unwrap();
        let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let granted = format!(r#"{{"access_token":"{}","expires_in":3600}}"#, self.token);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let Ok(mut stream) = acceptor.accept(stream).await else { continue };
                let mut request = String::new();
                while !request.ends_with("\r\ngrant_type=client_credentials&scope=a%20b")
                    && let Ok(byte) = stream.read_u8().await
                {
                    request.push(byte.into());
                }
                let (status, body) = match request
                    .contains(&format!("Basic {}\r", BASE64_STANDARD.encode("app:hunter2")))
                {
                    true => ("200 OK", &*granted),
                    false => ("401 Unauthorized", r#"{"error":"invalid_client"}"#),
                };
                // Like many servers, it closes without the last message of TLS.
                let answer =
                    format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
                let _ = stream.write_all(answer.as_bytes()).await;
            }
        });
        port
    }
}
