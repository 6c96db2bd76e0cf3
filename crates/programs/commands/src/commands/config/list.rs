//! `headwater config list`: the configs that there are, without a broker.

use crate::exit::Failures;
use crate::options::Format;
use crate::output::{Table, print};
use clap::{Args, ValueEnum};
use headwater_client::admin::ConfigResourceKind;
use headwater_metadata::config::{ConfigSpec, ConfigTable};
use serde::Serialize;

/// Lists configs.
#[derive(Debug, Args)]
pub struct List {
    /// Whose configs
    #[arg(value_enum, default_value = "topics")]
    of: Of,
}

/// The kinds of resources that have configs.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Of {
    Topics,
    Brokers,
    Groups,
}

#[derive(Debug, Serialize)]
struct Report {
    configs: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    name: &'static str,
    #[serde(rename = "type")]
    kind: String,
    default: Option<&'static str>,
    headwater_only: bool,
    documentation: &'static str,
}

impl List {
    /// Prints them.
    ///
    /// # Errors
    /// Standard output cannot be written.
    pub fn run(&self, format: Format) -> Result<(), Failures> {
        let kind = match self.of {
            Of::Topics => ConfigResourceKind::Topic,
            Of::Brokers => ConfigResourceKind::Broker,
            Of::Groups => ConfigResourceKind::Group,
        };
        let configs = known(kind).into_iter().filter(|spec| !spec.internal).map(|spec| Row {
            name: spec.name,
            kind: spec.kind.name().to_lowercase(),
            default: spec.default_text(),
            headwater_only: spec.own,
            documentation: spec.doc,
        });
        print(format, &Report { configs: configs.collect() }, |report, out| {
            let mut table = Table::new(["CONFIG", "TYPE", "DEFAULT", "MEANING"]);
            for row in &report.configs {
                let only = if row.headwater_only { "(Headwater only) " } else { "" };
                table.row([
                    row.name.to_owned(),
                    row.kind.clone(),
                    row.default.unwrap_or_default().to_owned(),
                    format!("{only}{}", row.documentation),
                ]);
            }
            table.write(out)
        })
    }
}

/// Every config that such a thing can have in Apache Kafka and in Headwater.
fn known(kind: ConfigResourceKind) -> Vec<&'static ConfigSpec> {
    let table = ConfigTable::get();
    match kind {
        ConfigResourceKind::Topic => table.topics().collect(),
        ConfigResourceKind::Broker => table.brokers().collect(),
        ConfigResourceKind::Group => table.groups().collect(),
        _ => Vec::new(),
    }
}

/// The command that lists the configs of this kind of resource.
pub(super) fn list_command(kind: ConfigResourceKind) -> &'static str {
    match kind {
        ConfigResourceKind::Broker => "headwater config list brokers",
        ConfigResourceKind::Group => "headwater config list groups",
        _ => "headwater config list",
    }
}

/// Advice when a broker refused a config: the name that was probably meant, where
/// one of `names` looks like a slip.
pub fn remedy<'a>(
    kind: ConfigResourceKind,
    names: impl IntoIterator<Item = &'a str>,
) -> Option<String> {
    let known = known(kind);
    // The name of another kind's config is no slip, and the broker's refusal has the right one.
    let table = ConfigTable::get();
    let is_known = |name: &str| {
        table.topics().chain(table.brokers()).chain(table.groups()).any(|spec| spec.name == name)
    };
    let mut unknown = names.into_iter().filter(|name| !is_known(name));
    let names = known.iter().map(|spec| spec.name);
    let meant = unknown.find_map(|name| headwater_types::nearest(name, names.clone()))?;
    Some(format!("did you mean {meant}? `{}` shows all names", list_command(kind)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slip_in_a_group_config_names_the_list_for_groups() {
        assert_eq!(
            remedy(ConfigResourceKind::Group, ["share.auto.offset.rest"]).unwrap(),
            "did you mean share.auto.offset.reset? `headwater config list groups` shows all names"
        );
    }

    #[test]
    fn a_slip_is_told_from_names_that_there_are() {
        let remedy = |names: &[&str]| remedy(ConfigResourceKind::Topic, names.iter().copied());
        let meant = remedy(&["cleanup.policy", "retentoin.ms"]).unwrap();
        assert!(meant.starts_with("did you mean retention.ms?"), "{meant}");
        assert_eq!(remedy(&["cleanup.policy"]), None);
        assert_eq!(remedy(&["something.else"]), None);
        assert_eq!(remedy(&["log.retention.ms"]), None);
    }
}
