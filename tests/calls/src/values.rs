//! Values as the input functions of their types read them.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use quorate_types::{PgType, Simple};

use crate::Form;

/// Everyday values of each type, and the words that some arguments must be.
pub static ORDINARY: LazyLock<Values> =
    LazyLock::new(|| Values::parse(include_str!("ordinary.txt")));

/// Lists of values. A paragraph of their file begins with a line of keys, and has a value in each
/// other line, where `∅` is the empty text. A key is a type, or a function and the number of an
/// argument, such as `date_trunc/1`. Paragraphs with the same key add to its list.
#[derive(Debug)]
pub struct Values(BTreeMap<&'static str, Vec<&'static str>>);

/// The key of a type.
pub fn name_of(ty: PgType) -> String {
    match ty {
        PgType::Simple(Simple::Collated(_)) => String::from("collated"),
        PgType::Simple(Simple::Row(_)) => String::from("pair"),
        PgType::Numeric(Some(_)) | PgType::Char(Some(_)) | PgType::Byte => ty.to_string(),
        PgType::Array(element) if !element.is_vector() => name_of(element.ty()) + "[]",
        _ => ty.typname().to_owned(),
    }
}

impl Values {
    /// Reads a file. Its first paragraph is a comment.
    pub fn parse(file: &'static str) -> Self {
        let mut lists = BTreeMap::<_, Vec<_>>::new();
        for paragraph in file.split("\n\n").skip(1) {
            let (keys, values) = paragraph.split_once('\n').expect("a paragraph has values");
            let values = values.lines().map(|value| if value == "∅" { "" } else { value });
            for key in keys.split(' ') {
                lists.entry(key).or_default().extend(values.clone());
            }
        }
        Self(lists)
    }

    /// The values of a type.
    pub fn of_type(&self, ty: PgType) -> &[&'static str] {
        self.0.get(name_of(ty).as_str()).map_or(&[], Vec::as_slice)
    }

    /// The words that an argument must be, if it is a text of some small language.
    pub fn words(&self, form: &Form, place: usize) -> Option<&[&'static str]> {
        let listed = self.0.get(format!("{}/{}", form.name, place + 1).as_str())?;
        (form.args[place] == PgType::Text || form.args[place] == PgType::Name).then_some(listed)
    }

    /// The values for an argument.
    pub fn of_argument(&self, form: &Form, place: usize) -> &[&'static str] {
        self.words(form, place).unwrap_or_else(|| self.of_type(form.args[place]))
    }

    /// At most so many lists of arguments, spread evenly over all combinations of the values.
    pub fn combinations(&self, form: &Form, count_max: usize) -> Vec<Vec<&'static str>> {
        /// A prime that is greater than the length of any list.
        const STRIDE: u128 = 1_000_003;
        let lists = Vec::from_iter((0..form.args.len()).map(|place| self.of_argument(form, place)));
        let all: u128 = lists.iter().map(|list| list.len() as u128).product();
        let combination = |number: u128| {
            let mut rest = number * STRIDE % all;
            let pick = |list: &&[&'static str]| {
                let value = list[(rest % list.len() as u128) as usize];
                rest /= list.len() as u128;
                value
            };
            lists.iter().map(pick).collect()
        };
        (0..all).take(count_max).map(combination).collect()
    }
}
