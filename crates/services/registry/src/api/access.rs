//! The permissions that depend on the store. The server has checked those that a route names.
//!
//! A caller may read all versions of a subject that it may DESCRIBE, and all versions that those refer to. A reference
//! or an alias thus passes access on, so only a caller who has that access may create one.

use super::Call;
use crate::error::{Code, Lack, Refusal};
use crate::store::Subject;
use headwater_http::{Operation, Resource};
use std::collections::BTreeSet;

/// Decides by the caller's ACLs.
pub(crate) type Allows = Box<dyn Fn(Operation, Resource<'_>) -> bool + Send + Sync>;

type VersionKey<'a> = (&'a Subject, i32);

impl<'a> Call<'a> {
    pub(super) fn allows(self, operation: Operation, resource: Resource<'_>) -> bool {
        (self.request.allows)(operation, resource)
    }

    pub(super) fn describes(self, subject: &Subject) -> bool {
        self.allows(Operation::Describe, Resource::Subject(subject.as_str()))
    }

    /// A scope without a name is a context, which has the ACLs of the cluster.
    pub(super) fn need(self, operation: Operation, scope: &Subject) -> Result<(), Refusal> {
        let lack = Lack { operation, scope: scope.clone(), is_hidden: false };
        if self.allows(operation, lack.resource()) { Ok(()) } else { Err(lack.into()) }
    }

    pub(super) fn need_to_alter_the_registry(self, reason: &str) -> Result<(), Refusal> {
        self.need(Operation::AlterConfigs, &Subject::default()).map_err(|it| it.explained(reason))
    }

    /// The subject that a change is for. Through an alias, the caller needs the permission on the target too.
    pub(super) fn subject_to(self, operation: Operation, name: &str) -> Result<Subject, Refusal> {
        let subject = self.subject(name);
        self.need(operation, &subject).map(|()| subject)
    }

    pub(super) fn scope_to_alter(self, name: &str) -> Result<Subject, Refusal> {
        let scope = self.request.subject(name);
        self.need(Operation::AlterConfigs, &scope).map(|()| scope)
    }

    /// The settings of a context are no secret, because each of its subjects shows them.
    pub(super) fn scope_to_read(self, name: &str) -> Result<Subject, Refusal> {
        let scope = self.request.subject(name);
        if !scope.name().is_empty() && self.need(Operation::DescribeConfigs, &scope).is_err() {
            self.need(Operation::Describe, &scope)?;
        }
        Ok(scope)
    }

    /// Whether the caller may read each version of `subject`, present or not.
    pub(super) fn reads_all_of(self, subject: &Subject) -> bool {
        self.describes(subject) || self.store.aliases(subject).any(|alias| self.describes(alias))
    }

    /// Whether the caller may read one of these versions. It visits only the versions that refer to them.
    pub(super) fn reads_any(self, versions: impl IntoIterator<Item = VersionKey<'a>>) -> bool {
        let (mut seen, mut open) = (BTreeSet::new(), Vec::new());
        let mut visit = |version: VersionKey<'a>, open: &mut Vec<VersionKey<'a>>| {
            let is_readable = self.reads_all_of(version.0);
            if !is_readable && seen.insert(version) {
                open.push(version);
            }
            is_readable
        };
        if versions.into_iter().any(|version| visit(version, &mut open)) {
            return true;
        }
        while let Some((subject, number)) = open.pop() {
            let mut referrers = self.store.referrers(subject).filter(|(.., to)| *to == number);
            if referrers.any(|(from, version, _)| visit((from, version.number), &mut open)) {
                return true;
            }
        }
        false
    }

    /// Passes a search for a version of `subject` on, if the caller may read the result. Otherwise the denial is the
    /// same for each result, so it does not tell which versions exist.
    pub(super) fn if_readable<T>(
        self,
        subject: &Subject,
        found: Result<T, Refusal>,
        key: impl Fn(&T) -> VersionKey<'_>,
    ) -> Result<T, Refusal> {
        let is_readable = match &found {
            Ok(found) => self.reads_any([key(found)]),
            Err(_) => self.reads_all_of(subject),
        };
        if is_readable { found } else { Err(unreadable(subject)) }
    }
}

pub(super) fn unreadable(subject: &Subject) -> Refusal {
    Lack { operation: Operation::Describe, scope: subject.clone(), is_hidden: false }.into()
}

/// The denial of a schema by id or GUID. Only the audit log names `holder`. A 404 would make readers skip records.
pub(super) fn unreadable_schema(name: &str, holder: Option<&Subject>) -> Refusal {
    let scope = holder.cloned().unwrap_or_default();
    let text = format_args!("Schema {name} needs DESCRIBE on the topic of a subject that holds it");
    let lack = Lack { operation: Operation::Describe, scope, is_hidden: true };
    Refusal { lack: Some(lack), ..Code::Forbidden.because(text) }
}
