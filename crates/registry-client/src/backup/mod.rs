//! All that a registry holds, as one JSON document. This file exports it, and `import` restores it.

mod highest_ids;
mod import;

pub use import::Imported;

use crate::client::RegistryClient;
use crate::error::{RegistryError, found, understood};
use crate::model::{Config, Deleted, Mode, Registered, Version};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

/// The version of the document's layout.
const FORMAT: u32 = 1;

/// The config and the mode of this context hold for all others. A registry does not list it.
const GLOBAL: &str = ":.__GLOBAL:";

const UNLISTED_SETTINGS: &str = "a registry cannot list the configs and modes of subjects without versions, so an \
    export lacks them. If you have any, set them again after the import";
const UNLISTED_ALIASES: &str = "the registry lists no aliases. Older Confluent registries cannot \
    list them, and an export then lacks them. If you have any, set them again after the import";

/// Gets the count of finished steps, and the count of all.
type Progress<'a> = &'a mut (dyn FnMut(usize, usize) + Send);

/// The subjects, versions, ids, configs and modes of all contexts of a registry.
///
/// serde writes it as JSON, and `parse` reads that text.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Backup {
    headwater_schema_export: u32,
    registry: Rules,
    /// By subject, or by `:.NAME:` for a context.
    rules: BTreeMap<String, Rules>,
    versions: Vec<Saved>,
    /// By the name of the context, such as `.` or `.eu`. Older files lack it, and older programs ignore it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    highest_ids: BTreeMap<String, i32>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Rules {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    config: Option<Config>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    mode: Option<Mode>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Saved {
    #[serde(flatten)]
    registered: Registered,
    deleted: bool,
}

impl Backup {
    /// The count of subjects, soft-deleted ones included.
    pub fn subject_count(&self) -> usize {
        self.subjects().len()
    }

    /// The count of versions, soft-deleted ones included.
    pub fn version_count(&self) -> usize {
        self.versions.len()
    }

    fn subjects(&self) -> BTreeSet<&str> {
        self.versions.iter().map(|saved| saved.registered.subject.as_str()).collect()
    }
}

impl FromStr for Backup {
    type Err = RegistryError;

    fn from_str(text: &str) -> Result<Self, RegistryError> {
        #[derive(Deserialize)]
        struct Head {
            headwater_schema_export: u32,
        }
        let invalid =
            |error| RegistryError::Schema(format!("it is not a whole export of schemas: {error}"));
        match serde_json::from_str(text).map_err(invalid)? {
            Head { headwater_schema_export: FORMAT } => serde_json::from_str(text).map_err(invalid),
            Head { headwater_schema_export: other } => Err(RegistryError::Schema(format!(
                "the export has format {other}, and this program reads format {FORMAT}"
            ))),
        }
    }
}

impl RegistryClient {
    /// Reads all that the registry holds. Changes during the export may be missing from it.
    ///
    /// The API cannot list a subject that has a config and no version, unless it is an alias. The export lacks those.
    /// It also lacks the aliases of an older registry, which cannot list them.
    ///
    /// `progress` gets the count of finished subjects, and the count of all. Each returned note names something that
    /// the export may lack.
    pub async fn export(
        &self,
        progress: Progress<'_>,
    ) -> Result<(Backup, Vec<String>), RegistryError> {
        let (others, subjects, mut notes) = self.scopes().await?;
        let (mut rules, mut versions) = (BTreeMap::new(), Vec::new());
        for name in &others {
            rules.insert(name.clone(), self.rules(Some(name)).await?);
        }
        for (done, subject) in subjects.iter().enumerate() {
            rules.insert(subject.clone(), self.rules(Some(subject)).await?);
            versions.extend(self.saved_versions(subject).await?);
            progress(done + 1, subjects.len());
        }
        let registry = self.rules(None).await?;
        if registry.mode == Some(Mode::ReadOnlyOverride) {
            // The registry then gives this mode for every subject, and hides their own.
            let hidden = rules.iter_mut().filter(|(name, _)| *name != GLOBAL);
            hidden.for_each(|(_, rules)| rules.mode = None);
        }
        rules.retain(|_, rules| *rules != Rules::default());
        let highest_ids = self.highest_ids(&others, &versions, &mut notes).await?;
        Ok((
            Backup { headwater_schema_export: FORMAT, registry, rules, versions, highest_ids },
            notes,
        ))
    }

    /// All that may have a config or a mode: first the contexts and the aliases, and then the subjects with versions.
    /// The third list has notes on the scopes that may be missing.
    pub async fn scopes(
        &self,
    ) -> Result<(Vec<String>, BTreeSet<String>, Vec<String>), RegistryError> {
        let (mut others, subjects) = self.contexts_and_subjects().await?;
        if understood(self.rules(Some(GLOBAL)).await)?.is_some() {
            others.push(GLOBAL.to_owned());
        }
        let aliases = self.aliases().await?;
        let mut notes = vec![UNLISTED_SETTINGS.to_owned()];
        // An older registry ignores the parameter, so its answer is that of a registry without aliases.
        notes.extend(aliases.is_empty().then(|| UNLISTED_ALIASES.to_owned()));
        others.extend(aliases.into_iter().filter(|alias| !subjects.contains(alias)));
        Ok((others, subjects, notes))
    }

    /// The prefixes of all contexts but the default one, and the subjects of all contexts.
    async fn contexts_and_subjects(
        &self,
    ) -> Result<(Vec<String>, BTreeSet<String>), RegistryError> {
        let contexts = self.contexts().await?.into_iter().filter(|name| name != ".");
        let contexts: Vec<_> = contexts.map(|name| format!(":{name}:")).collect();
        let mut subjects = BTreeSet::new();
        for prefix in contexts.iter().map(String::as_str).chain([""]) {
            subjects.extend(self.subjects(prefix, Deleted::Included).await?);
        }
        Ok((contexts, subjects))
    }

    async fn rules(&self, name: Option<&str>) -> Result<Rules, RegistryError> {
        let about = |error: RegistryError| error.about(owner(name));
        let config = self.config(name).await.map_err(about)?;
        Ok(Rules { config, mode: self.mode(name).await.map_err(about)? })
    }

    async fn saved_versions(&self, subject: &str) -> Result<Vec<Saved>, RegistryError> {
        // In this order a version that is registered meanwhile cannot count as deleted.
        let about = |error: RegistryError| error.about(subject);
        let all = found(self.versions(subject, Deleted::Included).await).map_err(about)?;
        let live = found(self.versions(subject, Deleted::Hidden).await).map_err(about)?;
        let (all, live) = (all.unwrap_or_default(), live.unwrap_or_default());
        let mut saved = Vec::new();
        for number in all {
            let registered =
                self.version(subject, Version::Number(number), Deleted::Included).await;
            let mut registered = registered
                .map_err(|error| error.about(format!("version {number} of {subject}")))?;
            subject.clone_into(&mut registered.subject);
            saved.push(Saved { registered, deleted: live.binary_search(&number).is_err() });
        }
        Ok(saved)
    }
}

fn owner(name: Option<&str>) -> &str {
    name.unwrap_or("the registry")
}
