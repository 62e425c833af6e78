"""Each type of types.txt through psycopg 3 and asyncpg: as parameter and result, in text and binary,
as key of a table and of an index, sorted, grouped, and cast to and from text."""

from pathlib import Path

import asyncpg
import psycopg

from checks import URL, check, equal, run

LINES = Path(__file__).with_name("types.txt").read_text(encoding="utf-8").splitlines()


def in_tables(db, ty, texts):
    db.execute("DROP TABLE IF EXISTS each_type")
    db.execute(f"CREATE TABLE each_type (k {ty} PRIMARY KEY, v {ty} UNIQUE)")
    for text in reversed(texts):
        db.execute("INSERT INTO each_type VALUES (%s, %s)", [text, None if text == texts[-1] else text])
    column = lambda sql, *values: [row[0] for row in db.execute(sql, values)]
    equal(column("SELECT k::text AS t FROM each_type ORDER BY k"), texts)
    equal(column("SELECT v::text AS t FROM each_type ORDER BY v"), texts[:-1] + [None])
    grouped = "SELECT a.k::text AS t FROM each_type a, each_type b GROUP BY a.k ORDER BY a.k DESC"
    equal(column(grouped), texts[::-1])
    for key in "kv":
        equal(column(f"SELECT k::text FROM each_type WHERE {key} = %s::{ty}", texts[0]), texts[:1])
    again = "INSERT INTO each_type VALUES (%s, %s) ON CONFLICT DO NOTHING"
    equal(db.execute(again, [texts[0], None]).rowcount, 0)


def in_binary(db, ty, text):
    """What the server sends, it takes back."""
    sent = db.execute(f"SELECT %s::text::{ty}", [text], binary=True).pgresult.get_value(0, 0)
    back = db.pgconn.exec_params(f"SELECT $1::{ty}::text".encode(), [sent], None, [1])
    equal(back.error_message or back.get_value(0, 0), text and text.encode())


def of_type(name, *texts):
    ty = name.lstrip("!")

    async def goes_through(db):
        other = await asyncpg.connect(URL, server_settings={"timezone": "UTC"})
        for text in [*texts, None]:
            equal(db.execute(f"SELECT %s::{ty}::text", [text]).fetchone(), (text,))
            equal(db.execute(f"SELECT %s::{ty}", [text]).fetchone()[0] is None, text is None)
            in_binary(db, ty, text)
            value = await other.fetchval(f"SELECT $1::text::{ty}", text)
            if isinstance(value, list):  # asyncpg would take its own records for inner arrays
                value = [tuple(one) if isinstance(one, asyncpg.Record) else one for one in value]
            equal(await other.fetchval(f"SELECT $1::{ty}::text", value), text)
        await other.close()
        if ty == name:
            in_tables(db, ty, list(texts))

    goes_through.__name__ = ty
    check(goes_through)


with psycopg.connect(URL, autocommit=True, prepare_threshold=None, options="-c timezone=UTC") as db:
    db.execute("DROP TABLE IF EXISTS each_type")
    db.execute("DROP TYPE IF EXISTS each_mood, each_pair, each_count")
    for line in LINES:
        if line.startswith("CREATE"):
            db.execute(line)
        elif not line.startswith("#"):
            of_type(*line.split(" | "))
    run(db)
