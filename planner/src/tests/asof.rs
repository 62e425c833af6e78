//! `AS OF SYSTEM TIME`, from text to result.

use quorate_commands::{StatementKind, parse};

const NOW_US: i64 = 1_800_000_000_000_000;

#[test]
fn it_is_taken_off_where_it_is_of_the_whole_statement() {
    for text in [
        "select * from t as of system time '-10s'",
        "select * from t as of system time interval '-10 seconds' where a = 1 order by b",
        "select * from t, u AS OF SYSTEM TIME '-00:00:10' limit 1",
        "explain select * from t as of system time '-10s'",
        "with c as (select 1) select * from c, t as of system time '-10s'",
        "select * from t as of system time '-10s' where a in (select b from u)",
        "select 1 as union from t as of system time '-10s'",
        "select a from t as of system time '-10s' union all \
         select a from u as of system time '-10s' except \
         select a from v as of system time '-10s' order by 1",
    ] {
        let statement = parse(text).expect(text).pop().expect("one");
        let as_of = statement.as_of.clone().expect(text);
        assert_eq!(as_of.moment(NOW_US).expect(text), NOW_US - 10_000_000);
        statement.tree().expect(text);
        statement.tree_with_literals().expect(text);
    }
    let statement = parse("select 1 as of").expect("a name").pop().expect("one");
    assert!(statement.as_of.is_none());
}

#[test]
fn a_timestamp_is_the_moment_itself() {
    let text = "begin as of system time '2026-11-26 01:02:03+00'";
    let StatementKind::Begin(modes) = parse(text).expect(text).remove(0).kind else {
        panic!("BEGIN")
    };
    let at = modes.as_of.expect("a moment").moment(NOW_US).expect("it is past");
    assert_eq!(at, 1_795_654_923_000_000);
}

#[test]
fn followers_are_read_a_little_before_now() {
    let text = "select * from t as of system time follower_read_timestamp() where a = 1";
    let statement = parse(text).expect(text).remove(0);
    let at = statement.as_of.as_ref().expect("a moment").moment(NOW_US).expect("it is past");
    assert_eq!(at, NOW_US - 5_000_000);
    statement.tree().expect(text);
}

#[test]
fn what_is_no_moment_of_the_past_is_refused() {
    let state = |text: &str| {
        let statement = parse(text).map(|mut all| all.remove(0));
        let moment = statement.and_then(|s| s.as_of.expect(text).moment(NOW_US));
        moment.expect_err(text).sqlstate.code().to_owned()
    };
    assert_eq!(state("select 1 from t as of system time '10s'"), "22023");
    assert_eq!(state("select 1 from t as of system time 'soon'"), "22007");
    assert_eq!(state("select 1 from t as of system time now()"), "42601");
    assert_eq!(state("select 1 from t as of system time"), "42601");
    let two = "select 1 from t as of system time '-1s', u as of system time '-2s'";
    assert_eq!(state(two), "0A000");
}

#[test]
fn a_part_of_a_statement_does_not_read_another_moment() {
    for text in [
        "with o as (select * from h as of system time '-1s') select h.v, o.v from h, o",
        "select * from h x, (select * from h as of system time '-1s') y",
        "select * from h where v in (select v from h as of system time '-1s')",
        "select (select v from h as of system time '-1s') from h as of system time '-1s'",
        "select v from h union all select v from h as of system time '-1s'",
        "select v from h as of system time '-1s' union all select v from h",
        "select v from h as of system time '-1s' except (select v from h)",
        "(select v from h as of system time '-1s')",
        "explain select v from h intersect select v from h as of system time '-1s'",
    ] {
        let error = parse(text).expect_err(text);
        assert_eq!(error.sqlstate.code(), "0A000", "{text}");
        let message = "AS OF SYSTEM TIME for a part of a statement is not supported";
        assert_eq!(error.message, message, "{text}");
        let place = text.find("as of system").expect("it says so") + 1;
        assert_eq!(error.position, Some(place), "{text}");
    }
}

#[test]
fn a_minus_of_a_part_is_not_taken_for_one_of_all() {
    let moment = |span: &str| {
        let text = format!("select 1 from t as of system time '{span}'");
        let as_of = parse(&text).expect(&text).remove(0).as_of.expect("a moment");
        as_of.moment(NOW_US)
    };
    for (span, cure) in [
        ("-1h30m", "'-01:30:00'"),
        ("-9m59s", "'-00:09:59'"),
        ("-1 hour 30 minutes", "'-01:30:00'"),
        ("-1 day 02:00:00", "'-1 days -02:00:00'"),
    ] {
        let error = moment(span).expect_err(span);
        assert_eq!(error.sqlstate.code(), "22007", "{span}");
        let hint = error.hint.clone().expect("a hint");
        assert!(hint.contains(&format!("write {cure}.")), "{hint}");
    }
    for (span, seconds) in [
        ("-01:30:00", 5_400),
        ("-1h -30m", 5_400),
        ("1h30m ago", 5_400),
        ("-1.5h", 5_400),
        ("-1 day +02:00:00", 79_200),
    ] {
        assert_eq!(moment(span).expect(span), NOW_US - seconds * 1_000_000, "{span}");
    }
    assert_eq!(moment("1h30m").expect_err("the future").sqlstate.code(), "22023");
}
