//! Decides on TLS for a config that says nothing about it.
//!
//! The driver resolves names itself, and has one setting for all servers. So one public address among them counts.

use headwater_connector::Error;
use headwater_connector::internal::is_public;
use mongodb::bson::Document;
use mongodb::options::{AuthMechanism, ClientOptions, ServerAddress, Tls, TlsOptions};

pub(crate) const PUBLIC: &str = "a public address needs verified TLS unless the connection string has the option tls, \
    so name the server's CA in tlsCAFile, or add tls=false to connect without TLS";

/// Turns TLS on if a server has a public address, and returns whether it has done so.
pub(crate) async fn choose(options: &mut ClientOptions) -> Result<bool, Error> {
    if first_public(&options.hosts).await.is_some() {
        options.tls = Some(Tls::Enabled(TlsOptions::default()));
        return Ok(true);
    }
    match options.credential.as_ref().and_then(|it| it.mechanism.as_ref()) {
        Some(AuthMechanism::Plain) => Err(Error::fatal(
            "authMechanism=PLAIN would send the password in clear text: add tls=true to the connection string, or \
             tls=false to send it anyway",
        )),
        _ => Ok(false),
    }
}

/// The driver also connects to the members that a replica set names in its answer to `hello`.
pub(crate) async fn check_members(hello: &Document) -> Result<(), Error> {
    let lists = ["hosts", "passives"].into_iter().filter_map(|it| hello.get_array(it).ok());
    let members: Vec<_> =
        lists.flatten().filter_map(|it| ServerAddress::parse(it.as_str()?).ok()).collect();
    match first_public(&members).await {
        Some(member) => Err(Error::fatal(format!(
            "the replica set's member {member} has a public address: add tls=true to the connection string, or \
             tls=false to connect without TLS"
        ))),
        None => Ok(()),
    }
}

/// The driver reports a name that cannot be resolved.
async fn first_public(servers: &[ServerAddress]) -> Option<&ServerAddress> {
    for server in servers {
        if let ServerAddress::Tcp { host, .. } = server
            && let Ok(mut addresses) = tokio::net::lookup_host((host.as_str(), 0)).await
            && addresses.any(|it| is_public(it.ip()))
        {
            return Some(server);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use mongodb::bson::doc;

    /// Numeric addresses need no lookup, and nothing connects.
    #[tokio::test]
    async fn a_public_address_gets_tls_and_a_plain_password_is_refused_without_it() {
        for (text, expected) in [
            ("u:p@127.0.0.1,10.0.0.1", Some(false)),
            ("u:p@10.0.0.1,203.0.113.1", Some(true)),
            ("u:p@[2001:db8::1]/?authMechanism=PLAIN", Some(true)),
            ("u:p@127.0.0.1/?authMechanism=PLAIN", None),
        ] {
            let mut options = ClientOptions::parse(format!("mongodb://{text}")).await.unwrap();
            assert_eq!(choose(&mut options).await.ok(), expected, "{text}");
            assert_eq!(options.tls.is_some(), expected == Some(true), "{text}");
        }
        assert_eq!(check_members(&doc! {"hosts": ["10.0.0.1:1"]}).await, Ok(()));
        let hello = doc! {"hosts": ["10.0.0.1:1"], "passives": ["203.0.113.1:1"]};
        assert!(check_members(&hello).await.unwrap_err().to_string().contains("203.0.113.1:1"));
    }
}
