//! Arithmetic of times of a day.

use quorate_types::datetime::{DAY, Interval};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::simple::zoned_time::{bytes_of, parts};

use crate::registry::Registry;

pub(crate) fn define(all: &mut Registry) {
    all.add("pg_sub(time, time) interval", |_, v| {
        Ok(Datum::Interval(Interval { months: 0, days: 0, micros: v[0].int()? - v[1].int()? }))
    });
    all.add("pg_add(timetz, interval) timetz", |_, v| moved(&v[0], &v[1], 1));
    all.add("pg_add(interval, timetz) timetz", |_, v| moved(&v[1], &v[0], 1));
    all.add("pg_sub(timetz, interval) timetz", |_, v| moved(&v[0], &v[1], -1));
}

fn moved(time: &Datum<'_>, by: &Datum<'_>, sign: i64) -> SqlResult<Datum<'static>> {
    let ((micros, west), Datum::Interval(by)) = (parts(time.bytes()?)?, by) else {
        return Err(SqlError::internal("an interval expected"));
    };
    Ok(bytes_of((micros + by.micros % DAY * sign).rem_euclid(DAY), west).into())
}
