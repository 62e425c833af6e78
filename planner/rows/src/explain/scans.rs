//! The nodes of scans and searches.

use quorate_catalog::{ColumnId, IndexId, TableDef};
use quorate_functions::text::prefixes::Syntax;
use quorate_types::names::identifier_sql;

use super::exprs::{Names, joined, suffix};
use super::formats::{Item, Value};
use crate::plan::{Access, By, Cost, Equal, Keys, Scan, Search};

impl Item {
    /// Names the relation that the node reads or writes.
    pub fn on(mut self, relation: &str, alias: &str) -> Self {
        self.title += &format!(" on {}", identifier_sql(relation));
        if alias != relation {
            self.title += &format!(" {}", identifier_sql(alias));
        }
        self.identity.extend([("Relation Name", relation.into()), ("Alias", alias.into())]);
        self
    }

    /// Adds a condition, if there is one.
    pub fn with(mut self, name: &'static str, conditions: Vec<String>) -> Self {
        self.details.extend(joined(conditions, "AND").map(|text| (name, Value::Text(text))));
        self
    }
}

fn index_name(def: &TableDef, index: IndexId) -> &str {
    def.index(index).map_or("", |index| index.name.local())
}

impl Names<'_> {
    /// The node of a scan, without its filter. `is_sorted` tells that its order matters.
    pub fn scan(&self, scan: &Scan, alias: &str, is_sorted: bool) -> Item {
        let def = &scan.table.def;
        let access = scan.nearest.as_ref().map_or(&scan.access, |nearest| &nearest.access);
        if let Some(search) = &scan.search {
            let item = Item::new("Bitmap Heap Scan").on(def.name.local(), alias);
            return Item { children: vec![self.search(search, def)], ..item };
        }
        let conditions = self.access(access, def);
        let mut item = Item::new(match access.index {
            IndexId::PRIMARY if conditions.is_empty() && !is_sorted => {
                return Item::new("Seq Scan").on(def.name.local(), alias);
            }
            index if index != IndexId::PRIMARY && scan.is_covering && scan.nearest.is_none() => {
                "Index Only Scan"
            }
            _ => "Index Scan",
        });
        let name = index_name(def, access.index);
        let direction = if scan.reverse { "Backward" } else { "Forward" };
        item.title += &format!(
            "{} using {}",
            if scan.reverse { " Backward" } else { "" },
            identifier_sql(name)
        );
        item.identity.extend([("Scan Direction", direction.into()), ("Index Name", name.into())]);
        let mut item = item.on(def.name.local(), alias).with("Index Cond", conditions);
        if let Some(count) = access.unordered_buckets(def) {
            let name = if scan.is_merged { "Merged Buckets" } else { "Buckets" };
            item.details.push((name, Value::Text(count.to_string())));
        }
        if let Some(nearest) = &scan.nearest {
            let part = def.index(access.index).and_then(|index| index.columns.first());
            let vector = column_name(def, part.map(|part| part.column));
            let order = format!("({vector} {} {})", nearest.symbol, self.expr(&nearest.query));
            item.details.push(("Order By", Value::Text(order)));
        }
        if let Some(mixed) = &scan.mixed {
            let key = |(at, direction): (usize, &_)| {
                part_name(def, access.index, at) + suffix(*direction)
            };
            let keys: Vec<String> = (mixed.fixed..).zip(&mixed.directions).map(key).collect();
            item.details.push(("Order By", Value::Text(keys.join(", "))));
        }
        item
    }

    #[recursive::recursive]
    fn search(&self, search: &Search, def: &TableDef) -> Item {
        let by_index = |index, conditions| {
            let mut item = Item::new("Bitmap Index Scan");
            let name = index_name(def, index);
            item.title += &format!(" on {}", identifier_sql(name));
            item.identity.push(("Index Name", name.into()));
            item.with("Index Cond", conditions)
        };
        let of_parts = |kind, parts: &[Search]| Item {
            children: parts.iter().map(|search| self.search(search, def)).collect(),
            ..Item::new(kind)
        };
        let item = match &search.by {
            By::Index(access) => by_index(access.index, self.access(access, def)),
            By::Terms(terms) => by_index(terms.index, vec![self.expr(&terms.shown)]),
            By::All(parts) => of_parts("BitmapAnd", parts),
            By::Any(parts) => of_parts("BitmapOr", parts),
        };
        let cost = Cost { once: 0.0, startup: search.cost, total: search.cost };
        Item { cost, rows: search.rows, counts: search.actual.counts(), ..item }
    }

    /// The conditions that the keys of an index stand for.
    fn access(&self, access: &Access, def: &TableDef) -> Vec<String> {
        let of_keys = |keys| self.keys(keys, &|at| part_name(def, access.index, at));
        match &access.keys[..] {
            [keys] => of_keys(keys),
            all => Vec::from_iter(joined(
                all.iter().filter_map(|keys| joined(of_keys(keys), "AND")).collect(),
                "OR",
            )),
        }
    }

    fn keys(&self, keys: &Keys, name: &dyn Fn(usize) -> String) -> Vec<String> {
        let equal = |(at, equal): (usize, &Equal)| match equal {
            Equal::Null => format!("({} IS NULL)", name(at)),
            Equal::Values(values) if values.len() == 1 => {
                format!("({} = {})", name(at), self.expr(&values[0]))
            }
            Equal::Values(values) => {
                format!("({} IN ({}))", name(at), self.each(values).join(", "))
            }
            Equal::Elements(array) => format!("({} = ANY ({}))", name(at), self.expr(array)),
            Equal::Key(key) if equal.is_single() => format!("(ctid = {})", self.expr(key)),
            Equal::Key(keys) => format!("(ctid = ANY ({}))", self.expr(keys)),
        };
        let (mut all, next): (Vec<String>, _) =
            (keys.equal.iter().enumerate().map(equal).collect(), name(keys.equal.len()));
        for (side, symbol) in keys.bounds.iter().zip([">", "<"]) {
            for (value, is_inclusive) in side {
                all.push(format!(
                    "({next} {symbol}{} {})",
                    if *is_inclusive { "=" } else { "" },
                    self.expr(value)
                ));
            }
        }
        if let Some((syntax, pattern)) = &keys.prefix {
            let symbol = match syntax {
                Syntax::Like => "~~",
                Syntax::Regular => "~",
                Syntax::Start => "^@",
            };
            all.push(format!("({next} {symbol} {})", self.expr(pattern)));
        }
        if keys.not_null && all.len() == keys.equal.len() {
            all.push(format!("({next} IS NOT NULL)"));
        }
        all
    }
}

/// The name of a column of an index's keys, or its expression.
fn part_name(def: &TableDef, index: IndexId, at: usize) -> String {
    column_name(def, def.index(index).and_then(|index| Some(def.key_columns(index).get(at)?.0)))
}

fn column_name(def: &TableDef, id: Option<ColumnId>) -> String {
    match id.and_then(|id| Some((def.part(id)?, def.position(id)))) {
        Some((column, Some(_))) => identifier_sql(&column.name),
        Some((computed, None)) => computed.name.clone(),
        None => String::new(),
    }
}
