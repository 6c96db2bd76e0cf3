//! Reads settings from environment variables, as Confluent's container images do.

use std::collections::BTreeMap;
use std::ffi::OsString;

/// The property that names the JAAS file.
const JAAS_FILE: &str = "java.security.auth.login.config";

/// Behind the prefix, these names are meant for the JVM, for the image's scripts or for clients.
const NO_SETTINGS: [&str; 6] = ["CLASSPATH", "HOME", "LOG_DIR", "OPTS", "URL", "VERSION"];
const NO_SETTINGS_BEGIN: [&str; 3] = ["CUB_", "JMX_", "LOG4J_"];

/// The settings among the variables. With the prefix `A_`, `A_B_C__D___E` is `b.c_d-e`, and `A_OPTS` may name a
/// JAAS file.
///
/// # Errors
/// A setting is not UTF-8. A part that passed it over could start with less protection than the user asked for.
pub(crate) fn settings(
    prefix: &str,
    variables: impl Iterator<Item = (OsString, OsString)>,
) -> Result<BTreeMap<String, String>, String> {
    let mut settings = BTreeMap::new();
    let mut jaas_file = None;
    for (variable, value) in variables {
        let variable = variable.to_string_lossy();
        let Some(rest) = variable.strip_prefix(prefix) else { continue };
        let value = value.into_string().map_err(|_| {
            format!("the environment variable {variable} is not UTF-8: write it in UTF-8")
        })?;
        if rest == "OPTS" {
            jaas_file = java_property(&value, JAAS_FILE).map(str::to_owned);
        }
        let is_foreign = NO_SETTINGS.contains(&rest)
            || NO_SETTINGS_BEGIN.iter().any(|begin| rest.starts_with(begin))
            || rest.ends_with("_OPTS");
        if !is_foreign && !is_of_kubernetes(&variable, &value) {
            let dotted = rest.to_ascii_lowercase().replace('_', ".");
            settings.insert(dotted.replace("...", "-").replace("..", "_"), value);
        }
    }
    settings.extend(jaas_file.map(|path| (JAAS_FILE.to_owned(), path)));
    Ok(settings)
}

/// The value of the last `-DNAME=VALUE`.
fn java_property<'a>(options: &'a str, name: &str) -> Option<&'a str> {
    let quotes = ['"', '\''];
    options.split_whitespace().rev().find_map(|option| {
        let rest = option.trim_start_matches(quotes).strip_prefix("-D")?.strip_prefix(name)?;
        Some(rest.strip_prefix('=')?.trim_matches(quotes))
    })
}

/// Kubernetes gives each container such variables for every service in its namespace.
fn is_of_kubernetes(variable: &str, value: &str) -> bool {
    let names_port = |after: &str| after.starts_with(|letter: char| letter.is_ascii_digit());
    variable.ends_with("_SERVICE_HOST")
        || variable.contains("_SERVICE_PORT")
        || (variable.ends_with("_PORT") && value.contains("://"))
        || variable.split("_PORT_").skip(1).any(names_port)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::ffi::OsStringExt;

    fn read(variables: &[(&str, &str)]) -> Vec<String> {
        let variables = variables.iter().map(|(name, value)| (name.into(), value.into()));
        let settings = settings("SR_", variables).unwrap();
        settings.iter().map(|(name, value)| format!("{name}={value}")).collect()
    }

    #[test]
    fn names_are_mapped_as_in_confluents_images() {
        let given = [("SR_A_B__C___D", "1"), ("SR_PORT", "8082"), ("OTHER_PORT", "1")];
        assert_eq!(read(&given), ["a.b_c-d=1", "port=8082"]);
    }

    #[test]
    fn the_variables_of_kubernetes_and_the_jvm_are_no_settings() {
        let given = [
            ("SR_PORT", "tcp://192.0.2.1:8081"),
            ("SR_UI_PORT", "tcp://192.0.2.1:80"),
            ("SR_PORT_8081_TCP_ADDR", "192.0.2.1"),
            ("SR_SERVICE_HOST", "192.0.2.1"),
            ("SR_SERVICE_PORT_HTTP", "8081"),
            ("SR_HEAP_OPTS", "-Xmx1g"),
            ("SR_JMX_PORT", "9999"),
            ("SR_LOG4J_ROOT_LOGLEVEL", "WARN"),
            ("SR_OPTS", "-Da=b '-Djava.security.auth.login.config=/etc/jaas.conf' -Xss1m"),
        ];
        assert_eq!(read(&given), ["java.security.auth.login.config=/etc/jaas.conf"]);
    }

    #[test]
    fn a_setting_that_is_not_utf_8_is_refused() {
        let read = |name: &str| {
            settings("SR_", [(name.into(), OsString::from_vec(vec![0xf6]))].into_iter())
        };
        assert!(read("SR_LISTENERS").unwrap_err().contains("SR_LISTENERS is not UTF-8"));
        assert_eq!(read("HOME"), Ok(BTreeMap::new()));
    }
}
