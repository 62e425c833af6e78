//! How much memory this process may use: that of the machine, or less in a container or a systemd
//! unit with a limit.

use std::fs::read_to_string;
use std::path::Path;

/// Bytes of memory; `None` where the system does not report them as Linux does.
pub fn available() -> Option<u64> {
    available_under(Path::new("/"))
}

fn available_under(root: &Path) -> Option<u64> {
    machine(root).into_iter().chain(cgroup_limits(root)).min()
}

fn machine(root: &Path) -> Option<u64> {
    let text = read_to_string(root.join("proc/meminfo")).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    line.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
}

/// The limits of the process's control group and of the groups above it. In a container the path
/// of the group may be missing, and the top of the mount is the group itself.
fn cgroup_limits(root: &Path) -> Vec<u64> {
    let groups = read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let mut limits = Vec::new();
    for line in groups.lines() {
        let [_, controllers, group] = line.splitn(3, ':').collect::<Vec<_>>()[..] else { continue };
        let (mount, files): (_, &[&str]) = match controllers {
            "" => ("sys/fs/cgroup", &["memory.max", "memory.high"]),
            version_1 if version_1.split(',').any(|name| name == "memory") => {
                ("sys/fs/cgroup/memory", &["memory.limit_in_bytes"])
            }
            _ => continue,
        };
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            let read = |file| read_to_string(root.join(mount).join(group).join(file)).ok();
            // Without a limit the file says "max".
            limits.extend(files.iter().filter_map(|file| read(file)?.trim().parse::<u64>().ok()));
        }
    }
    limits
}

#[cfg(test)]
mod tests {
    use super::*;

    fn available_with(groups: &str, limits: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        let system = [("proc/meminfo", "MemTotal:  1000 kB\n"), ("proc/self/cgroup", groups)];
        for (path, text) in system.iter().chain(limits) {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        available_under(root.path())
    }

    #[test]
    fn the_least_limit_of_the_control_groups_and_the_machine_applies() {
        let (inner, above) = ("sys/fs/cgroup/a/b/memory.max", "sys/fs/cgroup/a/memory.max");
        assert_eq!(available_with("0::/a/b\n", &[(inner, "max\n")]), Some(1_024_000));
        assert_eq!(available_with("0::/a/b\n", &[(inner, "900\n"), (above, "700\n")]), Some(700));
        assert_eq!(available_with("0::/\n", &[("sys/fs/cgroup/memory.max", "500\n")]), Some(500));
        let (old, groups) =
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "5:cpu:/\n4:memory:/a\n");
        assert_eq!(available_with(groups, &[(old, "300\n")]), Some(300));
        assert_eq!(available_with(groups, &[(old, "9223372036854771712\n")]), Some(1_024_000));
    }
}
