//! Properties of the parser, on generated bodies.

use proptest::prelude::*;
use quorate_catalog::routines::RoutineDef;
use quorate_types::error::SqlResult;

use crate::program::{Op, Program};

fn compile(body: &str) -> SqlResult<Program> {
    super::compile(&RoutineDef::anonymous(body))
}

/// Lists of statements in which `EXIT` and `CONTINUE` are allowed.
fn statements() -> impl Strategy<Value = String> {
    let simple = prop::sample::select(vec![
        "n := n + 1;",
        "NULL;",
        "EXIT;",
        "CONTINUE WHEN n > 1;",
        "EXIT top;",
        "RETURN;",
        "RAISE NOTICE 'end; % %%', n;",
        "SELECT CASE WHEN n > 0 THEN 1 ELSE 2 END INTO n;",
        "PERFORM $q$ begin; $q$; -- exception when\n",
        "/* end; /* ; */ */",
    ])
    .prop_map(String::from);
    simple.prop_recursive(5, 60, 3, |inner| {
        let forms = prop::sample::select(vec![
            "@ @",
            "IF n > 1 THEN @ ELSIF CASE WHEN true THEN false END THEN @ END IF;",
            "CASE n WHEN 1, 2 THEN @ ELSE @ END CASE;",
            "FOR i IN REVERSE 1..n BY 2 LOOP @ END LOOP; @",
            "WHILE n < 3 LOOP @ END LOOP; @",
            "DECLARE BEGIN @ END; @",
            "DECLARE m int := n; BEGIN @ EXCEPTION WHEN others THEN @ END;",
        ]);
        (forms, inner.clone(), inner).prop_map(|(form, first, second)| {
            form.replacen('@', &first, 1).replacen('@', &second, 1)
        })
    })
}

fn body(statements: &str) -> String {
    format!("DECLARE n int; BEGIN <<top>> LOOP {statements} END LOOP top; END")
}

/// Follows all jumps. Each instruction must always be reached under the same number of handlers.
fn check_flow(program: &Program) {
    let (mut depths, mut left) = (vec![None; program.code.len()], vec![(0, 0_usize)]);
    while let Some((at, depth)) = left.pop() {
        if let Some(known) = depths[at].replace(depth) {
            assert_eq!(known, depth, "instruction {at}");
            continue;
        }
        match &program.code[at].op {
            Op::Jump(to) => left.push((*to, depth)),
            Op::JumpUnless(_, to) | Op::Next { done: to, .. } => {
                left.extend([(*to, depth), (at + 1, depth)])
            }
            Op::Try(handlers) => left.extend(
                handlers.conditions.iter().map(|(_, to)| (*to, depth)).chain([(at + 1, depth + 1)]),
            ),
            Op::EndTry => left.push((at + 1, depth.checked_sub(1).expect("a block is open"))),
            Op::Return(_) | Op::Fail(..) => {}
            _ => left.push((at + 1, depth)),
        }
    }
    assert!(matches!(depths.last(), Some(None | Some(0))));
}

proptest! {

    #[test]
    fn every_path_leaves_the_blocks_that_it_enters(statements in statements()) {
        check_flow(&compile(&body(&statements)).expect(&statements));
    }

    #[test]
    fn a_damaged_body_is_refused_or_sound(
        statements in statements(),
        place in any::<prop::sample::Index>(),
        removed in 0..12_usize,
        added in "[a-z;'\"$.<>(é ]{0,3}",
    ) {
        let mut text = body(&statements);
        let start = place.index(text.len());
        text.replace_range(start..text.len().min(start + removed), &added);
        compile(&text).iter().for_each(check_flow);
    }
}

#[test]
fn deep_nesting_needs_no_large_stack() {
    let depth = 2_000;
    check_flow(
        &compile(&body(&format!("{}{}", "IF true THEN ".repeat(depth), "END IF;".repeat(depth))))
            .unwrap(),
    );
}
