//! The files of the Debian package.

use std::fs;
use std::process::Command;

fn script(name: &str) -> String {
    fs::read_to_string(quorate_tests::root().join("scripts").join(name)).expect("the file is there")
}

#[test]
fn the_service_has_what_backups_need() {
    let unit = script("debian/quorate.service");
    assert!(unit.lines().any(|line| line == "EnvironmentFile=-/etc/quorate/environment"));
    assert!(!unit.lines().any(|line| line.starts_with("PrivateTmp")), "backups there would vanish");
    let package = script("package");
    let depends = package.lines().find(|line| line.starts_with("Depends:")).expect("a line");
    assert!(depends.contains("ca-certificates"), "https needs the system's roots");
}

#[test]
fn only_a_purge_removes_the_link_that_enables_the_service() {
    let root = tempfile::tempdir().expect("a folder");
    let wants = root.path().join("etc/systemd/system/multi-user.target.wants");
    fs::create_dir_all(&wants).expect("made");
    let link = wants.join("quorate.service");
    std::os::unix::fs::symlink("removed-unit", &link).expect("linked");
    for (action, stays) in [("upgrade", true), ("remove", true), ("purge", false)] {
        let mut postrm = Command::new("sh");
        postrm.arg(quorate_tests::root().join("scripts/debian/postrm")).arg(action);
        let ran = postrm.env("DPKG_ROOT", root.path()).output().expect("sh can be run");
        assert!(ran.status.success(), "{ran:?}");
        assert_eq!(link.is_symlink(), stays, "{action}");
    }
}
