//! The copies of data that `drill` and `admin export` make are closed to other users.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use quorate_tests::bank::{connect, sqlstate};
use quorate_tests::cluster::{self, Cluster, Demo, Options, wait_for_exit};
use quorate_tests::permit;
use quorate_tests::process::{signal, wait_until};
use quorate_tests::wire::Url;
use tokio::net::{TcpListener, TcpStream};

use crate::groups::{PATIENCE, text};

/// A command with its own `TMPDIR`, killed when dropped.
struct Running(Child, tempfile::TempDir);

impl Running {
    fn start(args: &[&str]) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let mut command = Command::new(cluster::binary());
        command.args(args).env("TMPDIR", folder.path()).stdout(Stdio::null());
        Self(command.spawn().expect("it starts"), folder)
    }

    /// The permissions of its temporary files and folders.
    fn modes(&self) -> Vec<u32> {
        let entries = fs::read_dir(self.1.path()).expect("it is read").flatten();
        entries
            .filter_map(|entry| Some(entry.metadata().ok()?.permissions().mode() & 0o777))
            .collect()
    }

    fn exit_code(&mut self) -> Option<i32> {
        wait_for_exit(&mut self.0, PATIENCE).expect("it ends").code()
    }

    /// The ports at which this process listens.
    fn ports(&self) -> Vec<u16> {
        let process = Path::new("/proc").join(self.0.id().to_string());
        let files = fs::read_dir(process.join("fd")).expect("it runs").flatten();
        let files = Vec::from_iter(files.filter_map(|file| fs::read_link(file.path()).ok()));
        let port = |line: &str| {
            let fields = Vec::from_iter(line.split_whitespace());
            let is_listener =
                fields[3] == "0A" && files.contains(&format!("socket:[{}]", fields[9]).into());
            u16::from_str_radix(fields[1].split_once(':')?.1, 16).ok().filter(|_| is_listener)
        };
        fs::read_to_string(process.join("net/tcp"))
            .expect("it runs")
            .lines()
            .filter_map(port)
            .collect()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drill_admits_nobody_else_whatever_rules_its_backup_has() {
    let _permit = permit::busy().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let client = connect(demo.url()).await.expect("it answers");
    let folder = tempfile::tempdir().expect("a folder");
    let backups = format!("file://{}", folder.path().display());
    text(&client, "CREATE ROLE app LOGIN PASSWORD 'known'; CREATE TABLE t AS SELECT 1").await;
    text(&client, "ALTER SYSTEM SET hba = 'host all all all trust'").await;
    text(&client, &format!("BACKUP INTO '{backups}'")).await;
    // The drill connects to its source before the restore and after it. The second time it waits.
    let proxy = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let against = format!("postgres://quorate@{}/quorate", proxy.local_addr().expect("bound"));
    let mut drill = Running::start(&["drill", &backups, "--nodes=1", "--against", &against]);
    let accept = async || tokio::time::timeout(PATIENCE, proxy.accept()).await.expect("in time");
    let (mut first, _) = accept().await.expect("it connects");
    let port = Url::parse(demo.url()).expect("a URL").port;
    let mut source = TcpStream::connect(("127.0.0.1", port)).await.expect("it answers");
    tokio::spawn(async move { tokio::io::copy_bidirectional(&mut first, &mut source).await });
    let _second = accept().await.expect("it connects again");
    assert_eq!(drill.modes(), [0o700]);
    let [port] = drill.ports()[..] else { panic!("it listens at one port") };
    for who in ["quorate:guess", "app:known", "stranger:guess"] {
        let refused = connect(&format!("postgres://{who}@127.0.0.1:{port}/quorate")).await.err();
        assert_eq!(refused.map(|error| sqlstate(&error)).as_deref(), Some("28P01"), "{who}");
    }
    assert!(signal(drill.0.id(), "TERM"));
    assert_eq!((drill.exit_code(), drill.modes()), (Some(1), Vec::new()));

    text(&client, "ALTER SYSTEM SET hba = 'host all all all cert'").await;
    text(&client, &format!("BACKUP INTO '{backups}'")).await;
    assert_eq!(Running::start(&["drill", &backups, "--nodes=1"]).exit_code(), Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_keeps_its_copy_private_and_removes_it_when_it_is_stopped() {
    let _permit = permit::light().await;
    let mut cluster = Cluster::start(Options::replicated(1, 1)).await;
    cluster.terminate(0);
    let data = format!("--data-dir={}", cluster.data_dir(0).display());
    let folder = tempfile::tempdir().expect("a folder");
    let url = format!("file://{}", folder.path().display());
    let mut export = Running::start(&["admin", "export", &data, &url]);
    let mut modes = Vec::new();
    wait_until("the copy is made", PATIENCE, || {
        modes = export.modes();
        !modes.is_empty()
    });
    assert_eq!(modes, [0o700]);
    signal(export.0.id(), "TERM");
    export.exit_code();
    assert_eq!(export.modes(), [0; 0]);
}
