//! Diesel

use anyhow::{Result, ensure};
use clients::{told, url};
use diesel::connection::SimpleConnection as _;
use diesel::pg::PgConnection;
use diesel::prelude::*;
use diesel::result::{DatabaseErrorKind, Error};

diesel::table! {
    ds_user (id) {
        id -> Integer,
        name -> Text,
        tags -> Array<Text>,
        made -> Timestamptz,
    }
}

diesel::table! {
    ds_post (id) {
        id -> Integer,
        user_id -> Integer,
        title -> Nullable<Text>,
    }
}

diesel::joinable!(ds_post -> ds_user (user_id));
diesel::allow_tables_to_appear_in_same_query!(ds_user, ds_post);

#[derive(Debug, Queryable, Selectable, Identifiable)]
#[diesel(table_name = ds_user)]
struct User {
    id: i32,
    name: String,
}

#[derive(Debug, Queryable, Selectable, Identifiable, Associations)]
#[diesel(table_name = ds_post, belongs_to(User))]
struct Post {
    id: i32,
    user_id: i32,
    title: Option<String>,
}

fn tables(db: &mut PgConnection) -> Result<()> {
    Ok(db.batch_execute(
        "DROP TABLE IF EXISTS ds_post, ds_user;
         CREATE TABLE ds_user (id serial PRIMARY KEY, name text NOT NULL UNIQUE,
           tags text[] NOT NULL DEFAULT '{}', made timestamptz NOT NULL DEFAULT now());
         CREATE TABLE ds_post (id serial PRIMARY KEY, user_id int NOT NULL REFERENCES ds_user,
           title text);",
    )?)
}

fn queries(db: &mut PgConnection) -> Result<()> {
    let user = diesel::insert_into(ds_user::table)
        .values((ds_user::name.eq("Ada"), ds_user::tags.eq(vec!["x"])))
        .returning(User::as_returning())
        .get_result(db)?;
    let post = |i: i32| (ds_post::user_id.eq(user.id), ds_post::title.eq(i.to_string()));
    let posts: Vec<_> = (0..3).map(post).collect();
    ensure!(diesel::insert_into(ds_post::table).values(&posts).execute(db)? == 3);
    let read = Post::belonging_to(&user).select(Post::as_select()).order(ds_post::id).load(db)?;
    ensure!(
        posts.len() == 3 && posts[0].title.as_deref() == Some("0") && posts[0].user_id == user.id
    );
    let joined: Vec<(String, i64)> = ds_user::table
        .inner_join(ds_post::table)
        .filter(ds_user::tags.contains(vec!["x"]))
        .group_by(ds_user::name)
        .select((ds_user::name, diesel::dsl::count(ds_post::id)))
        .load(db)?;
    ensure!(joined == [(user.name, 3)]);
    Ok(())
}

fn upserts(db: &mut PgConnection) -> Result<()> {
    db.transaction(|db| {
        let again = diesel::insert_into(ds_user::table).values(ds_user::name.eq("Ada"));
        let failed = db.transaction(|db| again.execute(db));
        let taken = DatabaseErrorKind::UniqueViolation;
        ensure!(matches!(&failed, Err(Error::DatabaseError(kind, _)) if *kind == taken));
        diesel::insert_into(ds_user::table)
            .values(ds_user::name.eq("Ada"))
            .on_conflict(ds_user::name)
            .do_update()
            .set(ds_user::tags.eq(vec!["again"]))
            .execute(db)?;
        let locked: Vec<String> = ds_user::table.for_update().select(ds_user::name).load(db)?;
        ensure!(locked == ["Ada"]);
        Ok(())
    })
}

fn main() -> Result<()> {
    let mut db = PgConnection::establish(&url())?;
    told("tables", tables(&mut db));
    told("queries with relations", queries(&mut db));
    told("upserts, locks and nested transactions", upserts(&mut db));
    Ok(())
}
