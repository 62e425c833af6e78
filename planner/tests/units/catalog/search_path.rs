//! The setting `search_path`.

use quorate_catalog::CatalogSnapshot;
use quorate_catalog::names::search_path::SearchPath;

#[test]
fn a_path_is_a_list_of_names() {
    let catalog = CatalogSnapshot::default();
    let there = |text: &str| {
        let path = SearchPath::parse(text)?.in_catalog(&catalog, "quorate");
        Some(path.join(" "))
    };
    assert_eq!(SearchPath::parse("\"$user\", public"), Some(SearchPath::default()));
    assert_eq!(there(""), Some(String::new()));
    assert_eq!(there("nowhere, PUBLIC, public"), Some("public".into()));
    assert_eq!(there("\"PUBLIC\""), Some(String::new()));
    assert_eq!(there("information_schema,public"), Some("information_schema public".into()));
    for wrong in ["a b", "a,", ",", "\"a", "a\"b\""] {
        assert_eq!(SearchPath::parse(wrong), None, "{wrong}");
    }
}
