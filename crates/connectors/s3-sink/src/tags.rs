//! Confluent's tags of a file. Its last offset is known only at its end, so the tags follow the upload.

use crate::http::{Endpoint, RESERVED, Request};
use crate::ledger::Span;
use crate::settings::{EXTRA_TAGS, TAGGING_ERRORS};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use headwater_connector::{Error, Finding, Settings};
use object_store::signer::Method;
use percent_encoding::utf8_percent_encode;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// Amazon allows ten tags, and each file has three of its own.
const EXTRA_TAGS_MAX: usize = 7;

pub(crate) struct Tagger {
    bucket: Endpoint,
    extra: Vec<(String, String)>,
    ignores_errors: bool,
}

impl Tagger {
    pub fn new(bucket: Endpoint, settings: &Settings) -> Result<Self, Finding> {
        let pair = |text: &str| text.split_once(':').map(|(key, value)| (key.into(), value.into()));
        let extra: Option<Vec<_>> = settings.list(EXTRA_TAGS).into_iter().map(pair).collect();
        let extra = extra.filter(|it| it.len() <= EXTRA_TAGS_MAX).ok_or_else(|| {
            Finding::new(
                EXTRA_TAGS.name,
                format!("give at most {EXTRA_TAGS_MAX} tags as key:value"),
            )
        })?;
        Ok(Self { bucket, extra, ignores_errors: settings.text(TAGGING_ERRORS) == "ignore" })
    }

    pub async fn tag(&self, key: &str, Span { first, last, records }: Span) -> Result<(), Error> {
        let own = [("startOffset", first), ("endOffset", last), ("recordCount", records)];
        let own = own.map(|(name, number)| (name.to_owned(), number.to_string()));
        let escaped =
            |text: &str| text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        let tag = |(name, value): (String, String)| {
            format!("<Tag><Key>{}</Key><Value>{}</Value></Tag>", escaped(&name), escaped(&value))
        };
        let tags = BTreeMap::from_iter(own.into_iter().chain(self.extra.iter().cloned()));
        let tags: String = tags.into_iter().map(tag).collect();
        let body = format!("<Tagging><TagSet>{tags}</TagSet></Tagging>");
        let path = utf8_percent_encode(key, RESERVED).to_string().replace("%2F", "/");
        let request = Request {
            method: Method::PUT,
            path: &format!("{path}?tagging="),
            // Amazon demands a checksum here.
            headers: &[
                ("x-amz-sdk-checksum-algorithm", "SHA256"),
                ("x-amz-checksum-sha256", &BASE64_STANDARD.encode(Sha256::digest(&body))),
            ],
            body: &body,
            needs: ("s3:PutObjectTagging", key),
        };
        match self.bucket.send(&request).await {
            Err(error) if self.ignores_errors => {
                tracing::warn!(%error, "a file stays without tags")
            }
            outcome => drop(outcome?),
        }
        Ok(())
    }
}
