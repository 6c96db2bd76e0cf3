//! Measures this process's anonymous resident memory. The kernel can evict its other pages.

use parking_lot::Mutex;
use std::fs::File;
use std::io::{Read, Seek};
use std::time::{Duration, Instant};

/// A measurement serves for this time, because each request may ask when the pool is nearly full.
const FRESH: Duration = Duration::from_millis(2);

/// The file stays open, so that a process without free descriptors can still measure itself.
static STATUS: Mutex<Option<File>> = Mutex::new(None);
static LAST: Mutex<Option<(Instant, Option<usize>)>> = Mutex::new(None);

/// It is `None` on a system without Linux's `/proc`.
pub(super) fn bytes() -> Option<usize> {
    let last = &mut *LAST.lock();
    match *last {
        Some((at, bytes)) if at.elapsed() < FRESH => bytes,
        _ => last.insert((Instant::now(), measure())).1,
    }
}

fn measure() -> Option<usize> {
    let (status, mut text) = (&mut *STATUS.lock(), String::with_capacity(2 << 10));
    let file = match status {
        Some(file) => file,
        None => status.insert(File::open("/proc/self/status").ok()?),
    };
    file.rewind().and_then(|()| file.read_to_string(&mut text)).ok()?;
    let kib = text.lines().find_map(|line| line.strip_prefix("RssAnon:")?.strip_suffix("kB"))?;
    kib.trim().parse::<usize>().ok()?.checked_mul(1 << 10)
}
