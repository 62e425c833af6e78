//! Makes writes: `INSERT`, `UPDATE` and `DELETE` in their forms.

use rand::Rng;
use rand::seq::{IndexedRandom, SliceRandom};

use super::maker::{Field, Maker, Scope};
use super::schema::{Column, Table};
use super::tree::{Node, Role};
use super::types::Type;

impl Maker<'_> {
    /// A write, and the table that it changes.
    pub fn write(&mut self) -> (Node, &'static str) {
        let tables = self.tables;
        let table = tables.choose(&mut self.rng).expect("there are tables");
        let node = match self.rng.random_range(0..10) {
            0..4 => self.insert(table),
            4..8 => self.update(table),
            _ => self.delete(table),
        };
        (node, table.name)
    }

    fn insert(&mut self, table: &Table) -> Node {
        let mut columns: Vec<&Column> = table.columns.iter().collect();
        if self.chance(40) {
            columns.shuffle(&mut self.rng);
            let required = columns.iter().filter(|column| column.is_required).count();
            columns.sort_by_key(|column| !column.is_required);
            columns.truncate(self.rng.random_range(required.max(1)..=columns.len()));
        }
        let names: Vec<&str> = columns.iter().map(|column| column.name).collect();
        let list = if self.chance(30) && columns.len() == table.columns.len() {
            String::new()
        } else {
            format!(" ({})", names.join(", "))
        };
        // Without the list the order is the table's.
        let columns = if list.is_empty() { table.columns.iter().collect() } else { columns };
        let mut parts =
            vec!["INSERT INTO ".into(), Node::Table(table.name), list.into(), " ".into()];
        if self.chance(35) {
            let types: Vec<Type> = columns.iter().map(|column| column.ty).collect();
            let query = self.any_query(Some(&types), &[], 1).node;
            if query.is_ordered() && self.chance(60) {
                // Of two rows with one key the first is inserted.
                parts.extend([query.keeping_order(), self.on_conflict(table)]);
                return Node::Tree(Role::Plain, "INSERT", parts);
            }
            parts.push(query);
            parts.extend(self.returning(table, &scope_of_target(table)));
            return Node::Tree(Role::Plain, "INSERT", parts);
        } else {
            let count = self.rng.random_range(1..=3);
            let rows = (0..count).map(|_| self.row(&columns)).collect();
            parts.extend(["VALUES ".into(), Node::list(", ", 1, rows)]);
        }
        if self.chance(45) {
            parts.push(self.on_conflict(table));
        }
        parts.extend(self.returning(table, &scope_of_target(table)));
        Node::Tree(Role::Plain, "INSERT", parts)
    }

    fn row(&mut self, columns: &[&Column]) -> Node {
        let values: Vec<Node> = columns
            .iter()
            .map(|column| match self.rng.random_range(0..20) {
                0 => "DEFAULT".into(),
                1..4 => self.expression(column.ty, &Scope::default(), 1),
                _ => self.value(column.ty),
            })
            .collect();
        Node::plain(vec!["(".into(), Node::list(", ", values.len(), values), ")".into()])
    }

    fn on_conflict(&mut self, table: &Table) -> Node {
        let key: Vec<&str> = table.key.iter().map(|at| table.columns[*at].name).collect();
        if self.chance(30) {
            let target =
                if self.chance(50) { String::new() } else { format!(" ({})", key.join(", ")) };
            return Node::optional(
                "ON CONFLICT",
                vec![format!(" ON CONFLICT{target} DO NOTHING").into()],
            );
        }
        let mut scope = scope_of_target(table);
        scope.fields.extend(scope_of(table, "excluded").fields);
        let start = format!(" ON CONFLICT ({}) DO UPDATE SET ", key.join(", "));
        let mut parts = vec![start.into(), self.assignments(table, &scope)];
        if self.chance(25) {
            let condition = self.expression(Type::Bool, &scope, 1);
            parts.push(Node::optional("WHERE", vec![" WHERE ".into(), condition]));
        }
        Node::optional("ON CONFLICT UPDATE", parts)
    }

    fn assignments(&mut self, table: &Table, scope: &Scope) -> Node {
        let mut columns: Vec<&Column> = table.columns.iter().collect();
        columns.shuffle(&mut self.rng);
        columns.truncate(self.rng.random_range(1..=2));
        let items = columns
            .into_iter()
            .map(|column| {
                let value = self.expression(column.ty, scope, 2);
                Node::plain(vec![format!("{} = ", column.name).into(), value])
            })
            .collect();
        Node::list(", ", 1, items)
    }

    fn update(&mut self, table: &Table) -> Node {
        let alias = table.name;
        let mut scope = scope_of(table, alias);
        let mut parts = vec!["UPDATE ".into(), Node::Source(table.name, alias.into())];
        let from = if self.chance(15) { self.other_table(table, &mut scope) } else { None };
        let assignments = self.assignments(table, &scope);
        parts.extend([" SET ".into(), assignments]);
        match from {
            // Joined by its whole key each row is changed once, by one row.
            Some((source, condition)) => {
                parts.extend([" FROM ".into(), source, " WHERE ".into(), condition]);
            }
            None if self.chance(75) => {
                let condition = self.expression(Type::Bool, &scope, 3);
                parts.push(Node::optional("WHERE", vec![" WHERE ".into(), condition]));
            }
            None => {}
        }
        parts.extend(self.returning(table, &scope));
        Node::Tree(Role::Plain, "UPDATE", parts)
    }

    fn delete(&mut self, table: &Table) -> Node {
        let alias = table.name;
        let mut scope = scope_of(table, alias);
        let mut parts = vec!["DELETE FROM ".into(), Node::Source(table.name, alias.into())];
        let using = if self.chance(15) { self.other_table(table, &mut scope) } else { None };
        if let Some((source, condition)) = using {
            parts.extend([" USING ".into(), source, " WHERE ".into(), condition]);
        } else {
            let condition = self.expression(Type::Bool, &scope, 3);
            parts.push(Node::optional("WHERE", vec![" WHERE ".into(), condition]));
        }
        parts.extend(self.returning(table, &scope));
        Node::Tree(Role::Plain, "DELETE", parts)
    }

    /// The table once more, or another one, joined so that at most one row fits.
    fn other_table(&mut self, table: &Table, scope: &mut Scope) -> Option<(Node, Node)> {
        let tables = self.tables;
        let other = tables.choose(&mut self.rng).expect("there are tables");
        let alias = self.fresh("o");
        let theirs = scope_of(other, &alias);
        let mut conditions = Vec::new();
        for at in &other.key {
            let column = &other.columns[*at];
            let partner = table.columns.iter().find(|known| known.ty == column.ty)?;
            let condition = format!("{alias}.{} = {}.{}", column.name, table.name, partner.name);
            conditions.push(condition);
        }
        scope.fields.extend(theirs.fields);
        Some((Node::Source(other.name, alias), conditions.join(" AND ").into()))
    }

    fn returning(&mut self, table: &Table, scope: &Scope) -> Option<Node> {
        if !self.chance(35) {
            return None;
        }
        let items = if self.chance(40) {
            vec![Node::Star("*".into(), table.columns.len())]
        } else {
            let column = self.pick(&table.columns);
            vec![self.expression(column.ty, scope, 1)]
        };
        Some(Node::optional("RETURNING", vec![" RETURNING ".into(), Node::select_list(items)]))
    }
}

/// The columns of a table under that name.
fn scope_of(table: &Table, alias: &str) -> Scope {
    fields(table, |column| Node::Column(format!("{alias}.{}", column.name), column.ty))
}

/// The columns of the table that an `INSERT` writes to, which is referred to by its own name there.
fn scope_of_target(table: &Table) -> Scope {
    fields(table, |column| {
        let parts = vec![Node::Table(table.name), format!(".{}", column.name).into()];
        Node::Tree(Role::Expression(column.ty), "", parts)
    })
}

fn fields(table: &Table, node: impl Fn(&Column) -> Node) -> Scope {
    let field = |column: &Column| Field {
        node: node(column),
        name: Some(column.name.to_owned()),
        ty: column.ty,
    };
    let fields: Vec<Field> = table.columns.iter().map(field).collect();
    let identity = table.key.iter().map(|at| fields[*at].node.clone()).collect();
    Scope { fields, identity, ..Scope::default() }
}
