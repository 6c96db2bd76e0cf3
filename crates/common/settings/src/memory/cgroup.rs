//! Reads the memory limit of this process's cgroup, of version 1 or 2.

use std::io::{self, ErrorKind::NotFound, ErrorKind::PermissionDenied};
use std::path::{Path, PathBuf};

/// Version 1 shows a value close to `i64::MAX` if there is no limit.
const UNLIMITED_FROM: i64 = 1 << 60;
/// Only `memory.stat` shows the limit of an ancestor that the container cannot see, such as a task of ECS or Fargate.
const FILES_OF_VERSION_1: [&str; 2] = ["memory.limit_in_bytes", "memory.stat"];
/// The kernel throttles a process above `memory.high`, which systemd's `MemoryHigh` sets.
const FILES_OF_VERSION_2: [&str; 2] = ["memory.max", "memory.high"];

/// The lowest limit of the process's cgroup and of its visible ancestors, in bytes.
pub(super) fn read_limit() -> io::Result<Option<i64>> {
    limit_in(&|path| std::fs::read_to_string(path))
}

fn limit_in(read: &dyn Fn(&Path) -> io::Result<String>) -> io::Result<Option<i64>> {
    let cgroups = read(Path::new("/proc/self/cgroup"))?;
    let mounts = read(Path::new("/proc/self/mountinfo"))?;
    let mut limits = Vec::new();
    for file in mounts.lines().filter_map(|mount| limit_files(mount, &cgroups)).flatten() {
        match read(&file) {
            Ok(text) => limits.extend(parse_limit(&text)),
            Err(error) if matches!(error.kind(), NotFound | PermissionDenied) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(limits.into_iter().filter(|limit| (1..UNLIMITED_FROM).contains(limit)).min())
}

/// Reads a file that holds one number, or `memory.stat`. Version 2 shows `max` if there is no limit.
fn parse_limit(text: &str) -> Option<i64> {
    let inherited = text.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
    inherited.unwrap_or(text).trim().parse().ok()
}

/// The files below one line of `mountinfo` that may limit the process.
fn limit_files(mount: &str, cgroups: &str) -> Option<Vec<PathBuf>> {
    let has_memory = |list: &str| list.split(',').any(|name| name == "memory");
    let (place, file_system) = mount.split_once(" - ")?;
    let (is_version_2, files) = match file_system.split(' ').collect::<Vec<_>>().as_slice() {
        ["cgroup2", ..] => (true, FILES_OF_VERSION_2),
        ["cgroup", _, options] if has_memory(options) => (false, FILES_OF_VERSION_1),
        _ => return None,
    };
    let own = cgroups.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let matches = if is_version_2 { controllers.is_empty() } else { has_memory(controllers) };
        matches.then_some(Path::new(path))
    })?;
    let mut fields = place.split(' ').skip(3);
    let (root, mount_point) = (fields.next()?, Path::new(fields.next()?));
    // A container may see only a part of the hierarchy, which starts at `root`.
    let visible = own.strip_prefix(root).ok()?;
    let directories = visible.ancestors().map(|cgroup| mount_point.join(cgroup));
    Some(directories.flat_map(|directory| files.map(|file| directory.join(file))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSION_2: &str = "30 25 0:26 / /cg rw shared:4 - cgroup2 cgroup2 rw,nsdelegate";
    const HYBRID: &str = "37 36 0:33 / /cg/cpu rw - cgroup cgroup rw,cpu\n\
        40 36 0:36 / /cg/memory rw - cgroup cgroup rw,memory\n\
        46 36 0:42 / /cg/unified rw - cgroup2 cgroup2 rw";

    fn limit(cgroups: &str, mounts: &str, files: &[(&str, &str)]) -> Option<i64> {
        let process = [("/proc/self/cgroup", cgroups), ("/proc/self/mountinfo", mounts)];
        limit_in(&|path| {
            let found = process.iter().chain(files).find(|(name, _)| Path::new(name) == path);
            found.map(|(_, text)| format!("{text}\n")).ok_or(NotFound.into())
        })
        .unwrap()
    }

    #[test]
    fn version_2_has_the_lowest_limit_of_all_ancestors() {
        assert_eq!(limit("0::/", VERSION_2, &[("/cg/memory.max", "256")]), Some(256));
        assert_eq!(limit("0::/", VERSION_2, &[("/cg/memory.max", "max")]), None);
        let nested = [
            ("/cg/a/memory.max", "900"),
            ("/cg/a/b/memory.max", "300"),
            ("/cg/a/b/c/memory.max", "max"),
            ("/cg/other/memory.max", "1"),
        ];
        assert_eq!(limit("0::/a/b/c", VERSION_2, &nested), Some(300));
    }

    #[test]
    fn version_1_is_read_on_a_host_and_in_a_container() {
        let cgroups = "4:memory:/docker/1\n1:cpu:/\n0::/";
        let unlimited = ("/cg/memory/memory.limit_in_bytes", "9223372036854771712");
        assert_eq!(limit(cgroups, HYBRID, &[unlimited]), None);
        let own = ("/cg/memory/docker/1/memory.limit_in_bytes", "256");
        assert_eq!(limit(cgroups, HYBRID, &[unlimited, own]), Some(256));
        let inside = "40 36 0:36 /docker/1 /cg/memory ro - cgroup cgroup rw,memory";
        assert_eq!(limit(cgroups, inside, &[(unlimited.0, "128")]), Some(128));
    }

    #[test]
    fn the_throttling_limit_of_version_2_counts() {
        let with = |max, high| {
            limit("0::/", VERSION_2, &[("/cg/memory.max", max), ("/cg/memory.high", high)])
        };
        assert_eq!(with("max", "256"), Some(256));
        assert_eq!(with("128", "256"), Some(128));
        assert_eq!(with("max", "max"), None);
    }

    #[test]
    fn version_1_has_the_limit_of_an_invisible_ancestor() {
        let mount = "40 36 0:36 /ecs/task/1 /cg ro - cgroup cgroup rw,memory";
        let with = |inherited: &str| {
            let stat = format!("cache 7\nhierarchical_memory_limit {inherited}\nrss 9");
            let own = ("/cg/memory.limit_in_bytes", "9223372036854771712");
            limit("4:memory:/ecs/task/1", mount, &[own, ("/cg/memory.stat", &stat)])
        };
        assert_eq!(with("256"), Some(256));
        assert_eq!(with("9223372036854771712"), None);
    }

    #[test]
    fn a_failed_read_does_not_mean_that_there_is_no_limit() {
        let outcome = limit_in(&|path| match path.to_str() {
            Some("/proc/self/cgroup") => Ok("0::/".to_owned()),
            Some("/proc/self/mountinfo") => Ok(VERSION_2.to_owned()),
            _ => Err(io::Error::other("too many open files")),
        });
        assert!(outcome.is_err());
    }

    #[test]
    fn a_system_without_cgroups_has_no_limit() {
        assert!(limit_in(&|_| Err(NotFound.into())).is_err());
        assert_eq!(limit("", "nonsense", &[]), None);
    }
}
