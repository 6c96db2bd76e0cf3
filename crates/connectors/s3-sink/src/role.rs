//! Temporary keys of a role, from `AssumeRole` of Amazon's token service.

use crate::http::{Endpoint, RESERVED, Request, element};
use crate::settings::{ROLE_EXTERNAL_ID, ROLE_SECONDS, ROLE_SESSION};
use headwater_connector::{Error, Settings, async_trait};
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;
use object_store::signer::Method;
use percent_encoding::utf8_percent_encode;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

pub(crate) struct Role {
    sts: Endpoint,
    arn: String,
    form: String,
    /// Keys are renewed after half of their life.
    renew_after: Duration,
    keys: Mutex<Option<(Arc<AwsCredential>, Instant)>>,
}

impl Role {
    pub fn new(sts: Endpoint, arn: &str, settings: &Settings) -> Self {
        let fields = [
            ("RoleArn", Some(arn)),
            ("RoleSessionName", settings.get(ROLE_SESSION)),
            ("ExternalId", settings.get(ROLE_EXTERNAL_ID)),
            ("DurationSeconds", settings.get(ROLE_SECONDS)),
        ];
        let field = |(name, value): (_, Option<_>)| {
            Some(format!("&{name}={}", utf8_percent_encode(value?, RESERVED)))
        };
        let fields: String = fields.into_iter().filter_map(field).collect();
        Self {
            sts,
            arn: arn.to_owned(),
            form: format!("Action=AssumeRole&Version=2011-06-15{fields}"),
            renew_after: Duration::from_secs(settings.number(ROLE_SECONDS).unsigned_abs() / 2),
            keys: Mutex::default(),
        }
    }

    async fn assume(&self) -> Result<AwsCredential, Error> {
        let request = Request {
            method: Method::POST,
            path: "",
            headers: &[("content-type", "application/x-www-form-urlencoded")],
            body: &self.form,
            needs: ("sts:AssumeRole", &self.arn),
        };
        let answer = self.sts.send(&request).await?;
        // The library panics on a key that cannot stand in a header.
        let text = |name| {
            let text =
                element(&answer, name).filter(|it| it.bytes().all(|it| it.is_ascii_graphic()));
            let missing = || Error::fatal(format!("the answer to sts:AssumeRole has no {name}"));
            text.map(str::to_owned).ok_or_else(missing)
        };
        let (key_id, secret_key) = (text("AccessKeyId")?, text("SecretAccessKey")?);
        Ok(AwsCredential { key_id, secret_key, token: Some(text("SessionToken")?) })
    }
}

#[async_trait]
impl CredentialProvider for Role {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let mut kept = self.keys.lock().await;
        if let Some((keys, _)) = kept.as_ref().filter(|it| it.1.elapsed() < self.renew_after) {
            return Ok(Arc::clone(keys));
        }
        let failed =
            |error: Error| object_store::Error::Generic { store: "S3", source: error.into() };
        let keys = Arc::new(self.assume().await.map_err(failed)?);
        *kept = Some((Arc::clone(&keys), Instant::now()));
        Ok(keys)
    }
}

impl std::fmt::Debug for Role {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.arn)
    }
}
