//! Checks that a connector's author may read a schema that is named only by its id.
//!
//! Any producer can put any id into a record, and the converter may ask the registry with the worker's login.

use super::ConvertError;
use crate::task::{Guard, Requirement};
use headwater_connector::Error;
use headwater_formats::framing::SchemaId;
use headwater_http::internal::topic_of_subject;
use headwater_registry_client::{Deleted, RegistryClient, RegistryError, Version};

/// Succeeds if a subject that the author may read has the schema. The subjects of `topic` are searched first.
pub(super) async fn need_schema(
    guard: &Guard,
    client: &RegistryClient,
    id: SchemaId,
    topic: &str,
) -> Result<(), Error> {
    let Some(permissions) = guard.permissions().await? else { return Ok(()) };
    let all = client.subjects("", Deleted::Included).await.map_err(Error::transient)?;
    let (mut readable, hidden): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|it| Requirement::ReadSubject(it.clone()).is_met(&permissions));
    if hidden.is_empty() {
        return Ok(());
    }
    readable.sort_by_key(|it| topic_of_subject(it) != topic);
    match find(client, id, readable).await.map_err(Error::transient)? {
        Some(subject) => guard.need(vec![Requirement::ReadSubject(subject)]).await,
        None => Err(guard.deny(format!(
            "{} lacks the permission DESCRIBE on each subject that has the schema {id}. Add that ACL for the \
             topic of one of them",
            permissions.principal()
        ))),
    }
}

/// It compares the texts, because another context may have the same id for another schema.
async fn find(
    client: &RegistryClient,
    id: SchemaId,
    subjects: Vec<String>,
) -> Result<Option<String>, RegistryError> {
    let wanted = match id {
        SchemaId::Id(number) => client.by_id(number).await?,
        guid => client.by_guid(&guid.to_string()).await?,
    };
    for subject in subjects {
        for number in client.versions(&subject, Deleted::Included).await?.into_iter().rev() {
            let found =
                client.version(&subject, Version::Number(number), Deleted::Included).await?;
            if found.definition.schema == wanted.schema {
                return Ok(Some(subject));
            }
        }
    }
    Ok(None)
}

/// A missing permission never blames the record, so no record is skipped. The guard fails the task.
impl From<Error> for ConvertError {
    fn from(error: Error) -> Self {
        Self { message: error.to_string(), is_transient: true }
    }
}
