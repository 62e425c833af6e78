//! The target of `ON CONFLICT` as a name.

use quorate_syntax::inference::Inference;

#[test]
fn a_name_tells_what_was_asked_for() {
    let parts = vec![String::from("lower(\"a b\")"), String::from("c")];
    for condition in [None, Some(String::from("d = 'x,\u{e4}'"))] {
        let inference = Inference { parts: parts.clone(), condition };
        assert_eq!(Inference::of_name(&inference.name()), Some(inference));
    }
    assert_eq!(Inference::of_name("t_pkey"), None);
}
