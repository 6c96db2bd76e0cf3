//! Raises the limit of open files as far as the system lets us: a broker holds a connection a
//! client and a few files a busy partition, and the usual soft limit of 1024 is soon used up.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Below this the user is warned.
const ENOUGH: u64 = 16_384;

/// `OPEN_MAX` of macOS, whose soft limit starts at 256.
const FALLBACK: u64 = 10_240;

/// Sets the soft limit to the hard one.
pub fn raise_limit() {
    let limit = getrlimit(Resource::Nofile);
    if limit.current == limit.maximum {
        return tell(limit.current);
    }
    let raise =
        |current| setrlimit(Resource::Nofile, Rlimit { current, ..limit }).map(|()| current);
    // Some systems give "unlimited" as the hard limit and refuse it as the soft one.
    let raised = raise(limit.maximum).or_else(|error| match limit.current {
        Some(..FALLBACK) => raise(Some(FALLBACK)),
        _ => Err(error),
    });
    match raised {
        Ok(current) => tell(current),
        Err(error) => tracing::warn!(%error, "the limit of open files cannot be raised"),
    }
}

fn tell(limit: Option<u64>) {
    match limit {
        Some(limit) if limit < ENOUGH => tracing::warn!(
            limit,
            "few open files are allowed; raise the hard limit (ulimit -Hn, LimitNOFILE=) for \
             many connections"
        ),
        limit => tracing::debug!(limit, "open files"),
    }
}
