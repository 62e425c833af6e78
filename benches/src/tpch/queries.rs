//! The 22 queries: the templates of `tpchgen`, with the specification's validation parameters.

/// The number of queries.
pub(super) const COUNT: u8 = 22;

/// Removes the view that an interrupted query 15 has left.
pub(super) const DROP_VIEW: &str = "DROP VIEW IF EXISTS revenue0";

/// The parameters of each query, separated by commas. Query 11 has one more, which depends on the
/// scale.
const PARAMETERS: [&str; COUNT as usize] = [
    "90",
    "15,BRASS,EUROPE",
    "BUILDING,1995-03-15",
    "1993-07-01",
    "ASIA,1994-01-01",
    "1994-01-01,0.06,24",
    "FRANCE,GERMANY",
    "BRAZIL,AMERICA,ECONOMY ANODIZED STEEL",
    "green",
    "1993-10-01",
    "GERMANY",
    "MAIL,SHIP,1994-01-01",
    "special,requests",
    "1995-09-01",
    "1996-01-01",
    "Brand#45,MEDIUM POLISHED,49,14,23,45,19,3,36,9",
    "Brand#23,MED BOX",
    "300",
    "Brand#12,Brand#23,Brand#34,1,10,20",
    "forest,1994-01-01,CANADA",
    "SAUDI ARABIA",
    "13,31,23,29,30,18,17",
];

/// The statements of a query, whose number is between 1 and [`COUNT`].
pub(super) fn statements(number: u8, scale: f64) -> Vec<String> {
    let template = tpchgen::q_and_a::queries::query(number.into()).expect("a query's number");
    // PostgreSQL has no precision for days.
    let mut text = template.replace(":s", "0").replace(" day (3)", " day");
    let fraction = format!("{:.10}", 0.0001 / scale);
    let mut parameters = Vec::from_iter(PARAMETERS[usize::from(number) - 1].split(','));
    parameters.extend((number == 11).then_some(&*fraction));
    // From the last one, because `:1` is the beginning of `:10`.
    for (place, value) in parameters.iter().enumerate().rev() {
        text = text.replace(&format!(":{}", place + 1), value);
    }
    let limit = match number {
        3 => " LIMIT 10",
        10 => " LIMIT 20",
        2 | 18 | 21 => " LIMIT 100",
        _ => "",
    };
    let statements = text.split(';').map(str::trim).filter(|statement| !statement.is_empty());
    statements.map(|statement| format!("{statement}{limit}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_parameter_gets_its_value() {
        for number in 1..=COUNT {
            let statements = statements(number, 0.1);
            assert_eq!(statements.len(), if number == 15 { 3 } else { 1 });
            assert!(!statements.concat().contains(':'), "{statements:?}");
        }
        assert!(statements(11, 0.1)[0].contains("* 0.0010000000"));
        assert!(statements(16, 1.0)[0].contains("(49, 14, 23, 45, 19, 3, 36, 9)"));
    }
}
