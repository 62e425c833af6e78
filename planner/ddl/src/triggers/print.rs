//! Prints triggers.

use quorate_catalog::TableDef;
use quorate_catalog::routines::lookup::visible_name;
use quorate_catalog::triggers::{Timing, TriggerDef, TriggerEvent, TriggerFunction};
use quorate_syntax::deparse::{Brackets, name};
use quorate_syntax::print::literal;

use crate::print::{Shown, Subject};

/// `ROW` or `STATEMENT`
pub fn level(def: &TriggerDef) -> &'static str {
    if def.is_for_each_row { "ROW" } else { "STATEMENT" }
}

impl Shown<'_> {
    /// `EXECUTE FUNCTION …`
    pub fn trigger_action(&self, def: &TriggerDef) -> String {
        let function = match &def.function {
            TriggerFunction::Routine(id) => {
                let name = self.catalog.name_by_id(*id);
                name.map(|name| visible_name(name, self.path)).unwrap_or_default()
            }
            TriggerFunction::BuiltIn(name) => {
                match quorate_catalog::extensions::of_function(name) {
                    Some(extension) => visible_name(
                        &quorate_types::names::QualifiedName::new(
                            self.catalog.schema_of_extension(extension),
                            name,
                        ),
                        self.path,
                    ),
                    None => name.clone(),
                }
            }
        };
        let arguments: Vec<_> = def.arguments.iter().map(|argument| literal(argument)).collect();
        format!("EXECUTE FUNCTION {function}({})", arguments.join(", "))
    }

    /// A trigger as `CREATE TRIGGER` would make it.
    pub fn trigger(&self, table: &TableDef, def: &TriggerDef) -> String {
        let columns: Vec<_> =
            def.columns.iter().filter_map(|id| Some(name(&table.column(*id)?.name))).collect();
        let event = |event: &TriggerEvent| match event {
            TriggerEvent::Update if !columns.is_empty() => {
                format!("UPDATE OF {}", columns.join(", "))
            }
            _ => event.word().to_owned(),
        };
        let mut text = format!(
            "CREATE {}TRIGGER {} {} {} ON {} ",
            if def.constraint.is_some() { "CONSTRAINT " } else { "" },
            name(&def.name),
            Timing::words(def.timing),
            def.events.iter().map(event).collect::<Vec<_>>().join(" OR "),
            visible_name(&table.name, if self.brackets == Brackets::All { &[] } else { self.path })
        );
        text.extend(def.constraint.map(|deferral| {
            [
                "NOT DEFERRABLE INITIALLY IMMEDIATE ",
                "DEFERRABLE INITIALLY IMMEDIATE ",
                "DEFERRABLE INITIALLY DEFERRED ",
            ][deferral as usize]
        }));
        text.extend(def.old_table.as_ref().or(def.new_table.as_ref()).map(|_| "REFERENCING "));
        text.extend(def.old_table.iter().map(|table| format!("OLD TABLE AS {} ", name(table))));
        text.extend(def.new_table.iter().map(|table| format!("NEW TABLE AS {} ", name(table))));
        text.push_str(&format!("FOR EACH {} ", level(def)));
        let shown = Shown { subject: Subject::Trigger(table), ..*self };
        text.extend(def.condition.iter().map(|sql| format!("WHEN ({}) ", shown.expression(sql))));
        text + &self.trigger_action(def)
    }
}
