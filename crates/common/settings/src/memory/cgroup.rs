//! Reads the memory limit of this process's cgroup, of version 1 or 2.

use std::path::{Path, PathBuf};

/// Version 1 shows a value close to `i64::MAX` if there is no limit.
const UNLIMITED_FROM: i64 = 1 << 60;

/// The lowest limit of the process's cgroup and of its visible ancestors, in bytes.
pub(super) fn cgroup_limit() -> Option<i64> {
    limit_in(&|path| std::fs::read_to_string(path).ok())
}

fn limit_in(read: &dyn Fn(&Path) -> Option<String>) -> Option<i64> {
    let cgroups = read(Path::new("/proc/self/cgroup"))?;
    let mounts = read(Path::new("/proc/self/mountinfo"))?;
    let files = mounts.lines().filter_map(|mount| limit_files(mount, &cgroups)).flatten();
    // Version 2 shows `max` if there is no limit.
    let limits = files.filter_map(|file| read(&file)?.trim().parse().ok());
    limits.filter(|limit| (1..UNLIMITED_FROM).contains(limit)).min()
}

/// The files below one line of `mountinfo` that may limit the process.
fn limit_files(mount: &str, cgroups: &str) -> Option<Vec<PathBuf>> {
    let has_memory = |list: &str| list.split(',').any(|name| name == "memory");
    let (place, file_system) = mount.split_once(" - ")?;
    let (is_version_2, file) = match file_system.split(' ').collect::<Vec<_>>().as_slice() {
        ["cgroup2", ..] => (true, "memory.max"),
        ["cgroup", _, options] if has_memory(options) => (false, "memory.limit_in_bytes"),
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
    Some(visible.ancestors().map(|cgroup| mount_point.join(cgroup).join(file)).collect())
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
            found.map(|(_, text)| format!("{text}\n"))
        })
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
    fn a_system_without_cgroups_has_no_limit() {
        assert_eq!(limit_in(&|_| None), None);
        assert_eq!(limit("", "nonsense", &[]), None);
    }
}
