//! A closed broker's settings and variables that say anything, with references to providers.

#![no_main]

use headwater_metadata::config::ServerConfig;

const BASE: &str = "listeners=SASL_SSL://h:1
config.providers=f,e
config.providers.f.class=org.apache.kafka.common.config.provider.FileConfigProvider
config.providers.e.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
ssl.key.password=";

const VARIABLES: [&str; 3] = ["KAFKA_OPTS", "KAFKA_CLIENT_USERS", "KAFKA_CLIENT_PASSWORDS"];

libfuzzer_sys::fuzz_target!(|text: &str| {
    let mut parts = text.split('\0').map(str::to_owned);
    let file = format!("{BASE}{}", parts.next().unwrap_or_default());
    let variables = VARIABLES.map(str::to_owned).into_iter().zip(parts);
    // Each file holds its own name.
    let builder =
        ServerConfig::builder().files(|path| Ok(path.into())).kafka_environment(variables);
    let _ = builder.properties("f", &file).and_then(|builder| builder.build());
});
