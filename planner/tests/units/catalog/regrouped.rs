//! The texts that releases before format 43 parsed differently.

use quorate_planner::upgrade::regrouped::in_text as regrouped_word;

#[test]
fn texts_with_another_meaning_are_found() {
    let others = ["@ a - b", "a ~ 'b' || c", "2 ^ -a ^ 2", "trim(leading a, 'c')", "bit '101'"];
    for sql in others {
        assert!(regrouped_word(sql).is_some(), "{sql}");
    }
    for sql in ["a - -1", "a ~ 'b' AND c", "(@ a) - b", "f(trim(leading 'c' FROM a), 1)"] {
        assert_eq!(regrouped_word(sql), None, "{sql}");
    }
}
