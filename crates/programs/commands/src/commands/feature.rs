//! `headwater feature`: the cluster's feature levels (KIP-584).

use crate::commands::config::parse_pair;
use crate::connect::with_admin;
use crate::exit::{Failure, Failures};
use crate::options::{Format, Global};
use crate::output::{Table, print};
use clap::{Args, Subcommand};
use headwater_client::admin::{
    ConfigEntry, ConfigResource, ConfigSource, DescribeConfigs, UpdateFeatures, UpgradeType,
};
use headwater_client::{AdminClient, BrokerVersions};
use headwater_metadata::version::{BALANCER_MARK, FEATURE, RAISE_DELAY};
use serde::Serialize;
use std::collections::BTreeMap;

/// The commands for features.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the features, their levels, and the levels that a broker supports
    List,
    /// Change the levels of features: all of them, or none
    Set(Set),
}

/// Changes levels.
#[derive(Debug, Args)]
pub struct Set {
    /// The features and their new levels, e.g. share.version=1; level 0 turns a feature off
    #[arg(required = true, value_name = "FEATURE=LEVEL", value_parser = parse_level)]
    levels: Vec<(String, i16)>,

    /// Lower the levels; without this they can only rise
    #[arg(long)]
    downgrade: bool,

    /// Only check whether the cluster would accept the levels
    #[arg(long)]
    validate_only: bool,
}

/// A feature, as one broker reports it.
#[derive(Debug, Serialize)]
pub struct Feature {
    name: String,
    /// The level in force; null where none is finalised.
    level: Option<i16>,
    min_supported: Option<i16>,
    max_supported: Option<i16>,
}

#[derive(Serialize)]
struct Listed {
    features: Vec<Feature>,
}

#[derive(Serialize)]
struct Changed<'a> {
    validate_only: bool,
    features: Vec<Change<'a>>,
}

#[derive(Serialize)]
struct Change<'a> {
    name: &'a str,
    old_level: i16,
    level: i16,
}

impl Command {
    pub fn run(self, global: &Global) -> Result<(), Failures> {
        with_admin(global, |admin| async move {
            let features = features(&*admin.broker_versions().await?);
            match self {
                Self::List => {
                    let note = raise_note(&admin, &features).await;
                    print(global.output, &Listed { features }, |listed, out| {
                        table(&listed.features).write(out)?;
                        note.map_or(Ok(()), |note| writeln!(out, "\n{note}"))
                    })
                }
                Self::Set(command) => command.run(&admin, &features, global.output).await,
            }
        })
    }
}

impl Set {
    async fn run(
        self,
        admin: &AdminClient,
        known: &[Feature],
        format: Format,
    ) -> Result<(), Failures> {
        let (mut levels, mut features) = (BTreeMap::new(), Vec::new());
        for (name, level) in &self.levels {
            if levels.insert(name.clone(), *level).is_some() {
                return Err(Failure::usage(format!("feature {name} is named twice")).into());
            }
            features.push(self.change(name, *level, known)?);
        }
        let upgrade_type =
            if self.downgrade { UpgradeType::SafeDowngrade } else { UpgradeType::Upgrade };
        let validate_only = self.validate_only;
        admin.update_features(UpdateFeatures { levels, upgrade_type, validate_only }).await?;
        print(format, &Changed { validate_only, features }, |changed, out| {
            let mut table = Table::new(["FEATURE", ">OLD-LEVEL", ">LEVEL", "STATUS"]);
            for Change { name, old_level, level } in &changed.features {
                let status = match (old_level == level, validate_only) {
                    (true, _) => "unchanged",
                    (false, true) => "valid",
                    (false, false) => "changed",
                };
                let (old_level, level) = (old_level.to_string(), level.to_string());
                table.row([(*name).to_owned(), old_level, level, status.to_owned()]);
            }
            table.write(out)
        })
    }

    /// Checks the name, because a controller accepts level 0 for a feature that it does not know.
    fn change<'a>(
        &self,
        name: &'a str,
        level: i16,
        known: &[Feature],
    ) -> Result<Change<'a>, Failure> {
        let Some(feature) = known.iter().find(|feature| feature.name == name) else {
            let failure = Failure::failed(format!("the cluster has no feature {name}"));
            return Err(failure.with_remedy("`headwater feature list` shows the features"));
        };
        let old_level = feature.level.unwrap_or(0);
        let remedy = match self.downgrade {
            false if level < old_level => "--downgrade lowers a level",
            true if level > old_level => "leave out --downgrade to raise a level",
            _ => return Ok(Change { name, old_level, level }),
        };
        let text = format!("{name} is at level {old_level}: nothing was changed");
        Err(Failure::failed(text).with_remedy(remedy))
    }
}

/// Describes the pending raise of `headwater.version`, if the cluster is below the broker's newest level.
///
/// Only the active controller knows when it will raise the level, because it also counts its own file and the nodes
/// that are down. So the note predicts nothing. It reports only a hold, which any one broker can prove.
async fn raise_note(admin: &AdminClient, features: &[Feature]) -> Option<String> {
    let own = features.iter().find(|feature| feature.name == FEATURE)?;
    let (level, newest) = (own.level?, own.max_supported?);
    // A broker of 0.1.4 knows no raise, and its newest level would say that the balancer has been on.
    if level >= newest || newest < BALANCER_MARK {
        return None;
    }
    let state = match find_hold(admin).await {
        Some(place) => format!("{RAISE_DELAY} holds {FEATURE} at {level}. It is -1 {place}."),
        None => format!(
            "{FEATURE} rises to {newest} by itself, unless {RAISE_DELAY} holds it. The active controller logs the time \
             that is left."
        ),
    };
    Some(format!(
        "{state}\nOnce all nodes are upgraded, `headwater feature set {FEATURE}={newest}` raises it at once, which \
         rules out a downgrade."
    ))
}

/// The place of a hold, if a broker has one and lets the caller read it.
async fn find_hold(admin: &AdminClient) -> Option<String> {
    let brokers = admin.describe_cluster(Default::default()).await.ok()?.brokers;
    let names = || Some(vec![RAISE_DELAY.to_owned()]);
    let resources = brokers.iter().map(|it| (ConfigResource::broker(it.id), names())).collect();
    let described =
        admin.describe_configs(DescribeConfigs { resources, ..Default::default() }).await;
    for (broker, entries) in described {
        let is_hold = |entry: &ConfigEntry| entry.value.as_deref().map(str::trim) == Some("-1");
        if let Some(hold) = entries.into_iter().flatten().find(is_hold) {
            return Some(match hold.source {
                ConfigSource::DynamicDefaultBroker => "in the cluster's config".to_owned(),
                ConfigSource::DynamicBroker => format!("in the config of broker {}", broker.name),
                _ => format!("in the file of broker {}", broker.name),
            });
        }
    }
    None
}

fn parse_level(text: &str) -> Result<(String, i16), &'static str> {
    let level = |(name, level): (String, String)| Some((name, level.trim().parse().ok()?));
    let parsed = parse_pair(text).ok().and_then(level).filter(|(_, level)| *level >= 0);
    parsed.ok_or(match text.starts_with("metadata.version=") {
        true => "the level is a number, not a release such as 4.3-IV0; `headwater feature list` shows the supported levels",
        false => "must be FEATURE=LEVEL with a number from 0 on, e.g. share.version=1",
    })
}

/// The supported and the finalised features, by name.
pub fn features(versions: &BrokerVersions) -> Vec<Feature> {
    let named = |name: &str| Feature {
        name: name.to_owned(),
        level: None,
        min_supported: None,
        max_supported: None,
    };
    let mut features: BTreeMap<&str, Feature> = BTreeMap::new();
    for feature in versions.supported_features() {
        let entry = features.entry(&feature.name).or_insert_with(|| named(&feature.name));
        (entry.min_supported, entry.max_supported) = (Some(feature.min), Some(feature.max));
    }
    for feature in versions.finalized_features().0 {
        let entry = features.entry(&feature.name).or_insert_with(|| named(&feature.name));
        entry.level = Some(feature.max);
    }
    features.into_values().collect()
}

/// The features for people.
pub fn table(features: &[Feature]) -> Table {
    let number = |level: Option<i16>| level.map(|level| level.to_string()).unwrap_or_default();
    let mut table = Table::new(["FEATURE", ">LEVEL", ">MIN", ">MAX"]);
    for feature in features {
        table.row([
            feature.name.clone(),
            number(feature.level),
            number(feature.min_supported),
            number(feature.max_supported),
        ]);
    }
    table
}
