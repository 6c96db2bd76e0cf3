//! The schema registry for the formats, whose calls block.
//!
//! Only an answer of the registry makes a record bad. Any other failure stops the query before it commits.

use headwater_client::{ConfigError, OwnRuntime};
use headwater_registry_client::internal::RuleCheck;
use headwater_registry_client::{Definition, Deleted, RegistryClient, RegistryError, Version};
use headwater_settings::full_name;
use headwater_sql_formats::{Error, ParsedSchema, Registry, SchemaId, WriteCheck};
use parking_lot::Mutex;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

/// The client, with a thread that does its calls.
pub(crate) type Link = Option<Arc<(RegistryClient, OwnRuntime)>>;

pub(crate) fn link(client: Option<RegistryClient>) -> Result<Link, ConfigError> {
    client.map(|client| Ok(Arc::new((client, OwnRuntime::start("sql-registry")?)))).transpose()
}

pub(crate) struct Remote {
    link: Link,
    patience: Duration,
    /// The end of the last wait in vain. The next calls do not wait that long again.
    stalled: Mutex<Option<Instant>>,
}

impl Remote {
    pub fn shared(link: &Link, patience: Duration) -> Arc<dyn Registry> {
        Arc::new(Self { link: link.clone(), patience, stalled: Mutex::default() })
    }

    /// A call goes on after its caller has given up, and so fills the client's cache for the next attempt.
    fn call<T: Send + 'static, F: Future<Output = Result<T, RegistryError>> + Send + 'static>(
        &self,
        call: impl FnOnce(RegistryClient) -> F,
    ) -> Result<T, Error> {
        let Some((client, runtime)) = self.link.as_deref() else {
            let setting = full_name("sql", "ksql.schema.registry.url");
            return Err(Error::Registry(format!(
                "the format needs a schema registry: set {setting}"
            )));
        };
        let ((sender, answer), call) = (mpsc::channel(), call(client.clone()));
        {
            let _inside = runtime.enter();
            tokio::spawn(async move { drop(sender.send(call.await)) });
        }
        let is_stalled = self.stalled.lock().is_some_and(|at| at.elapsed() < self.patience * 4);
        let patience = if is_stalled { self.patience / 10 } else { self.patience };
        let answer = answer.recv_timeout(patience).map_err(|_| {
            *self.stalled.lock() = Some(Instant::now());
            Error::Registry(format!("the registry at {} does not answer", client.urls().join(",")))
        })?;
        answer.map_err(|error| match error {
            RegistryError::Refused { status: 409 | 422, .. } | RegistryError::Rule(_) => {
                Error::Statement(error.to_string())
            }
            _ => Error::Registry(error.to_string()),
        })
    }
}

fn definition(schema: &ParsedSchema) -> Definition {
    Definition::new(schema.schema_type(), schema.canonical())
}

impl Registry for Remote {
    fn schema(&self, id: SchemaId) -> Result<Option<ParsedSchema>, Error> {
        self.schema_in("", id)
    }

    fn schema_in(&self, subject: &str, id: SchemaId) -> Result<Option<ParsedSchema>, Error> {
        let subject = subject.to_owned();
        let found = self.call(|client| async move {
            Ok(match client.schema_in(&subject, id).await {
                Err(error) if error.is_bad_record() => Ok(None),
                Err(RegistryError::Rule(reason)) => Err(Error::Statement(reason)),
                found => Ok(Some(found?)),
            })
        });
        found.map_err(|error| Error::Registry(error.to_string()))?
    }

    fn check_writable(&self, subject: &str, id: i32) -> Result<(), Error> {
        let subject = subject.to_owned();
        self.call(|client| async move { client.writable_id(&subject, id).await.map(drop) })
    }

    fn write_check(&self, subject: &str, id: i32) -> Option<WriteCheck> {
        let rules = RuleCheck::new(&self.link.as_deref()?.0, subject, id);
        Some(Box::new(move || rules.check().map_err(|error| Error::Statement(error.to_string()))))
    }

    fn latest(&self, subject: &str) -> Result<Option<(i32, ParsedSchema)>, Error> {
        let subject = subject.to_owned();
        self.call(|client| async move {
            let found = match client.version(&subject, Version::Latest, Deleted::Hidden).await {
                Err(error) if error.is_not_found() => return Ok(None),
                found => found?,
            };
            Ok(Some((found.id, client.parse(&found.subject, &found.definition).await?)))
        })
    }

    fn register(&self, subject: &str, schema: &ParsedSchema) -> Result<i32, Error> {
        let (subject, schema) = (subject.to_owned(), definition(schema));
        self.call(|client| async move {
            // A stream that only reads also registers, if its subject has no version. No rule forbids that.
            client.check_latest(&subject).await?;
            client.register(&subject, &schema).await
        })
    }

    fn conflicts(&self, subject: &str, schema: &ParsedSchema) -> Result<Vec<String>, Error> {
        let (subject, schema) = (subject.to_owned(), definition(schema));
        self.call(|client| async move {
            client.check_registrable(&subject, &schema).await?;
            match client.check(&subject, &schema, None).await {
                Err(error) if error.is_not_found() => Ok(Vec::new()),
                Err(error) => Err(error),
                Ok(verdict) if verdict.is_compatible => Ok(Vec::new()),
                Ok(verdict) if verdict.messages.is_empty() => {
                    Ok(vec!["the registry names no reason".to_owned()])
                }
                Ok(verdict) => Ok(verdict.messages),
            }
        })
    }
}
