//! The scalars that a document must have for a path to find something in it.

use super::tree::{Expr, Path, Step};
use crate::json::Json;

/// The keys that lead to a scalar, through any arrays, and the scalar.
type Required<'p> = Vec<(Vec<&'p str>, &'p Json)>;

/// The keys that lead to the items of an expression, if they are known.
type Keys<'p> = Option<Vec<&'p str>>;

impl Path {
    /// What a document must have if the path returns true, or else if it returns any item.
    pub fn required(&self, returns_true: bool) -> Required<'_> {
        let mut all = Vec::new();
        match returns_true {
            true => of_condition(&self.expr, &None, &mut all),
            false => drop(of_items(&self.expr, &None, &mut all)),
        }
        all
    }
}

fn of_items<'p>(expr: &'p Expr, current: &Keys<'p>, all: &mut Required<'p>) -> Keys<'p> {
    match expr {
        Expr::Root => Some(Vec::new()),
        Expr::Current => current.clone(),
        Expr::Steps(start, steps) => {
            let mut keys = of_items(start, current, all);
            for step in steps {
                match step {
                    Step::Key(key) => keys.iter_mut().for_each(|path| path.push(key)),
                    Step::AnyElement | Step::Elements(_) => {}
                    Step::Filter(condition) => of_condition(condition, &keys, all),
                    _ => keys = None,
                }
            }
            keys
        }
        _ => None,
    }
}

fn of_condition<'p>(expr: &'p Expr, current: &Keys<'p>, all: &mut Required<'p>) {
    match expr {
        Expr::Binary(a, "&&", b) => {
            [a, b].into_iter().for_each(|expr| of_condition(expr, current, all))
        }
        Expr::Binary(a, "==", b) => {
            if let (Expr::Literal(scalar), items) | (items, Expr::Literal(scalar)) = (&**a, &**b) {
                let keys = of_items(items, current, all);
                all.extend(keys.map(|keys| (keys, scalar)));
            }
        }
        Expr::Exists(items) => drop(of_items(items, current, all)),
        _ => {}
    }
}
