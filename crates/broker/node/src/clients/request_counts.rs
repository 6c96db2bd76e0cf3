//! Request counters: the requests of each version, and the error codes in their responses.

use crate::api;
use headwater_protocol::ApiKey;
use headwater_types::ErrorCode;
use std::sync::atomic::{AtomicU64, Ordering};

/// Request and error counts since the broker started, with one entry for each API in `api::TABLE`.
pub(crate) struct RequestCounts(Vec<ApiCounts>);

struct ApiCounts {
    /// The number of requests, indexed by API version.
    versions: Vec<AtomicU64>,
    /// How often each error code was returned, indexed as in [`ErrorCode::ALL`].
    errors: Vec<AtomicU64>,
}

impl Default for RequestCounts {
    fn default() -> Self {
        let zeros = |count| (0..count).map(|_| AtomicU64::new(0)).collect();
        let of = |api: &api::Api| ApiCounts {
            versions: zeros(usize::try_from(api.advertised.1).unwrap_or(0) + 1),
            errors: zeros(ErrorCode::ALL.len()),
        };
        Self(api::TABLE.iter().map(of).collect())
    }
}

impl RequestCounts {
    /// Counts a request. A version above the highest known one is counted under that one. This happens with
    /// ApiVersions, which is answered at any version.
    pub fn count_request(&self, row: usize, version: i16) {
        let Some(api) = self.0.get(row) else { return };
        let last = api.versions.len().saturating_sub(1);
        let index = usize::try_from(version).unwrap_or(0).min(last);
        if let Some(count) = api.versions.get(index) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Counts the error codes of a response, given as pairs of code and count.
    pub fn count_errors(&self, key: ApiKey, codes: impl Iterator<Item = (i16, u32)>) {
        let row = api::TABLE.binary_search_by_key(&key.code(), |api| api.key.code());
        let Some(api) = row.ok().and_then(|row| self.0.get(row)) else { return };
        for (code, times) in codes {
            let index = ErrorCode::ALL.binary_search_by_key(&code, |known| known.code());
            if let Some(count) = index.ok().and_then(|index| api.errors.get(index)) {
                count.fetch_add(u64::from(times), Ordering::Relaxed);
            }
        }
    }

    /// Yields `(API name, version, request count)` for each version that has received requests.
    pub fn by_version(&self) -> impl Iterator<Item = (&'static str, usize, u64)> {
        api::TABLE.iter().zip(&self.0).flat_map(|(api, counts)| {
            let versions = counts.versions.iter().enumerate();
            let versions = versions.map(|(at, count)| (at, count.load(Ordering::Relaxed)));
            let came = versions.filter(|(_, count)| *count > 0);
            came.map(move |(at, count)| (api.key.name(), at, count))
        })
    }

    /// Yields `(API name, error name, count)` for each error code that has appeared in responses.
    pub fn by_error(&self) -> impl Iterator<Item = (&'static str, &'static str, u64)> {
        api::TABLE.iter().zip(&self.0).flat_map(|(api, counts)| {
            let errors = ErrorCode::ALL.iter().zip(&counts.errors);
            let errors = errors.map(|(code, count)| (code, count.load(Ordering::Relaxed)));
            let nonzero = errors.filter(|(_, count)| *count > 0);
            nonzero.map(move |(code, count)| (api.key.name(), code.name(), count))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_and_errors_are_reported_by_name() {
        let counts = RequestCounts::default();
        let (row, _) = api::find(ApiKey::ApiVersions.code(), 4).unwrap();
        counts.count_request(row, 3);
        counts.count_request(row, 99);
        counts.count_errors(ApiKey::ApiVersions, [(0, 2), (35, 1), (9_999, 1)].into_iter());
        let last = usize::try_from(api::TABLE[row].advertised.1).unwrap();
        let versions: Vec<_> = counts.by_version().collect();
        assert_eq!(versions, [("ApiVersions", 3, 1), ("ApiVersions", last, 1)]);
        let errors: Vec<_> = counts.by_error().collect();
        let unsupported = ("ApiVersions", "UNSUPPORTED_VERSION", 1);
        assert_eq!(errors, [("ApiVersions", "NONE", 2), unsupported]);
    }
}
