//! Checks a data folder before it is written or served. Refuses a folder with foreign files, one
//! that belongs to another cluster than the one named, and a secure one without certificates.

use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use quorate_proto::pb::{node_request, node_response};
use quorate_proto::{NodeService, pb, tls};

use super::config::Start;
use super::open_error::OpenError;

/// The rows.
pub(super) const ROWS: &str = "rows";
/// The Raft log.
pub(super) const RAFT: &str = "raft";
/// Where snapshots are put together.
pub(super) const SNAPSHOTS: &str = "snapshots";
/// The empty file that marks the folder of a node that has run in a secure cluster.
pub(super) const SECURE: &str = "secure";
/// What may lie in a folder in which no node has begun yet: what a node makes there itself, a
/// demo's ballast, and what file systems put at their root.
const NOT_FOREIGN: [&str; 6] = [ROWS, RAFT, SNAPSHOTS, SECURE, "ballast", "lost+found"];

/// The timeout for the seeds to report their cluster.
const ASK_TIMEOUT: Duration = Duration::from_secs(3);

/// Whether a new node is to be created in this folder. Refuses a folder with foreign files, or
/// without a node to restart. A folder that already belongs to a node may hold other files too.
/// Changes nothing.
///
/// # Errors
/// [`OpenError::ForeignFiles`], [`OpenError::NoNode`], [`OpenError::System`].
pub(super) fn is_new(dir: &Path, start: &Start) -> Result<bool, OpenError> {
    let system = |e: io::Error| OpenError::System(format!("{}: {e}", dir.display()));
    if dir.join(ROWS).is_dir() && dir.join(RAFT).is_dir() {
        return Ok(false);
    }
    let files = match fs::read_dir(dir) {
        Ok(files) => files.collect::<io::Result<Vec<_>>>().map_err(system)?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => return Err(system(error)),
    };
    let mut names = files.into_iter().map(|file| file.file_name());
    if let Some(name) = names.find(|name| !NOT_FOREIGN.iter().any(|known| name == *known)) {
        let name = name.to_string_lossy().into_owned();
        return Err(OpenError::ForeignFiles { dir: dir.to_owned(), name });
    }
    if *start == Start::Restart {
        return Err(OpenError::NoNode(dir.display().to_string()));
    }
    Ok(true)
}

/// Creates the data folder durably, accessible only to the node's user.
///
/// # Errors
/// [`OpenError::System`].
pub(super) fn make(dir: &Path) -> Result<(), OpenError> {
    let mut private = fs::DirBuilder::new();
    private.recursive(true).mode(0o700);
    let mut folders = [ROWS, RAFT, SNAPSHOTS].into_iter().map(|folder| dir.join(folder));
    let made = folders.try_for_each(|folder| private.create(folder)).and_then(|()| {
        // Not all the way up: the creator of the parent folders has synced them.
        fs::File::open(dir)?.sync_all()?;
        fs::File::open(fs::canonicalize(dir)?.parent().unwrap_or(dir))?.sync_all()
    });
    made.map_err(|e| OpenError::System(format!("{}: {e}", dir.display())))
}

/// Marks the folder of a secure node durably, and refuses a marked one without certificates.
///
/// # Errors
/// [`OpenError::NeedsCertificates`], [`OpenError::System`].
pub(super) fn keep_secure(dir: &Path) -> Result<(), OpenError> {
    let system = |e: io::Error| OpenError::System(format!("{}: {e}", dir.display()));
    let mark = dir.join(SECURE);
    match (tls::node_certs(), mark.try_exists().map_err(system)?) {
        (None, true) => Err(OpenError::NeedsCertificates(dir.to_owned())),
        (Some(certs), false) if !certs.is_open() => {
            fs::File::create(mark).and_then(|_| fs::File::open(dir)?.sync_all()).map_err(system)
        }
        _ => Ok(()),
    }
}

/// Asks the seeds which cluster they are of; the first answer counts. Seeds that are silent prove
/// nothing: after a power cut all nodes start at once. Calls of other clusters are refused later
/// too.
///
/// # Errors
/// [`OpenError::OtherCluster`]
pub(super) async fn check_cluster(
    name: &str,
    cluster_id: &[u8],
    seeds: impl IntoIterator<Item = std::sync::Arc<dyn NodeService>>,
) -> Result<(), OpenError> {
    let asked: FuturesUnordered<_> =
        seeds.into_iter().map(|seed| async move { cluster_of(&*seed).await }).collect();
    let mut answers = asked.filter_map(std::future::ready);
    match tokio::time::timeout(ASK_TIMEOUT, answers.next()).await {
        Ok(Some(others)) if others[..] != *cluster_id => Err(OpenError::OtherCluster {
            dir: name.to_owned(),
            folder: hex(cluster_id),
            others: hex(&others),
        }),
        _ => Ok(()),
    }
}

async fn cluster_of(seed: &dyn NodeService) -> Option<bytes::Bytes> {
    match ask(seed).await.ok()?.node?.body {
        Some(node_response::Body::Status(status)) => Some(status.cluster_id),
        _ => None,
    }
}

/// Requests a node's status, which every node returns even to callers outside its cluster.
///
/// # Errors
/// The node cannot be reached.
pub(super) async fn ask(seed: &dyn NodeService) -> Result<pb::Reply, String> {
    let request = pb::StatusRequest { ranges: false };
    // Without a cluster's id and without a clock: neither is known to be of the same cluster.
    let call = pb::Call {
        timeout_ms: u32::try_from(ASK_TIMEOUT.as_millis()).unwrap_or(u32::MAX),
        node: Some(pb::NodeRequest { body: Some(node_request::Body::Status(request)) }),
        ..pb::Call::default()
    };
    seed.call(call).await.map_err(|error| error.to_string())
}

fn hex(id: &[u8]) -> String {
    id.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_of_something_else_is_refused_by_name_and_left_as_it_is() {
        let folder = tempfile::tempdir().unwrap();
        let dir = folder.path().join("new/deep");
        let is_new = |dir: &Path| super::is_new(dir, &Start::Bootstrap);
        // An open that a crash interrupted.
        fs::create_dir_all(dir.join(ROWS)).unwrap();
        fs::create_dir(dir.join("lost+found")).unwrap();
        fs::write(dir.join("letter.txt"), "dear").unwrap();
        let error = is_new(&dir).unwrap_err();
        assert!(matches!(&error, OpenError::ForeignFiles { name, .. } if name == "letter.txt"));
        assert!(error.to_string().contains(&dir.display().to_string()), "{error}");
        assert!(!dir.join(RAFT).exists());
        let file = dir.join("letter.txt");
        assert!(is_new(&file).unwrap_err().to_string().contains("letter.txt"));
        fs::remove_file(&file).unwrap();
        assert!(is_new(&dir).unwrap());
        make(&dir).unwrap();
        // A foreign file beside an existing node is accepted.
        fs::write(&file, "dear").unwrap();
        assert!(!is_new(&dir).unwrap());
    }

    #[test]
    fn a_new_folder_is_for_its_own_user_alone() {
        use std::os::unix::fs::PermissionsExt as _;
        let folder = tempfile::tempdir().unwrap();
        let dir = folder.path().join("new");
        let error = is_new(&dir, &Start::Restart).unwrap_err();
        assert!(matches!(error, OpenError::NoNode(_)) && !dir.exists(), "{error}");
        assert!(is_new(&dir, &Start::Bootstrap).unwrap() && !dir.exists());
        make(&dir).unwrap();
        for made in [&dir, &dir.join(ROWS), &dir.join(RAFT), &dir.join(SNAPSHOTS)] {
            assert_eq!(fs::metadata(made).unwrap().permissions().mode() & 0o777, 0o700);
        }
    }
}
