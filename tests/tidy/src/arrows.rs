//! Checks of the crates' dependencies: the arrows of the design go one way.

use crate::source::RustFile;
use crate::{Finding, Source};

/// What a crate may and may not depend on.
struct Arrow {
    crate_folder: &'static str,
    /// Crates of this workspace it may use.
    may_use: &'static [&'static str],
    /// Libraries it knows nothing of, outside its tests.
    knows_nothing_of: &'static [&'static str],
}

const WITHOUT_IO: &[&str] = &["tonic", "rocksdb", "raft", "raft-engine", "pgwire"];
const WITHOUT_DATAFUSION: &[&str] =
    &["datafusion", "tokio", "tonic", "rocksdb", "raft", "raft-engine", "pgwire"];

/// The crate that lists calls of the built-in functions. The tests of any crate may use it.
const TEST_INPUTS: &str = "calls";

/// `cli`, `tests` and `benches` wire things together and may use anything.
const ARROWS: &[Arrow] = &[
    Arrow {
        crate_folder: "proto",
        may_use: &[],
        knows_nothing_of: &["rocksdb", "raft", "raft-engine", "datafusion", "pgwire"],
    },
    Arrow { crate_folder: "proto/client", may_use: &["proto"], knows_nothing_of: WITHOUT_IO },
    Arrow {
        crate_folder: "txn",
        may_use: &["proto"],
        knows_nothing_of: &["rocksdb", "raft", "raft-engine", "tonic", "tokio", "datafusion"],
    },
    Arrow { crate_folder: "planner/types", may_use: &[], knows_nothing_of: WITHOUT_DATAFUSION },
    Arrow { crate_folder: "planner/vectors", may_use: &[], knows_nothing_of: WITHOUT_DATAFUSION },
    Arrow {
        crate_folder: "planner/spill",
        may_use: &["types", "proto"],
        knows_nothing_of: WITHOUT_DATAFUSION,
    },
    Arrow {
        crate_folder: "planner/functions",
        may_use: &["types", "vectors"],
        knows_nothing_of: WITHOUT_DATAFUSION,
    },
    Arrow {
        crate_folder: "planner/syntax",
        may_use: &["types", "txn"],
        knows_nothing_of: WITHOUT_DATAFUSION,
    },
    Arrow {
        crate_folder: "planner/catalog",
        may_use: &["functions", "syntax", "types", "txn", "proto"],
        knows_nothing_of: WITHOUT_DATAFUSION,
    },
    Arrow {
        crate_folder: "planner/bind",
        may_use: &["catalog", "syntax", "functions", "types"],
        knows_nothing_of: WITHOUT_DATAFUSION,
    },
    Arrow {
        crate_folder: "planner/rows",
        may_use: &["bind", "catalog", "syntax", "functions", "spill", "types", "txn", "proto"],
        knows_nothing_of: WITHOUT_DATAFUSION,
    },
    Arrow {
        crate_folder: "planner/batch",
        may_use: &["rows", "bind", "catalog", "functions", "spill", "types", "txn", "proto"],
        // The stages of a query exchange their rows over gRPC.
        knows_nothing_of: &["rocksdb", "raft", "raft-engine", "pgwire"],
    },
    Arrow {
        crate_folder: "planner/ddl",
        may_use: &["rows", "bind", "catalog", "syntax", "functions", "types", "txn", "proto"],
        knows_nothing_of: WITHOUT_DATAFUSION,
    },
    Arrow {
        crate_folder: "planner/upgrade",
        may_use: &["ddl", "bind", "catalog", "syntax", "types", "txn", "proto"],
        knows_nothing_of: WITHOUT_DATAFUSION,
    },
    Arrow {
        crate_folder: "planner/commands",
        may_use: &["ddl", "bind", "catalog", "syntax", "types"],
        knows_nothing_of: WITHOUT_DATAFUSION,
    },
    Arrow {
        crate_folder: "planner/procedural",
        may_use: &["commands", "ddl", "rows", "bind", "catalog", "syntax", "functions", "types"],
        knows_nothing_of: WITHOUT_DATAFUSION,
    },
    Arrow {
        crate_folder: "planner",
        may_use: &[
            "upgrade",
            "procedural",
            "commands",
            "ddl",
            "batch",
            "rows",
            "bind",
            "catalog",
            "syntax",
            "functions",
            "types",
            "txn",
            "proto",
        ],
        knows_nothing_of: WITHOUT_DATAFUSION,
    },
    Arrow {
        crate_folder: "shard/log",
        may_use: &["proto"],
        knows_nothing_of: &["rocksdb", "datafusion", "sqlparser", "pgwire"],
    },
    Arrow {
        crate_folder: "shard/storage",
        may_use: &["log", "txn", "proto"],
        knows_nothing_of: &["tokio", "tonic", "datafusion", "sqlparser", "pgwire"],
    },
    Arrow {
        crate_folder: "shard/recovery",
        may_use: &["txn", "proto"],
        knows_nothing_of: WITHOUT_IO,
    },
    Arrow {
        crate_folder: "shard",
        may_use: &["storage", "log", "txn", "proto"],
        knows_nothing_of: &["rocksdb", "datafusion", "sqlparser", "pgwire"],
    },
    Arrow {
        crate_folder: "gateway/store",
        may_use: &["types", "proto"],
        knows_nothing_of: WITHOUT_IO,
    },
    Arrow {
        crate_folder: "gateway/kvclient",
        may_use: &["catalog", "syntax", "functions", "spill", "types", "txn", "proto"],
        knows_nothing_of: &["rocksdb", "raft", "raft-engine", "datafusion", "pgwire"],
    },
    Arrow {
        crate_folder: "gateway/services",
        may_use: &["kvclient", "planner", "spill", "txn", "proto"],
        knows_nothing_of: WITHOUT_IO,
    },
    Arrow {
        crate_folder: "gateway/replication",
        may_use: &["services", "kvclient", "planner", "spill", "txn", "client", "proto"],
        knows_nothing_of: WITHOUT_IO,
    },
    Arrow {
        crate_folder: "gateway/maintenance",
        may_use: &["services", "backup-store", "kvclient", "planner", "txn", "proto"],
        knows_nothing_of: WITHOUT_IO,
    },
    Arrow {
        crate_folder: "gateway/console",
        may_use: &["gateway", "planner"],
        knows_nothing_of: WITHOUT_IO,
    },
    Arrow {
        crate_folder: "gateway",
        may_use: &[
            "maintenance",
            "replication",
            "services",
            "backup-store",
            "kvclient",
            "planner",
            "txn",
            "client",
            "proto",
        ],
        knows_nothing_of: &["rocksdb", "raft", "raft-engine", "datafusion"],
    },
];

/// Dependencies that point the wrong way.
pub fn wrong_arrows(sources: &[Source]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for arrow in ARROWS {
        let path = format!("{}/Cargo.toml", arrow.crate_folder);
        let Some(source) = sources.iter().find(|source| source.path == path) else {
            findings.push(Finding::at(&path, 0, "is missing"));
            continue;
        };
        let manifest: toml::Table = match source.text.parse() {
            Ok(manifest) => manifest,
            Err(error) => {
                findings.push(Finding::at(&path, 0, format!("does not parse: {error}")));
                continue;
            }
        };
        for section in ["dependencies", "dev-dependencies", "build-dependencies"] {
            let names = manifest.get(section).and_then(toml::Value::as_table);
            for name in names.into_iter().flat_map(toml::Table::keys) {
                if let Some(what) = arrow.objection(section, name) {
                    findings.push(Finding::at(&path, 0, what));
                }
            }
        }
    }
    findings
}

/// The folders of the gateway's layers.
const GATEWAY_FOLDERS: &[&str] =
    &["gateway/services/src/", "gateway/maintenance/src/", "gateway/src/"];

/// Their modules from the bottom up. Each may import only those before it.
const GATEWAY_LAYERS: &[&str] = &[
    "config",
    "scram",
    "cluster",
    "jobs",
    "tasks",
    "timetable",
    "sequences",
    "schema",
    "statistics",
    "consistency",
    "backup",
    "monitor",
    "notifications",
    "shutdown",
    "executor",
    "session",
    "subscriber",
    "expiry",
    "cron",
    "duties",
    "recovery",
    "pg",
];

/// Imports of a higher layer of the gateway, outside tests.
pub fn wrong_layers(files: &[RustFile]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in files.iter().filter(|file| !file.is_test) {
        let mut folders = GATEWAY_FOLDERS.iter();
        let Some(path) = folders.find_map(|folder| file.path.strip_prefix(folder)) else {
            continue;
        };
        let module = path.split(['/', '.']).next();
        let mut higher = GATEWAY_LAYERS.iter().skip_while(|layer| Some(**layer) != module).skip(1);
        let production = file.text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let code = || production.lines().filter(|line| !line.trim_start().starts_with("//"));
        let is_imported =
            |layer: &&&str| code().any(|line| line.contains(&format!("crate::{layer}")));
        if let Some(layer) = higher.find(is_imported) {
            findings.push(Finding::at(&file.path, 0, format!("must not use {layer}")));
        }
    }
    findings
}

impl Arrow {
    fn objection(&self, section: &str, name: &str) -> Option<String> {
        if let Some(used) = name.strip_prefix("quorate-") {
            let is_for_tests = section == "dev-dependencies" && used == TEST_INPUTS;
            let wrong = !self.may_use.contains(&used) && !is_for_tests;
            return wrong.then(|| format!("{} must not use {used}", self.crate_folder));
        }
        // Tests that link DataFusion take minutes to build.
        let wrong = (section == "dependencies" || name == "datafusion")
            && self.knows_nothing_of.contains(&name);
        wrong.then(|| format!("{} must know nothing of {name}", self.crate_folder))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(folder: &str, manifest: &str) -> Vec<String> {
        let mut sources: Vec<_> = ARROWS
            .iter()
            .filter(|arrow| arrow.crate_folder != folder)
            .map(|arrow| Source::new(&format!("{}/Cargo.toml", arrow.crate_folder), ""))
            .collect();
        sources.push(Source::new(&format!("{folder}/Cargo.toml"), manifest));
        wrong_arrows(&sources).into_iter().map(|finding| finding.what).collect()
    }

    #[test]
    fn an_arrow_against_the_design_is_found() {
        let shard = "[dependencies]\nquorate-planner.workspace = true";
        assert_eq!(findings("shard", shard), ["shard must not use planner"]);
        let dev = "[dev-dependencies]\nquorate-gateway.workspace = true";
        assert_eq!(findings("planner", dev), ["planner must not use gateway"]);
        let gateway = "[dependencies]\nquorate-planner.workspace = true\nbytes = \"1\"";
        assert!(findings("gateway", gateway).is_empty());
    }

    #[test]
    fn an_import_of_a_higher_layer_is_found() {
        let count =
            |path, text| wrong_layers(&[RustFile::parse(&Source::new(path, text)).unwrap()]).len();
        assert_eq!(count("gateway/services/src/cluster/a.rs", "use crate::schema::catalog;"), 1);
        assert_eq!(count("gateway/src/executor/a.rs", "use crate::session::Session;"), 1);
        assert_eq!(count("gateway/src/session/a.rs", "use crate::executor::Executor;"), 0);
    }

    #[test]
    fn a_library_that_a_crate_must_not_know_is_found() {
        assert_eq!(
            findings("txn", "[dependencies]\ntokio = \"1\""),
            ["txn must know nothing of tokio"]
        );
        assert!(findings("txn", "[dev-dependencies]\ntokio = \"1\"").is_empty());
        assert_eq!(findings("planner/types", "[dev-dependencies]\ndatafusion = \"1\"").len(), 1);
    }
}
