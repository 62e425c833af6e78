//! One node that the verification has started, as a process of this same program.

use std::fs::OpenOptions;
use std::io;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::net::TcpSocket;

use crate::runtime::{now, pause};

/// The default, a share of the disk, may be more than is free.
const DISK_RESERVE: &str = "256MB";
/// How long a node may take to stop after SIGTERM.
const STOP_LIMIT: Duration = Duration::from_secs(60);
const STOP_POLL: Duration = Duration::from_millis(20);

/// This program, without the variables that could lead it to a cluster of the user.
pub fn quorate() -> io::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    for (name, _) in std::env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"QUORATE_") && name != "QUORATE_LOG" {
            command.env_remove(name);
        }
    }
    command.stdin(Stdio::null());
    Ok(command)
}

/// A port on loopback. The socket does not listen, and keeps the port while the node is down.
struct Port {
    address: String,
    _socket: TcpSocket,
}

impl Port {
    fn reserve() -> io::Result<Self> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
        Ok(Self { address: socket.local_addr()?.to_string(), _socket: socket })
    }
}

/// A node, running or stopped. Dropping it kills its process.
pub struct Node {
    pub name: String,
    data: PathBuf,
    log: PathBuf,
    sql: Port,
    rpc: Port,
    child: Option<Child>,
}

impl Node {
    pub fn new(folder: &Path, number: u32) -> io::Result<Self> {
        let name = format!("node{number}");
        Ok(Self {
            data: folder.join(&name),
            log: folder.join(format!("{name}.log")),
            name,
            sql: Port::reserve()?,
            rpc: Port::reserve()?,
            child: None,
        })
    }

    pub fn url(&self) -> String {
        format!("postgres://quorate@{}/quorate", self.sql.address)
    }

    pub fn rpc_addr(&self) -> &str {
        &self.rpc.address
    }

    pub fn start(&mut self, join: &str) -> io::Result<()> {
        let log = OpenOptions::new().create(true).append(true).open(&self.log)?;
        let mut command = quorate()?;
        command.arg("start").arg("--data-dir").arg(&self.data);
        command.args(["--sql-addr", &self.sql.address, "--rpc-addr", &self.rpc.address]);
        command.args(["--join", join, "--disk-reserve", DISK_RESERVE]);
        self.child = Some(command.stdout(log.try_clone()?).stderr(log).spawn()?);
        Ok(())
    }

    /// Sends a signal, if the node runs.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        let Some(child) = &self.child else { return Ok(()) };
        Ok(kill_process(Pid::from_child(child), signal)?)
    }

    /// The status of a process that has ended without being asked to. The node is then stopped.
    pub fn take_own_end(&mut self) -> Option<ExitStatus> {
        let status = self.child.as_mut()?.try_wait().ok()??;
        self.child = None;
        Some(status)
    }

    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            // Both fail only if the process is gone.
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Stops the node with SIGTERM. Returns whether it has exited in time, and with status 0.
    pub async fn stop(&mut self) -> io::Result<bool> {
        self.signal(Signal::TERM)?;
        let ends = now() + STOP_LIMIT;
        while now() < ends {
            if let Some(status) = self.take_own_end() {
                return Ok(status.success());
            }
            pause(STOP_POLL).await;
        }
        self.kill();
        Ok(false)
    }

    /// Removes the data of a stopped node.
    pub fn empty(&self) -> io::Result<()> {
        std::fs::remove_dir_all(&self.data)
    }

    /// The first line of the log that reports a panic.
    pub fn panic(&self) -> Option<String> {
        let log = std::fs::read(&self.log).ok()?;
        let log = String::from_utf8_lossy(&log);
        log.lines().find(|line| line.contains("panicked at")).map(String::from)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}
