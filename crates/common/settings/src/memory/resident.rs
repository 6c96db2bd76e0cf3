//! Measures this process's anonymous resident memory, and the machine's free memory. The kernel can evict other pages.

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
    field_bytes(&text, "RssAnon:")
}

/// The memory that the machine can still give to its processes without swapping. It is `None` without Linux's `/proc`.
pub fn free_machine_bytes() -> Option<usize> {
    field_bytes(&std::fs::read_to_string("/proc/meminfo").ok()?, "MemAvailable:")
}

fn field_bytes(text: &str, name: &str) -> Option<usize> {
    let kib = text.lines().find_map(|line| line.strip_prefix(name)?.strip_suffix("kB"))?;
    kib.trim().parse::<usize>().ok()?.checked_mul(1 << 10)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    #[test]
    fn the_process_and_the_machine_are_measured() {
        assert!(super::bytes().is_some() && super::free_machine_bytes().is_some());
    }
}
