//! Soft and hard deletes. A soft-deleted version keeps its id, so its records stay readable.

use super::request::context_named;
use super::{Call, Decision, Outcome, Wanted, subject_not_found, write};
use crate::error::{Code, Refusal};
use crate::store::{Deleted, Key, Record, Subject};

impl Call<'_> {
    pub(super) fn delete_version(self, subject: &Subject, version: &str) -> Outcome {
        let version = self.find(subject, Wanted::parse(version)?, Deleted::Included)?;
        let (number, permanent) = (version.number, self.request.flag("permanent"));
        let name = format!("Version {number} of '{subject}'");
        check_order(
            &name,
            version.deleted,
            permanent,
            [Code::VersionSoftDeleted, Code::VersionNotSoftDeleted],
        )?;
        self.writable(subject)?;
        if permanent {
            return write(self.erase(&[(subject.clone(), number)])?, number);
        }
        self.check_unreferenced(subject, &[number])?;
        let (id, schema) = (version.registered.id, version.registered.schema.clone());
        let mut records = vec![Record::Schema {
            subject: subject.clone(),
            version: number,
            id,
            schema,
            deleted: true,
        }];
        if self.store.live(subject).count() == 1 {
            records.extend(self.forget_settings(subject));
        }
        write(records, number)
    }

    pub(super) fn delete_subject(self, subject: &Subject) -> Outcome {
        let versions = self.store.versions(subject);
        let last = versions.last().ok_or_else(|| subject_not_found(subject))?;
        let live: Vec<_> = self.store.live(subject).map(|version| version.number).collect();
        let (name, permanent) = (format!("Subject '{subject}'"), self.request.flag("permanent"));
        check_order(
            &name,
            live.is_empty(),
            permanent,
            [Code::SubjectSoftDeleted, Code::SubjectNotSoftDeleted],
        )?;
        self.writable(subject)?;
        if permanent {
            let numbers: Vec<_> = versions.iter().map(|version| version.number).collect();
            let all: Vec<_> = numbers.iter().map(|number| (subject.clone(), *number)).collect();
            return write(self.erase(&all)?, numbers);
        }
        self.check_unreferenced(subject, &live)?;
        // Compaction keeps only the last of these records, so it also covers versions that an earlier one deleted.
        let mut records = vec![Record::DeleteSubject(subject.clone(), last.number)];
        records.extend(self.forget_settings(subject));
        write(records, live)
    }

    pub(super) fn delete_context(self, name: &str) -> Outcome {
        let scope = Subject::new(&context_named(name), "");
        let context = scope.context();
        if self.store.subjects_in(&scope).next().is_some() {
            return Err(Code::ContextNotEmpty
                .because(format_args!("Context '{context}' still has subjects.")));
        }
        self.writable(&scope)?;
        let known = self.store.contexts().skip(1).find(|known| *known == context);
        let records = known.map(|it| Record::Tombstone(Key::Context(it.to_owned())));
        Ok(Decision { records: records.into_iter().collect(), body: Vec::new(), charge: None })
    }

    /// The records that remove `versions` for good. They are of one context, and in order.
    pub(super) fn erase(self, versions: &[(Subject, i32)]) -> Result<Vec<Record>, Refusal> {
        let Some((first, _)) = versions.first() else { return Ok(Vec::new()) };
        for same in versions.chunk_by(|one, other| one.0 == other.0) {
            let Some((subject, _)) = same.first() else { continue };
            let mut kept = self.store.referrers(subject).filter(|(from, version, to)| {
                same.binary_search_by_key(to, |(_, number)| *number).is_ok()
                    && versions.binary_search(&((*from).clone(), version.number)).is_err()
            });
            if let Some((from, version, to)) = kept.next() {
                return Err(self.referenced(subject, to, from, version.number));
            }
        }
        let context = first.context();
        let highest = Record::HighestId(context.to_owned(), self.store.highest_id(context));
        let tombstones =
            versions.iter().map(|(it, number)| Record::Tombstone(Key::Schema(it.clone(), *number)));
        Ok(std::iter::once(highest).chain(tombstones).collect())
    }

    fn check_unreferenced(self, subject: &Subject, numbers: &[i32]) -> Result<(), Refusal> {
        let is_deleted = |number: &i32| numbers.binary_search(number).is_ok();
        let mut kept = self.store.referrers(subject).filter(|(from, version, _)| {
            !(version.deleted || (*from == subject && is_deleted(&version.number)))
        });
        match kept.find(|(.., to)| is_deleted(to)) {
            Some((from, version, to)) => Err(self.referenced(subject, to, from, version.number)),
            None => Ok(()),
        }
    }

    /// A subject's config and mode go with its last version.
    fn forget_settings(self, subject: &Subject) -> impl Iterator<Item = Record> {
        let config = self.store.own_config(subject).map(|_| Key::Config(subject.clone()));
        let mode = self.store.own_mode(subject).map(|_| Key::Mode(subject.clone()));
        config.into_iter().chain(mode).map(Record::Tombstone)
    }

    fn referenced(self, subject: &Subject, number: i32, from: &Subject, its: i32) -> Refusal {
        let referrer = match self.describes(from) {
            true => format!("Version {its} of '{from}'"),
            false => "A subject that you may not DESCRIBE".to_owned(),
        };
        Code::Referenced.because(format_args!(
            "{referrer} refers to version {number} of '{subject}'. Delete that one first."
        ))
    }
}

/// A soft delete comes first, and only once.
fn check_order(
    name: &str,
    is_deleted: bool,
    permanent: bool,
    [again, too_soon]: [Code; 2],
) -> Result<(), Refusal> {
    match (is_deleted, permanent) {
        (true, false) => Err(again.because(format_args!(
            "{name} is soft-deleted already. Add permanent=true to remove it for good."
        ))),
        (false, true) => Err(too_soon.because(format_args!(
            "{name} must be soft-deleted first. Send the request without permanent=true."
        ))),
        _ => Ok(()),
    }
}
