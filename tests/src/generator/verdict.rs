//! Whether two answers are the same, a refusal, PostgreSQL's own freedom, or a difference.

use super::answer::{Answer, HANG, LOST, type_name};
use super::tree::{Node, Role};
use super::types::Type;
use crate::binary::oid;

/// Something that PostgreSQL does not promise, so that another answer is right too.
#[derive(Debug, PartialEq, Eq)]
pub struct Freedom {
    /// A few words for reports.
    pub name: &'static str,
    /// Why no answer is the only right one.
    pub reason: &'static str,
    /// What the generator does about it.
    pub kept_out_by: &'static str,
}

/// Everything in which answers may differ.
pub const FREEDOMS: &[Freedom] = &[
    ERROR_OR_ROWS,
    WHICH_ERROR,
    EQUAL_VALUES,
    Freedom {
        name: "order among ties",
        reason: "rows that ORDER BY does not tell apart come in the order of the plan",
        kept_out_by: "every ORDER BY ends with all columns; without one rows are compared sorted",
    },
    Freedom {
        name: "equal rows in two windows",
        reason: "each window puts them in an order of its own, so their values pair by the plan",
        kept_out_by: "a select list over rows that may be equal has one window at most",
    },
    Freedom {
        name: "last digit of a float sum",
        reason: "floats are added in the order of the plan",
        kept_out_by: "only whole numbers are added as floats, and those sums are exact",
    },
    Freedom {
        name: "row kept by DISTINCT ON or LIMIT",
        reason: "of rows that ORDER BY does not tell apart the plan's first one is kept",
        kept_out_by: "the order is total, so rows that are tied are equal",
    },
    EARLY_CONSTANTS,
    REFUSED_THERE,
    LAST_DIGIT,
    AMBIGUOUS,
    STILL_OPEN,
    LONE_ESCAPE,
    WHICH_TIME_CODE,
    STRICTER,
    OWN_OIDS,
    NULL_FLAG,
    CONSTANT_KEYS,
];

/// `SELECT coalesce(1, a) + 1 FROM t GROUP BY ROLLUP (coalesce(1, a))`
pub const CONSTANT_KEYS: Freedom = Freedom {
    name: "an expression around a key of ROLLUP that has constants",
    reason: "PostgreSQL 15 looks for keys after it has worked constants out, and so by its plan",
    kept_out_by: "such keys have no constants",
};

/// Statements with one possible meaning, which Quorate gives them.
pub const STRICTER: Freedom = Freedom {
    name: "what PostgreSQL refuses though its meaning is plain",
    reason: "it forgets the type of a row beside a subquery or in nullif, does not take a row for \
             grouped whose columns all are, nor a grouped expression in a subquery, knows position \
             of bytes by that name alone, refuses COLLATE \"C\" of what is no text, and has \
             citext in a schema, where ours is built in",
    kept_out_by: "these errors of PostgreSQL are no answers to compare with",
};

/// `('{1,NULL}'::int[])[1:1]` in binary.
pub const NULL_FLAG: Freedom = Freedom {
    name: "the flag for NULLs of an array in binary",
    reason: "PostgreSQL leaves it set in what is made of an array that had one",
    kept_out_by: "rows that differ in nothing else are not compared",
};

/// `pg_typeof` in binary.
pub const OWN_OIDS: Freedom = Freedom {
    name: "the oid of a type that a user made",
    reason: "each database counts its own",
    kept_out_by: "where such an oid is given in binary, the rows are not compared",
};

/// `extract(day from '2024-01-01')`, `- $1`
pub const AMBIGUOUS: Freedom = Freedom {
    name: "a call whose untyped argument fits several types",
    reason: "PostgreSQL refuses it as ambiguous; Quorate has always taken a timestamp or a float",
    kept_out_by: "its 42725 for a call with untyped arguments is no answer to compare with",
};

/// `SELECT * FROM (SELECT '2024-01-01' AS day) x WHERE day = current_date`
pub const STILL_OPEN: Freedom = Freedom {
    name: "an untyped text or parameter that PostgreSQL has taken for text",
    reason: "PostgreSQL refuses it beside another type; Quorate reads it as if it were cast",
    kept_out_by: "an error there that names text beside another type is no answer to compare with",
};

/// `'b' LIKE 'a\'`
pub const LONE_ESCAPE: Freedom = Freedom {
    name: "a LIKE pattern that ends in a lone escape",
    reason: "PostgreSQL fails for texts that match up to there; Quorate refuses a constant, and \
             takes the escape in a value for itself",
    kept_out_by: "22025 where the other has rows is no difference",
};

/// `'20'::date` is 22008 or 22007.
pub const WHICH_TIME_CODE: Freedom = Freedom {
    name: "the code of a text that is no date, time or interval",
    reason: "22007, 22008 or 22015, by how far PostgreSQL's parser comes; Quorate's differs",
    kept_out_by: "these three count as one",
};

/// What a function of the C library gives.
pub const LAST_DIGIT: Freedom = Freedom {
    name: "last digit of roots, logarithms and angles",
    reason: "PostgreSQL gives what the C library does, which changes from release to release, and \
             rounds a power of a numeric twice",
    kept_out_by: "fifteen digits count where such functions are called, of a power all but one",
};

/// An expression without columns fails though there is no row.
pub const EARLY_CONSTANTS: Freedom = Freedom {
    name: "constants worked out early",
    reason: "1/0 that no row reaches fails only if the planner comes across it",
    kept_out_by: "errors count only where there are rows",
};

/// PostgreSQL says that it does not support what Quorate does.
pub const REFUSED_THERE: Freedom = Freedom {
    name: "what PostgreSQL does not support",
    reason: "a FULL JOIN on conditions that neither sort nor hash, for instance",
    kept_out_by: "its 0A000 is no answer to compare with",
};

/// One server fails where the other has rows.
pub const ERROR_OR_ROWS: Freedom = Freedom {
    name: "error that a plan may avoid",
    reason: "the order of conditions, joins and rows decides for which rows an expression is \
             computed, and whether an UPDATE of keys meets one that is still there",
    kept_out_by: "it counts in statements that compute each expression once for each row",
};

/// Both fail, for different reasons.
pub const WHICH_ERROR: Freedom = Freedom {
    name: "which of several errors comes first",
    reason: "the order in which expressions are looked at and computed is the planner's",
    kept_out_by: "it counts in statements with a single function",
};

/// One of several values that are equal.
pub const EQUAL_VALUES: Freedom = Freedom {
    name: "which of several equal values is shown",
    reason: "1.0 = 1.00 and '1 day' = '24:00:00': a group shows one of them, min and max too",
    kept_out_by: "it is ignored where values are grouped, compared or cut off",
};

/// The type of a row without a name.
const RECORD: u32 = 2249;

const TIME_CODES: [&str; 3] = ["22007", "22008", "22015"];

/// Kinds of differences, the most harmful first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// No answer: the statement hangs, or the connection breaks.
    Broken,
    /// Other rows, or another number of rows changed.
    Rows,
    /// An internal error.
    Internal,
    /// An error where PostgreSQL has none.
    Fails,
    /// Rows where PostgreSQL refuses.
    Accepts,
    /// Other types of columns.
    Types,
    /// Other names of columns.
    Names,
    /// Another SQLSTATE.
    Codes,
}

impl Kind {
    /// The kinds that fail `make test` and `make soak`. A long run still finds some of the others.
    pub const HARMFUL: [Kind; 3] = [Kind::Broken, Kind::Rows, Kind::Internal];
}

/// The result of comparing two answers.
#[derive(Clone, Debug, PartialEq)]
pub enum Verdict {
    /// The answers are the same.
    Same,
    /// Quorate says that it does not support this.
    Refused(String),
    /// The answers differ in something that PostgreSQL does not guarantee.
    Free(&'static Freedom),
    /// The answers differ. The text describes the difference as far as the answers reveal it.
    Differs(Kind, String),
}

impl Verdict {
    /// Whether it is a difference.
    pub fn is_difference(&self) -> bool {
        matches!(self, Verdict::Differs(..))
    }
}

/// Compares PostgreSQL's answer to a statement with ours.
pub fn judge(statement: &Node, theirs: &Answer, ours: &Answer) -> Verdict {
    let (their_code, our_code) = (theirs.code(), ours.code());
    match (their_code, our_code) {
        ("", "") => return judge_rows(statement, theirs, ours),
        (HANG | LOST | "57014" | "25P02", _) => return Verdict::Same,
        (_, "0A000") => return Verdict::Refused(pattern(&message(ours))),
        (_, HANG | LOST | "57014" | "57P03") => {
            return Verdict::Differs(
                Kind::Broken,
                format!("{our_code} {}", pattern(&message(ours))),
            );
        }
        _ if their_code == our_code => return Verdict::Same,
        _ => {}
    }
    if let Some(freedom) = freedom_of_codes(statement, theirs, our_code) {
        return Verdict::Free(freedom);
    }
    let is_of_values = |code: &str| code.starts_with("22") || code == "54000";
    if (theirs.is_empty() && is_of_values(our_code))
        || (ours.is_empty() && is_of_values(their_code))
    {
        return Verdict::Free(&EARLY_CONSTANTS);
    }
    let (kind, freedom, is_certain) = match (their_code, our_code) {
        (_, code) if code.starts_with("XX") => (Kind::Internal, &ERROR_OR_ROWS, true),
        ("", _) => (Kind::Fails, &ERROR_OR_ROWS, reaches_all(statement)),
        (_, "") => (Kind::Accepts, &ERROR_OR_ROWS, reaches_all(statement)),
        _ if calls(statement) > 1 || !reaches_all(statement) => return Verdict::Free(&WHICH_ERROR),
        // Of several rows one is looked at first, which fails in its own way.
        (their, our) if is_of_values(their) && is_of_values(our) && reads(statement) => {
            return Verdict::Free(&WHICH_ERROR);
        }
        // Of several rows or columns one is looked at first.
        (their, our)
            if their.starts_with("23")
                && (our.starts_with("23") || is_of_values(our) && !is_one_row(statement)) =>
        {
            return Verdict::Free(&WHICH_ERROR);
        }
        // Quorate is done with the rows that it writes before it looks at RETURNING.
        (their, our)
            if statement.has("RETURNING")
                && matches!((&their[..2], &our[..2]), ("22", "23") | ("42", "22")) =>
        {
            return Verdict::Free(&WHICH_ERROR);
        }
        _ => (Kind::Codes, &WHICH_ERROR, true),
    };
    // While keys change one after the other, whether two are briefly equal depends on the order.
    let is_passing = [their_code, our_code].contains(&"23505") && statement.has("UPDATE");
    let hangs_on_plan =
        |code: &str| code.is_empty() || is_of_values(code) || ["21", "23"].contains(&&code[..2]);
    if (!is_certain || is_passing) && hangs_on_plan(their_code) && hangs_on_plan(our_code) {
        return Verdict::Free(freedom);
    }
    let answer = if our_code.is_empty() { theirs } else { ours };
    let their_code = if their_code.is_empty() { "rows" } else { their_code };
    let our_code = if our_code.is_empty() { "rows" } else { our_code };
    Verdict::Differs(kind, format!("{their_code} → {our_code} {}", pattern(&message(answer))))
}

/// What lets two answers differ in their codes, whatever the plans.
fn freedom_of_codes(statement: &Node, theirs: &Answer, our_code: &str) -> Option<&'static Freedom> {
    Some(match (theirs.code(), our_code) {
        ("0A000", _) => &REFUSED_THERE,
        ("42725", _) if is_untyped(&message(theirs)) => &AMBIGUOUS,
        ("42883" | "42804" | "42P18" | "42P08", code)
            if (code.is_empty() || code.starts_with("22")) && is_still_open(&message(theirs)) =>
        {
            &STILL_OPEN
        }
        _ if is_stricter(statement, &message(theirs)) => &STRICTER,
        ("42P18" | "42P08", code) if code.starts_with('2') || code == "42883" => &STILL_OPEN,
        // Quorate looks columns up before it reads literals and names of types.
        ("22P02" | "42704", "42703") => &WHICH_ERROR,
        ("22025", "") if message(theirs).starts_with("LIKE") => &LONE_ESCAPE,
        ("", "22025") => &LONE_ESCAPE,
        (their, our) if TIME_CODES.contains(&their) && TIME_CODES.contains(&our) => {
            &WHICH_TIME_CODE
        }
        _ => return None,
    })
}

fn judge_rows(statement: &Node, theirs: &Answer, ours: &Answer) -> Verdict {
    let changed = |answer: &Answer| answer.tag.clone();
    let their_types: Vec<u32> = theirs.columns.iter().map(|column| column.oid).collect();
    let our_types: Vec<u32> = ours.columns.iter().map(|column| column.oid).collect();
    if !same_rows(statement, theirs, ours) || changed(theirs) != changed(ours) {
        let is_cut = theirs.rows.len() != ours.rows.len();
        let is_equal = sorted(theirs.plain_rows()) == sorted(ours.plain_rows());
        if is_equal && !is_cut && their_types == our_types && chooses(statement) {
            return Verdict::Free(&EQUAL_VALUES);
        }
        let near = |answer: &Answer| sorted(answer.rounded_rows());
        if their_types == our_types && calls_library(statement) && near(theirs) == near(ours) {
            return Verdict::Free(&LAST_DIGIT);
        }
        if their_types == our_types && differ_in_last_digit_of_power(statement, theirs, ours) {
            return Verdict::Free(&LAST_DIGIT);
        }
        if their_types == our_types && !is_cut && has_own_oid(theirs) {
            return Verdict::Free(&OWN_OIDS);
        }
        if their_types == our_types && differ_in_null_flag(theirs, ours) {
            return Verdict::Free(&NULL_FLAG);
        }
        if their_types == our_types || !is_equal {
            return Verdict::Differs(Kind::Rows, String::new());
        }
    }
    if their_types != our_types {
        let pairs = their_types.iter().zip(&our_types).filter(|(their, our)| their != our);
        if statement.sql().contains("nullif(") && pairs.clone().all(|(their, _)| *their == RECORD) {
            return Verdict::Free(&STRICTER);
        }
        let mut pairs: Vec<String> = pairs
            .map(|(their, our)| format!("{} → {}", type_name(*their), type_name(*our)))
            .collect();
        pairs.sort();
        pairs.dedup();
        pairs.truncate(1);
        return Verdict::Differs(Kind::Types, pairs.join(", "));
    }
    if let Some(pair) = theirs.names().iter().zip(ours.names()).find(|(their, our)| *their != our) {
        return Verdict::Differs(Kind::Names, names_differ(pair.0, pair.1));
    }
    Verdict::Same
}

/// The reason why two names differ, as far as the names reveal it; else empty.
fn names_differ(their: &str, our: &str) -> String {
    let is_type = |name: &str| name == "bpchar" || Type::all().any(|ty| ty.sql() == name);
    match (their, our) {
        _ if our.starts_with(their) && their.len() == 63 => "not cut to 63 bytes".into(),
        _ if is_type(their) && is_type(our) => "named after another cast".into(),
        ("?column?", _) | (_, "?column?") => format!("{their} → {our}"),
        _ => String::new(),
    }
}

fn same_rows(statement: &Node, theirs: &Answer, ours: &Answer) -> bool {
    if sorted(theirs.rows.clone()) != sorted(ours.rows.clone()) {
        return false;
    }
    // Equal rows may change places even in a total order, if they look different.
    !statement.is_ordered() || theirs.plain_rows() == ours.plain_rows()
}

fn sorted(mut rows: Vec<Vec<Option<String>>>) -> Vec<Vec<Option<String>>> {
    rows.sort();
    rows
}

/// Whether one of several equal values may stand for all of them.
fn chooses(statement: &Node) -> bool {
    let labels = statement.labels(false);
    let choosing = [
        "DISTINCT",
        "DISTINCT ON",
        "GROUP BY",
        "UNION",
        "EXCEPT",
        "INTERSECT",
        "EXCEPT ALL",
        "INTERSECT ALL",
        "LIMIT",
        "OFFSET",
        "FETCH",
        "OVER",
        "scalar subquery",
    ];
    let compares = ["greatest", "{min", "percentile", "mode()", "DISTINCT {T}"];
    labels.iter().any(|label| {
        choosing.contains(label) || compares.iter().any(|function| label.contains(function))
    })
}

/// A verdict on rows that these statements have written, perhaps with results of the C library.
pub fn after(earlier: &[Node], verdict: Verdict, theirs: &Answer, ours: &Answer) -> Verdict {
    let is_near = matches!(verdict, Verdict::Differs(Kind::Rows, _))
        && earlier.iter().any(calls_library)
        && theirs.rounded_rows() == ours.rounded_rows();
    if is_near { Verdict::Free(&LAST_DIGIT) } else { verdict }
}

/// Whether a function of the C library has a part in the result.
fn calls_library(statement: &Node) -> bool {
    const FUNCTIONS: [&str; 4] = ["cbrt", "{sin|", "atan2", "({f8} ^"];
    let is_one = |label: &&str| FUNCTIONS.iter().any(|function| label.contains(function));
    statement.labels(false).iter().any(is_one)
}

fn differ_in_last_digit_of_power(statement: &Node, theirs: &Answer, ours: &Answer) -> bool {
    let cut = |answer: &Answer| {
        let mut rows = answer.rows.clone();
        for (cell, column) in rows.iter_mut().flat_map(|row| row.iter_mut().zip(&answer.columns)) {
            cell.iter_mut()
                .filter(|_| column.oid == oid::NUMERIC)
                .for_each(|digits| _ = digits.pop());
        }
        sorted(rows)
    };
    let differ = sorted(theirs.rows.clone()) != sorted(ours.rows.clone());
    statement.has("power({num}, {num})") && differ && cut(theirs) == cut(ours)
}

/// Whether every expression is computed once for every row, whatever the plan.
fn reaches_all(statement: &Node) -> bool {
    const PLAIN: [&str; 5] = ["order", "INSERT", "UPDATE", "RETURNING", "VALUES"];
    let is_plain = |label: &&str| {
        let chooses = ["CASE", "coalesce", " AND ", " OR ", " IN ", "IN (", "ANY", "BETWEEN"];
        PLAIN.contains(label) || (label.contains('{') && !chooses.iter().any(|c| label.contains(c)))
    };
    // A call with a NULL argument may be worked out without its other arguments.
    let gives_null = ["NULL", "nullif(", " -> ", " ->> ", " #> ", " #>> "];
    let is_spared =
        calls(statement) > 1 && gives_null.iter().any(|text| statement.sql().contains(text));
    // So may an order that distinguishes no rows.
    let sorts_by_call = statement.sql().split("ORDER BY").skip(1).any(|keys| keys.contains('('));
    statement.labels(false).iter().all(is_plain) && !is_spared && !sorts_by_call
}

/// Whether a `regtype` in binary is beyond PostgreSQL's own, which are below 0x4000.
fn has_own_oid(answer: &Answer) -> bool {
    const REGTYPE: u32 = 2206;
    let mut cells = answer.rows.iter().flat_map(|row| row.iter().zip(&answer.columns));
    let is_made = |bytes: &str| bytes.starts_with('[') && bytes >= "[00, 00, 40";
    cells.any(|(value, column)| column.oid == REGTYPE && value.as_deref().is_some_and(is_made))
}

/// See [`STRICTER`].
fn is_stricter(statement: &Node, message: &str) -> bool {
    let has = |text| statement.sql().contains(text);
    message == "subquery has too few columns" && has("::text)::pair")
        || message.contains(" record") && has("nullif(")
        || message.contains(".*\" must appear in the GROUP BY clause")
        || message.starts_with("subquery uses ungrouped column") && groups_by_a_call(statement)
        || message.starts_with("function strpos(bytea")
        || message.starts_with("collations are not supported by type")
        || message == "type \"citext\" does not exist"
}

fn groups_by_a_call(statement: &Node) -> bool {
    let is_call = |list: &str| list.split(')').next().is_some_and(|first| first.contains('('));
    statement.sql().split("GROUP BY").skip(1).any(is_call)
}

/// Whether two answers are the same but for [`NULL_FLAG`], the second of an array's numbers.
fn differ_in_null_flag(theirs: &Answer, ours: &Answer) -> bool {
    const FLAG: usize = "[00, 00, 00, 01, 00, 00, 00, 0".len();
    let without = |answer: &Answer| {
        let mut rows = answer.rows.clone();
        for (cell, column) in rows.iter_mut().flat_map(|row| row.iter_mut().zip(&answer.columns)) {
            let is_array = type_name(column.oid).ends_with("[]");
            if let Some(bytes) = cell.as_mut().filter(|text| is_array && text.starts_with("[00, "))
            {
                bytes.replace_range(FLAG..=FLAG, "0");
            }
        }
        sorted(rows)
    };
    sorted(theirs.rows.clone()) != sorted(ours.rows.clone()) && without(theirs) == without(ours)
}

/// "function date_part(unknown, unknown) is not unique"
fn is_untyped(message: &str) -> bool {
    message.contains("unknown")
}

/// What PostgreSQL says of a text that no longer takes the type of what is beside it.
fn is_still_open(message: &str) -> bool {
    let names = |kind: &str| message.split([' ', ':']).any(|word| word == kind);
    message.starts_with("could not determine data type of parameter")
        || message.starts_with("could not determine polymorphic type")
        || message.starts_with("inconsistent types deduced for parameter")
        || (message.starts_with("operator does not exist") && names("text"))
        || (message.ends_with("cannot be matched") && names("text"))
        || message.ends_with("but expression is of type text")
}

/// Whether it is an INSERT of a single row.
fn is_one_row(statement: &Node) -> bool {
    let sql = statement.sql();
    sql.starts_with("INSERT") && !sql.contains("SELECT") && !sql.contains("), (")
}

/// Whether it reads rows of a table.
fn reads(statement: &Node) -> bool {
    !statement.tables().is_empty()
}

/// How many functions and operators there are.
fn calls(statement: &Node) -> usize {
    let here = match statement {
        Node::Tree(Role::Expression(_), label, _) => usize::from(label.contains('{')),
        _ => 0,
    };
    here + match statement {
        Node::Tree(_, _, parts) => parts.iter().map(calls).sum::<usize>(),
        Node::List(list) => list.items.iter().map(calls).sum(),
        _ => 0,
    }
}

fn message(answer: &Answer) -> String {
    answer.error.as_ref().map_or_else(String::new, |(_, message)| message.clone())
}

/// A message without what changes from statement to statement: what is quoted, and numbers.
fn pattern(message: &str) -> String {
    const CHARS_MAX: usize = 100;
    let mut pattern = String::new();
    let mut quote = None;
    for c in message.lines().next().unwrap_or_default().chars() {
        match quote {
            Some(open) if c == open => {
                quote = None;
                pattern.push('…');
            }
            Some(_) => continue,
            // Not the apostrophe of "don't".
            None if c == '\'' && pattern.ends_with(char::is_alphanumeric) => {}
            None if c == '"' || c == '\'' || c == '`' => quote = Some(c),
            None if c.is_ascii_digit() && pattern.ends_with('#') => continue,
            None if c.is_ascii_digit() => {
                pattern.push('#');
                continue;
            }
            None => {}
        }
        pattern.push(c);
    }
    pattern.chars().take(CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generator::answer::Column;

    fn answer(types: &[u32], rows: &[&[&str]]) -> Answer {
        let columns = types.iter().map(|oid| Column { name: "a".into(), oid: *oid }).collect();
        let row = |row: &&[&str]| row.iter().map(|text| Some((*text).to_owned())).collect();
        let rows: Vec<_> = rows.iter().map(row).collect();
        let tag = format!("SELECT {}", rows.len());
        Answer { columns, rows, tag, error: None }
    }

    fn failure(code: &str) -> Answer {
        Answer { error: Some((code.into(), "column \"x1\" of 12".into())), ..Answer::default() }
    }

    fn statement(label: &'static str) -> Node {
        Node::Tree(Role::Query, label, vec!["SELECT".into()])
    }

    #[test]
    fn rows_may_change_places_unless_they_are_ordered() {
        let (one, other) =
            (answer(&[oid::INT4], &[&["1"], &["2"]]), answer(&[oid::INT4], &[&["2"], &["1"]]));
        assert_eq!(judge(&statement(""), &one, &other), Verdict::Same);
        assert!(judge(&statement("order"), &one, &other).is_difference());
    }

    #[test]
    fn equal_values_may_stand_for_each_other_in_groups_only() {
        let (one, other) =
            (answer(&[oid::NUMERIC], &[&["1.0"]]), answer(&[oid::NUMERIC], &[&["1"]]));
        assert_eq!(judge(&statement("GROUP BY"), &one, &other), Verdict::Free(&EQUAL_VALUES));
        assert!(judge(&statement(""), &one, &other).is_difference());
    }

    #[test]
    fn errors_count_where_every_row_reaches_them() {
        let rows = answer(&[oid::INT4], &[&["1"]]);
        let kind = |label, theirs: &Answer, ours: &Answer| judge(&statement(label), theirs, ours);
        assert_eq!(kind("WHERE", &rows, &failure("22012")), Verdict::Free(&ERROR_OR_ROWS));
        assert!(kind("", &rows, &failure("22012")).is_difference());
        assert!(kind("WHERE", &rows, &failure("XX000")).is_difference());
        let none = answer(&[oid::INT4], &[]);
        assert_eq!(kind("", &none, &failure("22012")), Verdict::Free(&EARLY_CONSTANTS));
        let refusal = Verdict::Refused("column \"…\" of #".into());
        assert_eq!(kind("", &rows, &failure("0A000")), refusal);
    }
}
