//! Linux system calls, and their fallbacks on other systems.

use std::fs::File;
use std::io;

#[cfg(target_os = "linux")]
pub fn sync(file: &File) -> io::Result<()> {
    Ok(rustix::fs::fdatasync(file)?)
}

#[cfg(target_os = "linux")]
pub fn sync_file_system(dir: &File) -> io::Result<()> {
    Ok(rustix::fs::syncfs(dir)?)
}

#[cfg(not(target_os = "linux"))]
pub fn sync_file_system(_folder: &File) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Runs a read or write with `O_DIRECT`. Returns the bytes transferred, or 0 if that fails.
pub fn with_direct_io(file: &File, run: impl FnOnce(&File) -> rustix::io::Result<usize>) -> usize {
    if set_direct_io(file, true).is_err() {
        return 0;
    }
    let bytes = run(file).unwrap_or(0);
    // Clear the flag, because other I/O on this file is not block-aligned.
    let _ = set_direct_io(file, false);
    bytes
}

#[cfg(not(target_os = "linux"))]
pub fn sync(file: &File) -> io::Result<()> {
    file.sync_data()
}

#[cfg(target_os = "linux")]
pub fn reserve(file: &File, length: u64) -> io::Result<()> {
    use rustix::fs::{FallocateFlags, fallocate};
    match fallocate(file, FallocateFlags::KEEP_SIZE, 0, length) {
        // Preallocation is optional, so ignore a file system that lacks `fallocate`.
        Ok(()) | Err(rustix::io::Errno::OPNOTSUPP) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

#[cfg(not(target_os = "linux"))]
pub fn reserve(_file: &File, _length: u64) -> io::Result<()> {
    Ok(())
}

/// Sets or clears `O_DIRECT`. Our files have no other status flag to keep.
#[cfg(target_os = "linux")]
pub fn set_direct_io(file: &File, is_direct: bool) -> rustix::io::Result<()> {
    use rustix::fs::{OFlags, fcntl_setfl};
    fcntl_setfl(file, if is_direct { OFlags::DIRECT } else { OFlags::empty() })
}

#[cfg(not(target_os = "linux"))]
pub fn set_direct_io(_: &File, _: bool) -> rustix::io::Result<()> {
    Err(rustix::io::Errno::NOSYS)
}

/// Writes as with `O_DSYNC`, and returns the number of bytes that are written and synced.
#[cfg(target_os = "linux")]
pub fn write_and_sync(file: &File, bytes: &[u8], position: u64) -> rustix::io::Result<usize> {
    let flags = rustix::io::ReadWriteFlags::DSYNC;
    rustix::io::pwritev2(file, &[io::IoSlice::new(bytes)], position, flags)
}

#[cfg(not(target_os = "linux"))]
pub fn write_and_sync(_: &File, _: &[u8], _: u64) -> rustix::io::Result<usize> {
    Err(rustix::io::Errno::NOSYS)
}
