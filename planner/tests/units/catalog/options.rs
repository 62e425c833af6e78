//! Storage parameters of tables.

use quorate_ddl::tables::options::TableOptions;
use quorate_types::error::SqlResult;

fn seconds(text: &str) -> SqlResult<u64> {
    let mut options = TableOptions::default();
    options.take("gc_window", Some(text))?;
    Ok(options.gc_window_s.flatten().expect("a window"))
}

#[test]
fn a_window_is_a_number_of_seconds_or_an_interval() {
    for (text, expected) in
        [("90", 90), ("1 hour", 3_600), ("00:10:00", 600), ("2 days 1 minute", 172_860)]
    {
        assert_eq!(seconds(text).expect(text), expected);
    }
    for text in ["29", "29 seconds", "-1 hour", "soon", "", "11 years", "9999999999999999999"] {
        assert_eq!(seconds(text).expect_err(text).sqlstate.code(), "22023");
    }
}

#[test]
fn parameters_of_postgres_are_only_recorded_and_others_do_not_exist() {
    let mut options = TableOptions::default();
    for name in ["fillfactor", "AUTOVACUUM_enabled", "toast.autovacuum_enabled"] {
        options.take(name, Some("70")).expect(name);
    }
    assert_eq!(std::mem::take(&mut options.recordings).len(), 2, "there are no TOAST tables");
    assert_eq!(options, TableOptions::default());
    assert!(options.take("lifetime", Some("1")).is_err());
    assert!(options.take("oids", Some("true")).is_err());
    options.take("oids", Some("false")).expect("as it was long ago");
    options.take("GC_Window", None).expect("reset");
    assert_eq!(options.gc_window_s, Some(None));
    assert!(options.take("gc_window", Some("60")).is_err(), "it was said already");
    options.take("replicas", Some("5")).expect("five");
    options.take("constraints", Some("region=eu, zone=a")).expect("places");
    assert_eq!(options.replicas, Some(Some(5)));
    assert_eq!(options.constraints, Some(Some(String::from("region=eu,zone=a"))));
    for (name, value) in [("replicas", "0"), ("replicas", "many"), ("constraints", "eu")] {
        let error = TableOptions::default().take(name, Some(value)).expect_err(value);
        assert_eq!(error.sqlstate.code(), "22023", "{error:?}");
    }
}
