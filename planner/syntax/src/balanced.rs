//! Long lists of conditions as shallow trees.

use quorate_types::watchdog;

/// Joins the items in their order into a tree of logarithmic depth; `None` if there are none. A
/// chain would overflow the stack of any code that walks, clones or drops it.
pub fn balanced<T>(mut items: Vec<T>, join: impl Fn(T, T) -> T) -> Option<T> {
    while items.len() > 1 {
        let mut rest = items.into_iter();
        items = Vec::with_capacity(rest.len().div_ceil(2));
        while let Some(left) = rest.next() {
            watchdog::step();
            items.push(match rest.next() {
                Some(right) => join(left, right),
                None => left,
            });
        }
    }
    items.pop()
}
