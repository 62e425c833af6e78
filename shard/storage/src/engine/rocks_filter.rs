//! The compaction filter that drops ended versions below the flushed safe points (rule S1).

use std::ffi::CStr;
use std::sync::Arc;

use rocksdb::compaction_filter::{CompactionFilter, Decision};
use rocksdb::compaction_filter_factory::{CompactionFilterContext, CompactionFilterFactory};

use super::safe_points::{SafePointTable, SafePoints};

pub(super) struct HistoryFilters(pub Arc<SafePoints>);

impl CompactionFilterFactory for HistoryFilters {
    type Filter = HistoryFilter;

    fn create(&mut self, _context: CompactionFilterContext) -> HistoryFilter {
        HistoryFilter(self.0.table())
    }

    fn name(&self) -> &CStr {
        c"quorate.history"
    }
}

pub(super) struct HistoryFilter(Arc<SafePointTable>);

impl CompactionFilter for HistoryFilter {
    fn filter(&mut self, _level: u32, key: &[u8], _value: &[u8]) -> Decision {
        if self.0.may_drop(key) { Decision::Remove } else { Decision::Keep }
    }

    fn name(&self) -> &CStr {
        c"quorate.history"
    }
}
