//! Restores a backup with its ids.
//!
//! The import looks for conflicts before it changes anything. A subject stays in IMPORT mode until all else is done, so
//! a repeated import knows which subjects an interrupted one has left unfinished.

use super::{Backup, Rules, Saved};
use crate::client::RegistryClient;
use crate::error::{RegistryError, found};
use crate::model::{Definition, Deleted, Deletion, Mode, Registered, context_of};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The outcome of an import.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Imported {
    /// The count of versions that the import registered.
    pub added: usize,
    /// The count of versions that the registry had already.
    pub present: usize,
    /// The configs and modes that differ from the backup's, and that the import left as they are.
    pub kept: Vec<String>,
}

type Key<'a> = (&'a str, i32);

fn key(saved: &Saved) -> Key<'_> {
    (&saved.registered.subject, saved.registered.version)
}

/// The state of the registry before the import.
#[derive(Default)]
struct Survey<'a> {
    /// Whether each version that the registry has is soft-deleted.
    present: BTreeMap<Key<'a>, bool>,
    /// The subjects that lack versions or are in IMPORT mode, each with its own mode.
    unfinished: BTreeMap<&'a str, Option<Mode>>,
    conflicts: Vec<String>,
}

impl RegistryClient {
    /// Adds the versions of a backup with their ids, and restores configs and modes. It never changes a version or a
    /// subject's config that exists. The config and mode of the whole registry are restored only if the registry has no
    /// other subjects. After an interruption the same call finishes the work.
    ///
    /// # Errors
    /// [`RegistryError::Conflicts`] if an id or a version has another schema. The registry is unchanged then.
    pub async fn import(&self, backup: &Backup) -> Result<Imported, RegistryError> {
        let ordered = in_order(backup)?;
        let (_, existing) = self.contexts_and_subjects().await?;
        let Survey { present, unfinished, conflicts } = self.survey(backup, &existing).await?;
        if !conflicts.is_empty() {
            return Err(RegistryError::Conflicts(conflicts));
        }
        let mut outcome = Imported { present: present.len(), ..Imported::default() };
        for subject in unfinished.keys() {
            self.set_mode(Some(subject), Mode::Import).await?;
        }
        for saved in ordered.iter().filter(|saved| !present.contains_key(&key(saved))) {
            let Registered { subject, version, id, .. } = &saved.registered;
            let given = self.register_exactly(&saved.registered).await?;
            if given != *id {
                let text = format!(
                    "the registry gave version {version} of {subject} the id {given}, not {id}"
                );
                return Err(RegistryError::Schema(text));
            }
            outcome.added += 1;
        }
        // A registry refuses to delete a version while another one refers to it.
        for saved in ordered.iter().rev().filter(|saved| saved.deleted) {
            let (subject, version) = key(saved);
            if unfinished.contains_key(subject) && present.get(&key(saved)) != Some(&true) {
                self.delete_version(subject, version, Deletion::Soft).await?;
            }
        }
        // Configs come after the deletions, because a registry drops a subject's config with its last live version.
        for (name, rules) in &backup.rules {
            let mode = rules.mode.filter(|_| !unfinished.contains_key(name.as_str()));
            self.restore(Some(name), &Rules { mode, ..rules.clone() }, false, &mut outcome).await?;
        }
        let subjects = backup.subjects();
        let is_own = existing.iter().all(|subject| subjects.contains(subject.as_str()));
        let replaces = is_own && (existing.is_empty() || !unfinished.is_empty());
        // READONLY_OVERRIDE would hide the subjects that are still in IMPORT mode, so it comes last.
        let mode = backup.registry.mode.filter(|mode| *mode != Mode::ReadOnlyOverride);
        self.restore(None, &Rules { mode, ..backup.registry.clone() }, replaces, &mut outcome)
            .await?;
        for (subject, before) in unfinished {
            let saved = backup.rules.get(subject).and_then(|rules| rules.mode);
            match before.filter(|mode| *mode != Mode::Import).or(saved) {
                Some(mode) => self.set_mode(Some(subject), mode).await?,
                None => drop(found(self.delete_mode(subject).await)?),
            }
        }
        if mode != backup.registry.mode {
            let last = Rules { config: None, mode: backup.registry.mode };
            self.restore(None, &last, replaces, &mut outcome).await?;
        }
        Ok(outcome)
    }

    async fn survey<'a>(
        &self,
        backup: &'a Backup,
        existing: &BTreeSet<String>,
    ) -> Result<Survey<'a>, RegistryError> {
        let mut by_subject: BTreeMap<&str, Vec<&Saved>> = BTreeMap::new();
        backup
            .versions
            .iter()
            .for_each(|saved| by_subject.entry(key(saved).0).or_default().push(saved));
        let (mut survey, general) = (Survey::default(), self.mode(None).await?);
        for (subject, versions) in by_subject {
            let held = if existing.contains(subject) {
                self.saved_versions(subject).await?
            } else {
                Vec::new()
            };
            let held: BTreeMap<_, _> =
                held.iter().map(|saved| (saved.registered.version, saved)).collect();
            let mut lacks_versions = false;
            for saved in versions {
                let Registered { id, version, definition, .. } = &saved.registered;
                if let Some(Saved { registered: other, deleted }) = held.get(version) {
                    survey.present.insert(key(saved), *deleted);
                    if other.id != *id
                        || !self.is_same(subject, definition, &other.definition).await?
                    {
                        survey.conflicts.push(format!(
                            "version {version} of {subject} exists with another schema or id"
                        ));
                    }
                    continue;
                }
                lacks_versions = true;
                if !existing.is_empty()
                    && let Some(other) = found(self.by_id_in(context_of(subject), *id).await)?
                    && self.holds_id(context_of(subject), *id).await?
                    && !self.is_same(subject, definition, &other).await?
                {
                    survey.conflicts.push(format!(
                        "the id {id} of version {version} of {subject} belongs to another schema"
                    ));
                }
            }
            let mode = self.mode(Some(subject)).await?;
            if lacks_versions
                && matches!(mode.or(general), Some(Mode::ReadOnly | Mode::ReadOnlyOverride))
            {
                survey
                    .conflicts
                    .push(format!("{subject} lacks versions, but its mode is READONLY"));
            }
            if lacks_versions || mode == Some(Mode::Import) {
                survey.unfinished.insert(subject, mode);
            }
        }
        Ok(survey)
    }

    /// A registry looks for an id in the other contexts if the default one lacks it. The subjects tell where it was found.
    async fn holds_id(&self, context: &str, id: i32) -> Result<bool, RegistryError> {
        if !context.is_empty() {
            return Ok(true);
        }
        match self.subjects_of("", id, Deleted::Included).await {
            Ok(subjects) => {
                Ok(subjects.is_empty() || subjects.iter().any(|name| context_of(name).is_empty()))
            }
            Err(RegistryError::Refused { status: 404, .. }) => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Registries lay a schema out in different ways, so unequal texts are parsed.
    async fn is_same(
        &self,
        subject: &str,
        ours: &Definition,
        held: &Definition,
    ) -> Result<bool, RegistryError> {
        let places = |one: &Definition| {
            BTreeSet::from_iter(
                one.references
                    .iter()
                    .map(|to| (to.name.clone(), to.subject_from(subject), to.version)),
            )
        };
        if ours.schema_type != held.schema_type || places(ours) != places(held) {
            return Ok(false);
        }
        if ours.schema == held.schema {
            return Ok(true);
        }
        match (self.parse(subject, ours).await, self.parse(subject, held).await) {
            (Ok(ours), Ok(held)) => Ok(ours.normalized() == held.normalized()),
            (Err(RegistryError::Schema(_)), _) | (_, Err(RegistryError::Schema(_))) => Ok(false),
            (Err(error), _) | (_, Err(error)) => Err(error),
        }
    }

    /// The config comes first, because a read-only mode forbids its change.
    async fn restore(
        &self,
        name: Option<&str>,
        wanted: &Rules,
        replaces: bool,
        outcome: &mut Imported,
    ) -> Result<(), RegistryError> {
        let (held, owner) = (self.rules(name).await?, name.unwrap_or("the registry"));
        if let Some(config) = wanted.config.as_ref().filter(|_| wanted.config != held.config) {
            let has_all = |held: &crate::Config| {
                held.compatibility == config.compatibility
                    && config
                        .others
                        .iter()
                        .all(|(name, value)| held.others.get(name) == Some(value))
            };
            match &held.config {
                Some(held) if has_all(held) => {}
                Some(_) if !replaces => outcome.kept.push(format!("the config of {owner}")),
                _ => self.set_config(name, config).await?,
            }
        }
        match wanted.mode.filter(|_| wanted.mode != held.mode) {
            Some(_) if held.mode.is_some() && !replaces => {
                outcome.kept.push(format!("the mode of {owner}"))
            }
            Some(mode) => self.set_mode(name, mode).await?,
            None => {}
        }
        Ok(())
    }
}

/// Each version comes after the versions that it refers to, and after the older ones of its subject.
fn in_order(backup: &Backup) -> Result<Vec<&Saved>, RegistryError> {
    let mut all: BTreeMap<&str, BTreeMap<i32, &Saved>> = BTreeMap::new();
    for saved in &backup.versions {
        let (subject, version) = key(saved);
        if all.entry(subject).or_default().insert(version, saved).is_some() || version < 1 {
            return Err(RegistryError::Schema(format!(
                "the export has version {version} of {subject} twice, or below 1"
            )));
        }
    }
    let (mut ordered, mut seen) = (Vec::new(), BTreeSet::new());
    let mut path = vec![(None, Vec::from_iter(backup.versions.iter().rev()))];
    while let Some((saved, needed)) = path.last_mut() {
        match needed.pop() {
            Some(next) if seen.insert(key(next)) => {
                let (subject, version) = key(next);
                let older =
                    all.get(subject).and_then(|versions| versions.range(..version).next_back());
                let references = next.registered.definition.references.iter();
                let referred = references
                    .filter_map(|to| all.get(to.subject_from(subject).as_str())?.get(&to.version));
                path.push((
                    Some(next),
                    referred.chain(older.map(|(_, saved)| saved)).copied().collect(),
                ));
            }
            Some(_) => {}
            None => {
                ordered.extend(*saved);
                path.pop();
            }
        }
    }
    Ok(ordered)
}
