//! The names of SQL as those of XML.

use proptest::prelude::*;
use quorate_syntax::standard_xml::{escaped_name, unescaped_name};

proptest! {
    #[test]
    fn a_name_comes_back(name in "[_x:.1 aé€😀]{0,6}", fully: bool) {
        prop_assert_eq!(unescaped_name(&escaped_name(&name, fully)), name);
    }
}
