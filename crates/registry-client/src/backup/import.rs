//! Restores a backup with its ids.
//!
//! The import looks for conflicts before it changes anything. A subject stays in IMPORT mode until all else is done, so
//! a repeated import knows which subjects an interrupted one has left unfinished. The same holds after a
//! refusal, so the user can correct the file and repeat the import.

use super::highest_ids::PLACEHOLDER;
use super::{Backup, GLOBAL, Progress, Saved, owner};
use crate::client::RegistryClient;
use crate::error::{RegistryError, found, understood};
use crate::model::{Config, Definition, Deleted, Deletion, Mode, Registered, context_of, name_of};
use serde::{Deserialize, Serialize};
use serde_json::Value;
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
    /// The GUIDs and the members of configs that the registry has accepted and does not have.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lost: Vec<String>,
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
    /// New schemas then get ids above the highest one of the exported registry, even if that schema was deleted.
    /// `progress` gets the count of finished versions, and the count of all.
    ///
    /// # Errors
    /// [`RegistryError::Conflicts`] if an id or a version has another schema. The registry is unchanged then.
    /// [`RegistryError::Schema`] names each version, config or mode that the registry rejects, and the fix.
    pub async fn import(
        &self,
        backup: &Backup,
        progress: Progress<'_>,
    ) -> Result<Imported, RegistryError> {
        let ordered = in_order(backup)?;
        let (_, mut existing) = self.contexts_and_subjects().await?;
        let survey = self.survey(backup, &existing).await?;
        if !survey.conflicts.is_empty() {
            return Err(RegistryError::Conflicts(survey.conflicts));
        }
        let mut outcome = Imported { present: survey.present.len(), ..Imported::default() };
        for subject in survey.unfinished.keys() {
            self.change_mode(Some(subject), Mode::Import).await?;
        }
        self.add_versions(&ordered, &survey, &mut outcome, progress).await?;
        for (context, id) in &backup.highest_ids {
            let reserved = self.reserve_id(backup, &existing, context, *id).await;
            let what = format!("the highest id {id} of the context '{context}'");
            let fix = "Remove it from \"highest_ids\" in the file, and make sure that new schemas get higher ids";
            fail_on(rejection(reserved, &what, fix)?.err())?;
        }
        existing.retain(|subject| name_of(subject) != PLACEHOLDER);
        let Survey { present, unfinished, .. } = survey;
        // A registry refuses to delete a version while another one refers to it.
        for saved in ordered.iter().rev() {
            let (subject, version) = key(saved);
            if saved.deleted
                && unfinished.contains_key(subject)
                && present.get(&key(saved)) != Some(&true)
            {
                let deleted = self.delete_version(subject, version, Deletion::Soft).await;
                let what = format!("the soft deletion of version {version} of {subject}");
                let fix = "Set its \"deleted\" to false in the file";
                fail_on(rejection(deleted, &what, fix)?.err())?;
            }
        }
        let subjects = backup.subjects();
        let is_own = existing.iter().all(|subject| subjects.contains(subject.as_str()));
        let replaces = is_own && (existing.is_empty() || !unfinished.is_empty());
        let mut scopes = Vec::new();
        for (name, rules) in &backup.rules {
            scopes.push((Some(name.as_str()), rules, replaces && name == GLOBAL));
        }
        scopes.push((None, &backup.registry, replaces));
        // A registry drops a subject's config with its last live version, and a read-only mode forbids a change. So the
        // configs come between the deletions and the modes.
        let mut rejected = Vec::new();
        for &(name, rules, replaces) in &scopes {
            let Some(config) = &rules.config else { continue };
            let restored = self.restore_config(name, config, replaces, &mut outcome).await;
            let fix = "Correct or remove that member of the config in the file";
            rejected
                .extend(rejection(restored, &format!("the config of {}", owner(name)), fix)?.err());
        }
        fail_on(rejected)?;
        // READONLY_OVERRIDE would hide the subjects that are still in IMPORT mode, so it comes last.
        let (mut last, mut first) = (Vec::new(), Vec::new());
        for (name, rules, replaces) in scopes {
            match rules.mode {
                _ if name.is_some_and(|name| unfinished.contains_key(name)) => {}
                Some(mode @ Mode::ReadOnlyOverride) => last.push((name, mode, replaces)),
                Some(mode) => first.push((name, mode, replaces)),
                None => {}
            }
        }
        for (name, mode, replaces) in first {
            self.restore_mode(name, mode, replaces, &mut outcome).await?;
        }
        for (subject, before) in unfinished {
            let saved = backup.rules.get(subject).and_then(|rules| rules.mode);
            self.finish(subject, before, saved).await?;
        }
        for (name, mode, replaces) in last {
            self.restore_mode(name, mode, replaces, &mut outcome).await?;
        }
        Ok(outcome)
    }

    /// It goes on after a rejected version, so that one attempt names all of them.
    async fn add_versions(
        &self,
        ordered: &[&Saved],
        survey: &Survey<'_>,
        outcome: &mut Imported,
        progress: Progress<'_>,
    ) -> Result<(), RegistryError> {
        #[derive(Deserialize)]
        struct Given {
            id: i32,
            guid: Option<String>,
        }
        let (mut rejected, mut empty) = (Vec::new(), survey.unfinished.clone());
        for (done, saved) in ordered.iter().enumerate() {
            progress(done, ordered.len());
            let Registered { subject, version, id, guid, .. } = &saved.registered;
            if survey.present.contains_key(&key(saved)) {
                empty.remove(subject.as_str());
                continue;
            }
            let what = format!("version {version} of {subject}");
            let fix = format!(
                "Correct that version in the file, or remove it there and make sure that no new schema gets the id {id}"
            );
            let given = match rejection(
                self.post_exactly::<Given>(&saved.registered).await,
                &what,
                &fix,
            )? {
                Ok(given) => given,
                Err(reason) => {
                    rejected.push(reason);
                    continue;
                }
            };
            if given.id != *id {
                return Err(RegistryError::Schema(format!(
                    "the registry gave {what} the id {}, not {id}. Import into an empty registry that has the mode IMPORT",
                    given.id
                )));
            }
            if let Some(guid) = guid
                && given.guid.as_ref() != Some(guid)
                && understood(self.by_guid(guid).await)?.is_none()
            {
                outcome.lost.push(format!("the GUID {guid} of {what}"));
            }
            empty.remove(subject.as_str());
            outcome.added += 1;
        }
        if !rejected.is_empty() {
            // The next import will not know a subject whose versions are all removed from the file.
            for (subject, before) in empty {
                self.finish(subject, before, None).await?;
            }
        }
        fail_on(rejected)
    }

    /// Ends the IMPORT mode of a subject. Its mode from before the import comes first.
    async fn finish(
        &self,
        subject: &str,
        before: Option<Mode>,
        saved: Option<Mode>,
    ) -> Result<(), RegistryError> {
        match before.filter(|mode| *mode != Mode::Import).or(saved) {
            Some(mode) => self.change_mode(Some(subject), mode).await,
            None => {
                found(self.delete_mode(subject).await).map(drop).map_err(|it| it.about(subject))
            }
        }
    }

    async fn change_mode(&self, name: Option<&str>, mode: Mode) -> Result<(), RegistryError> {
        let fix = match mode {
            Mode::Import => "Start the registry with mode.mutability=true",
            _ => "Remove that mode from the file",
        };
        let what = format!("the mode of {}", owner(name));
        fail_on(rejection(self.set_mode(name, mode).await, &what, fix)?.err())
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
            let mode = self.mode(Some(subject)).await.map_err(|error| error.about(subject))?;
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
        if ours.schema_type != held.schema_type
            || places(ours) != places(held)
            || contract(ours) != contract(held)
        {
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

    async fn restore_config(
        &self,
        name: Option<&str>,
        wanted: &Config,
        replaces: bool,
        outcome: &mut Imported,
    ) -> Result<(), RegistryError> {
        let has_all = |held: &Config| {
            held.compatibility == wanted.compatibility
                && wanted.others.iter().all(|(name, value)| held.others.get(name) == Some(value))
        };
        match self.config(name).await? {
            Some(held) if has_all(&held) => {}
            held if !replaces && (held.is_some() || name == Some(GLOBAL)) => {
                outcome.kept.push(format!("the config of {}", owner(name)))
            }
            _ => {
                self.set_config(name, wanted).await?;
                // A registry ignores the members that it does not know.
                if !wanted.others.is_empty() {
                    let held = self.config(name).await?.unwrap_or_default();
                    let lost = wanted.others.keys().filter(|it| !held.others.contains_key(*it));
                    outcome
                        .lost
                        .extend(lost.map(|it| format!("{it} in the config of {}", owner(name))));
                }
            }
        }
        Ok(())
    }

    async fn restore_mode(
        &self,
        name: Option<&str>,
        wanted: Mode,
        replaces: bool,
        outcome: &mut Imported,
    ) -> Result<(), RegistryError> {
        match self.mode(name).await? {
            Some(held) if held == wanted => {}
            held if !replaces && (held.is_some() || name == Some(GLOBAL)) => {
                outcome.kept.push(format!("the mode of {}", owner(name)))
            }
            _ => self.change_mode(name, wanted).await?,
        }
        Ok(())
    }
}

/// The inner error is a refusal that a repeat would get again, with its fix.
fn rejection<T>(
    outcome: Result<T, RegistryError>,
    what: &str,
    fix: &str,
) -> Result<Result<T, String>, RegistryError> {
    match outcome {
        Err(error @ RegistryError::Refused { status: 400 | 409 | 413 | 422, .. }) => {
            Ok(Err(format!("the registry rejects {what}: {error}. {fix}")))
        }
        Err(error) => Err(error.about(what)),
        Ok(done) => Ok(Ok(done)),
    }
}

fn fail_on(rejected: impl IntoIterator<Item = String>) -> Result<(), RegistryError> {
    let lines = Vec::from_iter(rejected);
    if lines.is_empty() { Ok(()) } else { Err(RegistryError::Schema(lines.join("\n"))) }
}

/// The names of a schema's rules, tagged paths and properties. Registries spell the rest in different ways.
fn contract(schema: &Definition) -> BTreeSet<&str> {
    let lists = schema.rule_set.iter().filter_map(Value::as_object).flat_map(|set| set.values());
    let rules = lists.filter_map(Value::as_array).flatten();
    let maps = schema.metadata.iter().flat_map(|it| [it.get("tags"), it.get("properties")]);
    let keys = maps.flatten().filter_map(Value::as_object).flat_map(|map| map.keys());
    let keys = keys.map(String::as_str).filter(|key| *key != "confluent:version");
    rules.filter_map(|rule| rule.get("name")?.as_str()).chain(keys).collect()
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
