//! Stores as OpenSSL and keytool write them.

use super::*;
use proptest::prelude::*;
use std::process::Command;

const SELF_SIGNED: &str =
    "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout key -out crt";
const STORE_PASSWORDS: [(&str, &str); 2] =
    [("ssl.keystore.password", "secret"), ("ssl.truststore.password", "secret")];

struct Folder(tempfile::TempDir);

impl Folder {
    fn new() -> Folder {
        let folder = Folder(tempfile::tempdir().unwrap());
        folder.run(&format!("{SELF_SIGNED} -subj /CN=localhost"));
        folder
    }

    fn run(&self, script: &str) {
        let output =
            Command::new("sh").args(["-ec", script]).current_dir(&self.0).output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
    }

    /// Connects a listener with these two files to itself.
    fn try_out(&self, keys: &str, trusted: &str, more: &[(&str, &str)]) -> Result<String, String> {
        let [keys, trusted] =
            [keys, trusted].map(|name| self.0.path().join(name).display().to_string());
        let own = [
            ("ssl.keystore.location", keys.as_str()),
            ("ssl.truststore.location", &trusted),
            ("ssl.client.auth", "required"),
        ];
        let tls = load(&[&own, more].concat()).map_err(|error| error.0)?;
        connect(&tls, &tls, "localhost")
    }
}

#[test]
#[ignore = "needs the openssl program"]
fn pem_keys_open_in_each_encoding() {
    let folder = Folder::new();
    for scheme in [
        "-v2 aes256",
        "-v2 des3 -v2prf hmacWithSHA1",
        "-v1 PBE-SHA1-3DES",
        "-v1 PBE-SHA1-RC4-128 -provider legacy -provider default",
    ] {
        folder.run(&format!(
            "openssl pkcs8 -topk8 -in key -passout pass:secret {scheme} | cat - crt > store"
        ));
        let with = |password| folder.try_out("store", "crt", &[("ssl.key.password", password)]);
        assert_eq!(with("secret").as_deref(), Ok("User:CN=localhost"), "{scheme}");
        assert_refused(with("guess"), "/store: ssl.key.password is wrong");
        assert_refused(with(""), "needs ssl.key.password");
    }
    for script in [
        "openssl ec -in key | cat crt -",
        r"cat key crt | tr '\n' ' '",
        "openssl x509 -text -in crt | cat - key",
        "openssl req -x509 -nodes -newkey ed25519 -keyout key -out crt -subj /CN=localhost; cat key crt",
        "openssl req -x509 -nodes -newkey rsa:2048 -keyout key -out crt -subj /CN=localhost; openssl rsa -traditional -in key | cat - crt",
    ] {
        folder.run(&format!("{script} > store"));
        folder.try_out("store", "crt", &[]).expect(script);
    }
}

#[test]
#[ignore = "needs the openssl program"]
fn pkcs12_stores_of_openssl_open() {
    let folder = Folder::new();
    for (options, passwords) in
        [("secret", &STORE_PASSWORDS[..]), ("secret -legacy", &STORE_PASSWORDS), ("", &[])]
    {
        let export = format!("openssl pkcs12 -export -in crt -passout pass:{options}");
        folder.run(&format!(
            "{export} -inkey key -out keys; {export} -nokeys -out trust; head -c 500 keys > cut"
        ));
        folder.try_out("keys", "trust", passwords).unwrap();
        folder.try_out("keys", "keys", passwords).unwrap();
        assert_refused(folder.try_out("trust", "trust", passwords), "no private key");
        assert_refused(folder.try_out("cut", "trust", passwords), "/cut: the store is damaged");
        assert_refused(
            folder.try_out("keys", "crt", &[("ssl.keystore.password", "guess")]),
            "ssl.keystore.password is wrong",
        );
    }
}

#[test]
#[ignore = "needs Java's keytool"]
fn stores_of_keytool_open() {
    let folder = Folder::new();
    folder.run(
        "k='keytool -noprompt -storepass secret'
         $k -genkeypair -storetype JKS -keystore keys -keypass geheim -keyalg EC -dname CN=localhost
         $k -exportcert -keystore keys -file der
         $k -importcert -storetype JKS -keystore trust -file der
         $k -importcert -storetype PKCS12 -keystore trust.p12 -file der
         $k -genkeypair -storetype PKCS12 -keystore dsa -keyalg DSA -dname CN=localhost",
    );
    let all = [("ssl.key.password", "geheim"), STORE_PASSWORDS[0], STORE_PASSWORDS[1]];
    for trusted in ["trust", "trust.p12", "keys"] {
        folder.try_out("keys", trusted, &all).expect(trusted);
    }
    folder.try_out("keys", "trust", &all[..2]).unwrap();
    assert_refused(folder.try_out("keys", "trust", &all[..1]), "needs ssl.keystore.password");
    assert_refused(folder.try_out("keys", "trust", &all[1..]), "needs ssl.key.password");
    assert_refused(folder.try_out("dsa", "trust", &all), "a DSA key");
    let whole = std::fs::read(folder.0.path().join("keys")).unwrap();
    for at in 0..whole.len() {
        let mut changed = whole.clone();
        changed[at] ^= 0xff;
        for bytes in [&changed, &whole[..at]] {
            std::fs::write(folder.0.path().join("bad"), bytes).unwrap();
            assert_refused(folder.try_out("bad", "trust", &all), "/bad: ");
        }
    }
}

#[test]
#[ignore = "needs the openssl program"]
fn sha1_is_accepted_and_md5_is_not() {
    let folder = Folder::new();
    folder.run("openssl req -x509 -nodes -newkey rsa:2048 -keyout ca.key -out ca -subj /CN=ca; echo subjectAltName=DNS:localhost > names");
    for (options, works) in [("-sha1", true), ("-sha1 -extfile names", true), ("-md5", false)] {
        folder.run(&format!("openssl req -new -key key -subj /CN=localhost | openssl x509 -req -CA ca -CAkey ca.key {options} | cat - key > store"));
        assert_eq!(folder.try_out("store", "ca", &[]).is_ok(), works, "{options}");
    }
}

#[test]
#[ignore = "needs the openssl program"]
fn a_principal_is_spelled_as_in_java() {
    let folder = Folder::new();
    let subject = r"/DC=org/C=DE/O=Müller, Inc./OU= a=b\+#;<> /UID=7+CN=localhost/emailAddress=a@b";
    folder.run(&format!("{SELF_SIGNED} -utf8 -subj '{subject}'; cat key crt > store"));
    assert_eq!(
        folder.try_out("store", "crt", &[]).unwrap(),
        r"User:1.2.840.113549.1.9.1=#1603614062,UID=7+CN=localhost,OU=\ a\=b\+\#\;\<\>\ ,O=Müller\, Inc.,C=DE,DC=org"
    );
    assert_refused(
        folder.try_out("store", "crt", &[("ssl.principal.mapping.rules", "RULE:CN=x/x/")]),
        "no rule",
    );
}

#[test]
#[ignore = "needs the openssl program"]
fn unusable_stores_and_settings_get_a_reason() {
    let folder = Folder::new();
    folder.run("cat key crt > good");
    for (script, reason) in [
        ("true", "the file is empty"),
        ("echo text", "neither JKS, PKCS12 nor PEM"),
        ("cat key", "no certificate"),
        ("cat crt", "no private key"),
        ("cat key key crt", "several private keys"),
        ("head -c 400 good", "damaged"),
        ("openssl genpkey -algorithm ed25519 | cat - crt", "does not belong"),
        ("openssl ec -in key -aes128 -passout pass:secret | cat - crt", "openssl pkcs8 -topk8"),
        (
            "openssl req -x509 -nodes -newkey rsa:1024 -keyout - -subj /CN=a",
            "an RSA key of 1024 bits",
        ),
    ] {
        folder.run(&format!("{script} > store"));
        assert_refused(folder.try_out("store", "crt", &[]), reason);
    }
    for (name, value, reason) in [
        ("ssl.keystore.key", "x", "both set"),
        ("ssl.keystore.password", "x", "does not apply to PEM"),
        ("ssl.keystore.type", "PKCS11", "convert"),
        ("ssl.keystore.location", "-----BEGIN PRIVATE KEY-----", "not its content"),
        ("ssl.client.auth", "true", "required, requested or none"),
        ("ssl.enabled.protocols", "TLSv1", "add one of TLSv1.3, TLSv1.2"),
        ("ssl.endpoint.identification.algorithm", "htps", "https"),
    ] {
        assert_refused(
            folder.try_out("good", "crt", &[("ssl.keystore.type", "PEM"), (name, value)]),
            reason,
        );
    }
    assert_refused(load(&[("ssl.keystore.key", "x")]), "needs ssl.keystore.certificate.chain");
}

proptest! {
    #[test]
    fn random_bytes_after_a_store_header_are_rejected(
        beginning in prop::sample::select(vec![&b"\xfe\xed\xfe\xed\0\0\0\x02\xff\0\0\0\0\0\0\x01"[..], b"\x30\x82", b"-----BEGIN "]),
        noise in prop::collection::vec(prop_oneof![Just(0), any::<u8>()], 0..99),
        setting in "ssl\\.(key|trust)store\\.location",
    ) {
        let lookup = &|name: &str| (name == setting).then(|| "file".to_owned());
        let sources = Sources { lookup, read: &|_| Ok([beginning, &noise].concat()), system_roots: &Vec::new };
        assert_refused(ListenerTls::load(sources), &format!("{setting}=file: "));
    }
}
