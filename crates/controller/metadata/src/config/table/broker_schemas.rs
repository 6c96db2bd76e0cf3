//! The schema registry that validated topics use. The names are those of Confluent Server.

use headwater_settings::config::Check::*;
use headwater_settings::configs;

configs! {
    ROWS =
    Password "confluent.schema.registry.url" = null, Any, Medium, ReadOnly, Works, own:
        "The URLs of the schema registry, with commas, for topics with schema validation. \
         `headwater-platform` uses its embedded registry by default.";
    String "confluent.basic.auth.credentials.source" = null, Any, Low, ReadOnly, Works, own:
        "Accepted for existing files. `confluent.basic.auth.user.info` wins over a login in the URL.";
    Password "confluent.basic.auth.user.info" = null, Any, Low, ReadOnly, Works, own:
        "The login at the registry, as `USER:PASSWORD`.";
    Password "confluent.bearer.auth.token" = null, Any, Low, ReadOnly, Works, own:
        "An OAuth token for the registry, in place of a password.";
    String "confluent.ssl.endpoint.identification.algorithm" = null, Any, Low, ReadOnly, Works, own:
        "Empty turns off the check of the host name in the registry's certificate.";
    Password "confluent.ssl.key.password" = null, Any, Low, ReadOnly, Works, own:
        "The password of the key in `confluent.ssl.keystore.location`.";
    String "confluent.ssl.keystore.location" = null, Any, Low, ReadOnly, Works, own:
        "The key store with the broker's client certificate for the registry.";
    Password "confluent.ssl.keystore.password" = null, Any, Low, ReadOnly, Works, own:
        "The password of that key store.";
    String "confluent.ssl.keystore.type" = null, Any, Low, ReadOnly, Works, own:
        "The type of that key store: JKS, PKCS12 or PEM.";
    String "confluent.ssl.truststore.location" = null, Any, Low, ReadOnly, Works, own:
        "The trust store for the registry's certificate. The default is the system's.";
    Password "confluent.ssl.truststore.password" = null, Any, Low, ReadOnly, Works, own:
        "The password of that trust store.";
    String "confluent.ssl.truststore.type" = null, Any, Low, ReadOnly, Works, own:
        "The type of that trust store: JKS, PKCS12 or PEM.";
}
