//! How often short statements allocate, cached plans executed over a store in memory. The counts
//! are exact, so they have a budget. To see them:
//! `cargo test -p quorate-planner --test allocations -- --nocapture`

#![allow(unsafe_code, reason = "an allocator is unsafe")]
#![allow(clippy::unwrap_used, reason = "a test")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::sync::Arc;

use quorate_planner::keyenc::Datum;

use quorate_planner::plan::{Execution, Prepared};
use quorate_planner::testing::MemDb;

/// Counts what each thread allocates.
struct Counting;

thread_local! {
    static COUNT: Cell<usize> = const { Cell::new(0) };
}

// SAFETY: everything is handed to the system's allocator as it came.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let _ = COUNT.try_with(|count| count.set(count.get() + 1));
        // SAFETY: as above.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        // SAFETY: as above.
        unsafe { System.dealloc(at, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

async fn allocations(db: &MemDb, plan: &Arc<Prepared>, params: Vec<Datum<'static>>) -> usize {
    let txn = db.store.begin(false);
    let context = db.context(Arc::clone(&txn), params).unwrap();
    let before = COUNT.get();
    if let Execution::Rows(mut rows) = plan.execute(context, &[]).await.unwrap() {
        assert!(rows.next().await.unwrap() && !rows.next().await.unwrap());
    }
    let count = COUNT.get() - before;
    txn.commit().unwrap();
    count
}

#[tokio::test]
async fn short_statements_allocate_little() {
    let db = MemDb::new();
    let table = "CREATE TABLE account (id int PRIMARY KEY, branch int, balance int, filler text)";
    db.run(table).await.unwrap();
    db.run("INSERT INTO account SELECT i, 1, 0, 'x' FROM generate_series(1, 100) i").await.unwrap();
    let budgets = [
        ("SELECT balance FROM account WHERE id = $1", 4),
        ("UPDATE account SET balance = balance + $2 WHERE id = $1", 10),
        ("INSERT INTO account VALUES ($1, 1, $2, 'new')", 8),
        ("DELETE FROM account WHERE id = $1 AND balance <> $2", 6),
    ];
    let mut over = vec![];
    for (sql, budget) in budgets {
        let plan = db.prepare(sql, &[]).unwrap();
        let params = |i| {
            let all = [Datum::Int(i), Datum::Int(5)];
            all[..plan.param_types.len()].to_vec()
        };
        let first = if sql.starts_with("INSERT") { 200 } else { 1 };
        allocations(&db, &plan, params(first)).await;
        let count = allocations(&db, &plan, params(first + 1)).await;
        println!("{count:4} of {budget}  {sql}");
        if count > budget {
            over.push(sql);
        }
    }
    assert!(over.is_empty(), "over their budget: {over:?}");
}

fn list(count: usize, between: &str, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(between)
}

/// Writes a statement with so many parts.
type Statement = fn(usize) -> String;

/// Statements that programs make long: a usual number of their parts, and the text for any number.
fn long_statements() -> Vec<(usize, Statement)> {
    vec![
        (600, |n| format!("SELECT 1 FROM t WHERE a IN ({})", list(n, ", ", |i| i.to_string()))),
        (600, |n| format!("SELECT 1 FROM t WHERE n IN ({})", list(n, ", ", |i| i.to_string()))),
        (600, |n| format!("SELECT 1 FROM t WHERE {}", list(n, " OR ", |i| format!("a = {i}")))),
        (600, |n| format!("INSERT INTO t VALUES {}", list(n, ", ", |i| format!("({i}, 1, 1)")))),
        (74, |n| format!("SELECT {}", list(n, " + ", |_| String::from("1")))),
        (74, |n| format!("SELECT {} FROM t", list(n, " + ", |_| String::from("a")))),
    ]
}

#[tokio::test]
async fn planning_allocates_in_proportion_to_the_length_of_a_statement() {
    let db = MemDb::new();
    db.run("CREATE TABLE t (id int PRIMARY KEY, a int, n numeric)").await.unwrap();
    // The stack that a node gives its threads.
    let planner = std::thread::Builder::new().stack_size(16 << 20);
    planner.spawn(move || compare_lengths(&db)).unwrap().join().unwrap();
}

fn compare_lengths(db: &MemDb) {
    let mut steep = vec![];
    for (parts, statement) in long_statements() {
        let [short, long] = [parts, 4 * parts].map(|parts| {
            let (sql, before) = (statement(parts), COUNT.get());
            db.prepare(&sql, &[]).unwrap();
            COUNT.get() - before
        });
        println!("{short:9} {long:9}  {}", statement(2));
        if long > 6 * short {
            steep.push(statement(2));
        }
    }
    assert!(steep.is_empty(), "four times the length took over six times as much: {steep:?}");
}
