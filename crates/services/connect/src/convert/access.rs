//! Checks that a connector's author may read a schema that is named only by its id.
//!
//! Any producer can put any id into a record, and the converter may ask the registry with the worker's login.

use super::ConvertError;
use crate::task::{Guard, Requirement};
use headwater_connector::Error;
use headwater_formats::framing::SchemaId;
use headwater_http::topic_of_subject;
use headwater_registry_client::{Deleted, RegistryClient, RegistryError};

/// Succeeds if a subject that the author may read has the schema. The subjects of `topic` are searched first.
///
/// `subject` chooses the context of the id.
pub(super) async fn need_schema(
    guard: &Guard,
    client: &RegistryClient,
    subject: &str,
    id: SchemaId,
    topic: &str,
) -> Result<(), Error> {
    guard.catch_up().await;
    let Some(permissions) = guard.permissions().await? else { return Ok(()) };
    let all = client.subjects("", Deleted::Included).await.map_err(Error::transient)?;
    let (mut readable, hidden): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|it| Requirement::ReadSubject(it.clone()).is_met(&permissions));
    if hidden.is_empty() {
        return Ok(());
    }
    readable.sort_by_key(|it| topic_of_subject(it) != topic);
    match find(client, subject, id, readable).await.map_err(Error::transient)? {
        Some(subject) => guard.need_now(&[Requirement::ReadSubject(subject)]).await,
        None => Err(guard.deny(format!(
            "{} lacks the permission DESCRIBE on each subject that has the schema {id}. Add that ACL for the \
             topic of one of them",
            permissions.principal()
        ))),
    }
}

/// The first of `subjects` that has the schema.
async fn find(
    client: &RegistryClient,
    subject: &str,
    id: SchemaId,
    subjects: Vec<String>,
) -> Result<Option<String>, RegistryError> {
    let SchemaId::Id(id) = id else {
        return client.subject_with_guid(&id.to_string(), subjects).await;
    };
    let holders = client.subjects_of(subject, id, Deleted::Included).await?;
    Ok(subjects.into_iter().find(|subject| holders.binary_search(subject).is_ok()))
}

/// A missing permission never blames the record, so no record is skipped. The guard fails the task.
impl From<Error> for ConvertError {
    fn from(error: Error) -> Self {
        Self { message: error.to_string(), is_transient: true }
    }
}
