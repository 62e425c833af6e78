//! `quorate migrate` takes rights from the source's catalog where a dump leaves them out.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use quorate_tests::cluster::Demo;
use quorate_tests::permit;
use quorate_tests::postgres::{Postgres, program};

use crate::groups::{refusal, text};
use crate::moving::{Move, connect};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rights_that_a_dump_leaves_out_are_moved_or_block_the_move() {
    let _permit = permit::busy().await;
    let Some(postgres) = Postgres::start().expect("PostgreSQL starts") else { return };
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let (moving, source) = Move::new(&postgres, demo.url(), "").await;
    // `public` is as in PostgreSQL 14, whose `pg_dump` says nothing about it.
    let schema =
        "CREATE ROLE app LOGIN; CREATE ROLE keeper LOGIN; ALTER DATABASE shop OWNER TO keeper;
        ALTER SCHEMA public OWNER TO quorate; GRANT CREATE ON SCHEMA public TO PUBLIC;
        CREATE TABLE hidden (id int PRIMARY KEY); GRANT SELECT ON hidden TO app";
    text(&source, schema).await;
    let folder = tempfile::tempdir().expect("a folder");
    let wrapper = folder.path().join("pg_dump");
    let real = program("pg_dump").expect("it comes with the server");
    let filter = "grep -Ev '^(GRANT|REVOKE|ALTER SCHEMA) '";
    let script = format!("#!/bin/sh\n{} \"$@\" | {filter}\n", real.display());
    fs::write(&wrapper, script).expect("written");
    fs::set_permissions(&wrapper, Permissions::from_mode(0o700)).expect("changed");
    let copy = ["copy", "--pg-dump", wrapper.to_str().expect("a path")];

    let said = moving.run(&[&copy[..], &["--skip", "RULE *"]].concat(), 2);
    assert!(said.contains("BLOCKS  RIGHTS public.hidden: SELECT to app is lost"), "{said}");
    assert!(!said.contains("SCHEMA public"), "{said}");
    text(&source, "REVOKE SELECT ON hidden FROM app").await;
    moving.run(&copy, 0);
    let session = async |role: &str| connect(&moving.to.replacen("quorate@", role, 1)).await;
    text(&session("app@").await, "CREATE TABLE next_migration (id int)").await;
    assert_eq!(refusal(&session("keeper@").await, "DROP SCHEMA public CASCADE").await, "42501");
}
