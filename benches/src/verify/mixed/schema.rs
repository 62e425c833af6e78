//! The tables of the mixed workload.

/// The schema that has them all.
pub const SCHEMA: &str = "quorate_verify_mixed";

pub const TENANTS: i64 = 8;
/// The accounts of each tenant.
pub const ACCOUNTS: i64 = 100;
/// What each account starts with.
pub const BALANCE: i64 = 1_000;
/// The rows of `stock`: enough for the column cache and for stages.
pub const STOCK_ROWS: i64 = 20_000;
/// What each of them starts with.
pub const QUANTITY: i64 = 50;
/// The rows of a load, and of `wide`.
pub const LARGE_ROWS: i64 = 12_000;
/// The bytes of padding in each of them.
pub const PAD_BYTES: usize = 800;

const _: () = assert!(
    LARGE_ROWS as usize * PAD_BYTES > 8 << 20,
    "a transaction of 8 MiB or more commits in parts, and ingests its rows as files"
);

const BOOK: &str = "CREATE FUNCTION book(t int, a int, x int, o bigint) RETURNS void
    LANGUAGE plpgsql AS $$ BEGIN
    UPDATE account SET balance = balance + x WHERE tenant = t AND id = a;
    INSERT INTO ledger (tenant, op, account, amount) VALUES (t, o, a, x); END $$";

const TRANSFER: &str = "CREATE FUNCTION transfer(t int, a int, u int, b int, x int, o bigint)
    RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    PERFORM book(t, a, -x, o); PERFORM book(u, b, x, o); END $$";

/// The statements that create and fill the tables. They leave the session's search path as it was.
pub fn statements() -> Vec<String> {
    let group = format!("shard_key = tenant, shard_group = {SCHEMA}");
    vec![
        format!("CREATE SCHEMA {SCHEMA}"),
        format!("SET search_path = {SCHEMA}"),
        format!(
            "CREATE TABLE account (tenant int, id int, balance bigint NOT NULL,
             PRIMARY KEY (tenant, id)) WITH ({group}, shard_buckets = 8)"
        ),
        format!(
            "CREATE TABLE ledger (tenant int, id bigserial, op bigint NOT NULL,
             account int NOT NULL, amount int NOT NULL, PRIMARY KEY (tenant, id),
             FOREIGN KEY (tenant, account) REFERENCES account) WITH ({group})"
        ),
        "CREATE INDEX ledger_op ON ledger (op)".into(),
        "CREATE TABLE parent (id int PRIMARY KEY)".into(),
        "CREATE TABLE event (batch int REFERENCES parent, n int, code text UNIQUE,
         is_single bool NOT NULL, pad text, PRIMARY KEY (batch, n))"
            .into(),
        "CREATE TABLE wide (id int PRIMARY KEY, generation int NOT NULL, amount int NOT NULL,
         pad text)"
            .into(),
        "CREATE TABLE stock (id int PRIMARY KEY, quantity int NOT NULL)".into(),
        "CREATE TABLE guard (id int)".into(),
        "CREATE TABLE counter (gate int PRIMARY KEY, n int NOT NULL)".into(),
        "CREATE TABLE turn (op bigint PRIMARY KEY, gate int NOT NULL, n int NOT NULL)".into(),
        "CREATE SEQUENCE ticket".into(),
        BOOK.into(),
        TRANSFER.into(),
        format!(
            "INSERT INTO account SELECT t, a, {BALANCE}
             FROM generate_series(1, {TENANTS}) t, generate_series(1, {ACCOUNTS}) a"
        ),
        format!(
            "INSERT INTO wide SELECT i, 0, 0, repeat(md5(i::text), {})
             FROM generate_series(1, {LARGE_ROWS}) i",
            PAD_BYTES / 32
        ),
        format!(
            "INSERT INTO stock SELECT 2 * i, {QUANTITY} FROM generate_series(1, {STOCK_ROWS}) i"
        ),
        "INSERT INTO counter VALUES (0, 0), (1, 0)".into(),
        "ALTER TABLE account SPLIT INTO 2".into(),
        format!("ALTER TABLE stock SPLIT AT VALUES ({STOCK_ROWS})"),
        "RESET search_path".into(),
    ]
}
