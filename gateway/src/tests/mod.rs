//! Tests of the shared services and of backups that need a whole gateway.

mod backup;
mod schema;
