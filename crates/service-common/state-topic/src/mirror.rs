//! A mirror keeps its topics read-only until the cut-over. A service must neither write nor lead meanwhile.

use crate::limits::MIRROR_LOOK_EVERY;
use crate::{Error, State, StateTopic};
use headwater_client::admin::MirrorOrigin;
use headwater_client::{AdminClient, AdminError, Disposition};
use tokio::time::sleep;

/// A topic that a mirror keeps read-only.
#[derive(Debug)]
pub struct ReadOnly {
    topic: String,
    mirror: String,
}

impl ReadOnly {
    /// Finds one among the topics. A refusal means that there is none.
    ///
    /// # Errors
    /// No broker answers.
    pub async fn find(admin: &AdminClient, topics: &[String]) -> Result<Option<Self>, AdminError> {
        match Self::ask(admin, topics).await {
            Err(error) if error.disposition() == Disposition::Fatal => {
                tracing::debug!(%error, "the cluster names no mirrors");
                Ok(None)
            }
            outcome => outcome,
        }
    }

    /// Logs the reason, and waits until a broker says that all the topics are writable.
    pub async fn wait(self, admin: &AdminClient, topics: &[String]) {
        let Self { topic, mirror } = self;
        tracing::warn!(
            topic,
            mirror,
            "the service's topic is a read-only copy; waiting for `headwater mirror stop`"
        );
        loop {
            sleep(MIRROR_LOOK_EVERY).await;
            match Self::ask(admin, topics).await {
                Ok(None) => return tracing::info!(mirror, "the service's topics are writable now"),
                Ok(Some(_)) => {}
                Err(error) => tracing::warn!(%error, "cannot ask whether the mirror has stopped"),
            }
        }
    }

    async fn ask(admin: &AdminClient, topics: &[String]) -> Result<Option<Self>, AdminError> {
        let found = admin.mirror_origins(topics).await?.into_iter().find(|(_, it)| it.is_read_only);
        Ok(found.map(|(topic, origin)| Self { topic, mirror: origin.mirror }))
    }
}

/// A mirror replaces a service's unused topic, and a reverse mirror takes its topic over. The service then starts again.
impl<S: State> StateTopic<S> {
    /// The mirror that has copied the topic of this name. It is also `None` if no broker answers.
    pub async fn mirror_origin(&self) -> Option<MirrorOrigin> {
        let (admin, topic) = (AdminClient::on(self.admin().client.clone()), self.admin().name());
        admin.mirror_origins(&[topic.to_owned()]).await.ok()?.remove(topic)
    }

    /// Waits until a mirror keeps the topic of this name read-only.
    pub async fn mirrored(&self) -> Error {
        loop {
            sleep(MIRROR_LOOK_EVERY).await;
            if let Some(error) = self.check_not_mirrored().await {
                return error;
            }
        }
    }

    /// Waits for [`Self::failed`] or [`Self::mirrored`].
    pub async fn failed_or_mirrored(&self) -> Error {
        tokio::select! {
            error = self.mirrored() => error,
            error = self.failed() => match error {
                Error::Deleted { .. } => self.check_not_mirrored().await.unwrap_or(error),
                _ => error,
            },
        }
    }

    async fn check_not_mirrored(&self) -> Option<Error> {
        let origin = self.mirror_origin().await.filter(|origin| origin.is_read_only)?;
        Some(Error::Mirrored { topic: self.admin().name().to_owned(), mirror: origin.mirror })
    }
}
