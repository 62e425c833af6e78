//! The routines that a routine may call. A body records no references, so its words decide.

use super::RoutineDef;
use super::aggregates::SupportFunction;
use crate::ids::ObjectId;
use crate::store::snapshot::CatalogSnapshot;

impl RoutineDef {
    /// The defaults, the body and the names of the settings, as one text.
    pub fn code(&self) -> String {
        let settings = self.properties.settings.iter().map(|(name, _)| name.as_str());
        Vec::from_iter(self.defaults().chain([&*self.body]).chain(settings)).join(" ")
    }
}

impl CatalogSnapshot {
    /// The routines among these objects and behind the operators among them, and all that they
    /// may call in turn. It can list more than they do call.
    pub fn with_callees(&self, objects: &[ObjectId]) -> Vec<&RoutineDef> {
        let operators = || {
            self.operators().filter_map(|(def, operator)| match operator.function {
                SupportFunction::Routine(routine) => Some((def.id, &operator.symbol, routine)),
                SupportFunction::BuiltIn(_) => None,
            })
        };
        let used = operators().filter(|(id, ..)| objects.contains(id));
        let named = Vec::from_iter(used.map(|(.., routine)| routine).chain(objects.to_vec()));
        if !named.iter().any(|id| self.routine_by_id(*id).is_some()) {
            return Vec::new();
        }
        let (mut callers, mut others): (Vec<&RoutineDef>, Vec<_>) =
            self.routines().map(AsRef::as_ref).partition(|def| named.contains(&def.id));
        let mut all = Vec::new();
        while let Some(caller) = callers.pop() {
            let text = caller.code().to_lowercase();
            let used = operators().filter(|(_, symbol, _)| text.contains(*symbol));
            let behind = Vec::from_iter(used.map(|(.., routine)| routine));
            callers.extend(others.extract_if(.., |def| {
                behind.contains(&def.id) || text.contains(&def.name.local().to_lowercase())
            }));
            all.push(caller);
        }
        all
    }
}
