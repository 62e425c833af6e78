//! Where operators end.

use quorate_syntax::operators::COMMENTS_MAX;
use quorate_syntax::tokens;
use sqlparser::tokenizer::Token;

fn cut_up(text: &str) -> Vec<Token> {
    let tokens = tokens::tokenize(text).expect(text);
    tokens.into_iter().map(|t| t.token).collect()
}

/// The tokens between `a` and `1`.
fn between(operators: &str) -> Vec<Token> {
    let mut tokens = cut_up(&format!("a{operators}1"));
    assert_eq!(tokens.pop(), Some(Token::Number("1".into(), false)), "{operators}");
    assert_eq!(tokens.remove(0), Token::make_word("a", None), "{operators}");
    tokens
}

#[test]
fn a_sign_behind_an_operator_is_no_part_of_it() {
    use Token::*;
    let operators = [
        (">", Gt),
        ("<", Lt),
        ("=", Eq),
        (">=", GtEq),
        ("<=", LtEq),
        ("<>", Neq),
        ("!=", Neq),
        ("*", Mul),
        ("/", Div),
        ("+", Plus),
        ("->", Arrow),
        ("->>", LongArrow),
        ("<<", ShiftLeft),
        (">>", ShiftRight),
        ("<->", TwoWayArrow),
    ];
    for (text, token) in operators {
        for (signs, more) in [("-", vec![Minus]), ("+", vec![Plus]), ("+-", vec![Plus, Minus])] {
            let wanted: Vec<_> = std::iter::once(token.clone()).chain(more).collect();
            assert_eq!(between(&format!("{text}{signs}")), wanted, "{text}{signs}");
        }
    }
    assert_eq!(between("-+"), [Minus, Plus]);
    assert_eq!(between("-+-"), [Minus, Plus, Minus]);
}

#[test]
fn an_operator_with_a_character_of_its_own_keeps_its_sign() {
    let custom = |text: &str| vec![Token::CustomBinaryOperator(text.into())];
    for text in ["||-", "%-", "~-", "&-", "|-", "&&+", "-|-", "@-#"] {
        assert_eq!(between(text), custom(text));
    }
    for (text, token) in [
        ("->", Token::Arrow),
        ("->>", Token::LongArrow),
        ("#-", Token::HashMinus),
        ("@-@", Token::AtDashAt),
        ("?-", Token::QuestionMarkDash),
        ("<->", Token::TwoWayArrow),
    ] {
        assert_eq!(between(text), [token]);
    }
    assert_eq!(between(">/"), custom(">/"), "it ends in no sign");
    assert!(tokens::tokenize("@-1").is_err());
}

#[test]
fn a_comment_ends_an_operator() {
    use Token::*;
    for (text, wanted) in [
        (">--c\n", vec![Gt]),
        ("||--don't\n", vec![StringConcat]),
        (">-/* - */", vec![Gt, Minus]),
        ("||/* 'c */", vec![StringConcat]),
        ("-/*c*/-/*d*/", vec![Minus, Minus]),
        ("<>--c\n-", vec![Neq, Minus]),
    ] {
        assert_eq!(between(text), wanted, "{text}");
    }
    assert_eq!(cut_up(&">--c\n".repeat(COMMENTS_MAX)), vec![Gt; COMMENTS_MAX]);
}

#[test]
fn places_are_those_of_the_text() {
    let text = "a>=-1||--é\n  'b'>-/*\n*/c '";
    let error = tokens::tokenize(text).expect_err("a quote too many");
    assert_eq!(error.position, Some(text.chars().count()));
    let text = &text[..text.len() - 2];
    let tokens = tokens::tokenize(text).expect("tokens");
    let shown: Vec<_> =
        tokens.iter().map(|t| tokens::text_of(text, std::slice::from_ref(t))).collect();
    assert_eq!(shown, ["a", ">=", "-", "1", "||", "'b'", ">", "-", "c"]);
}
