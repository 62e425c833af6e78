//! The session as the host of routines: it caches their bodies, and gives each call the role and
//! the settings that its definition asks for.

use std::sync::{Arc, LazyLock, OnceLock};

use futures::future::BoxFuture;
use quorate_batch::DataFusion;
use quorate_bind::tree::RoutineCall;
use quorate_bind::{Context, Purpose};
use quorate_catalog::kv::KvTxn;
use quorate_catalog::names::search_path::SearchPath;
use quorate_catalog::names::{Path, is_temporary, public_alone};
use quorate_catalog::policies::Viewer;
use quorate_catalog::roles::privileges::check_needs;
use quorate_catalog::roles::restricted::is_restricted;
use quorate_catalog::roles::{FIRST, On, role_oid};
use quorate_catalog::routines::{RoutineDef, built_in};
use quorate_catalog::store::lookups::Dependencies;
use quorate_catalog::{CatalogSnapshot, ObjectId};
use quorate_procedural::{Compiled, Host, Request, Response, Undo};
use quorate_rows::plan::Planning;
use quorate_rows::{Demands, Engine, Nesting, Placement};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::names::{PUBLIC, SchemaName, identifier_sql};
use quorate_types::text::from_text;
use quorate_types::{FormatSettings, PgType, style};

use super::SessionValues;
use super::context::{Restriction, RunContext};
use super::link::{Link, Overrides};
use super::nested::Admit;
use super::settings::Configured;
use crate::cache::PlanCache;
use crate::infoschema::System;

/// The compiled bodies that a cache keeps.
const BODIES_MAX: usize = 2048;

static ENGINE: LazyLock<Arc<dyn Engine>> = LazyLock::new(|| Arc::new(DataFusion));

/// What a compiled body depends on, apart from the catalog.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Key {
    routine: ObjectId,
    types: Arc<[PgType]>,
    result: PgType,
    collation: quorate_types::collation::CollationId,
    transition_tables: Vec<quorate_bind::tree::TransitionTable>,
    path: Path,
    style: FormatSettings,
    past: bool,
    placement: Placement,
}

/// The compiled bodies of routines, shared by sessions.
#[derive(Debug, Clone)]
pub(crate) struct Bodies(Arc<PlanCache<Key, (Arc<Compiled>, Dependencies)>>);

impl Default for Bodies {
    fn default() -> Self {
        Self(Arc::new(PlanCache::new(BODIES_MAX)))
    }
}

/// How a session runs routines.
#[derive(Debug, Clone, Default)]
pub struct Routines {
    pub(crate) bodies: Bodies,
    pub(crate) past: bool,
    pub(crate) placement: Placement,
    /// No client's search path applies, so a body finds names in its routine's schema.
    is_background: bool,
    /// What the enclosing calls have changed.
    pub(super) overrides: Overrides,
    /// The way to the session, for a statement whose routines may need it.
    link: Option<Arc<Link>>,
    /// The generation of the link that these values belong to.
    pub(super) generation: u64,
    /// The number of the statement's calls of `set_config` that these values reflect.
    configured: u64,
}

impl Routines {
    pub(crate) fn new(
        bodies: Bodies,
        settings: &crate::plan::Settings,
        link: Option<Arc<Link>>,
    ) -> Self {
        let past = settings.past;
        let placement = settings.placement;
        let (overrides, generation, configured) = Default::default();
        let is_background = false;
        Self { bodies, past, placement, is_background, overrides, link, generation, configured }
    }
}

/// Lets the routines of background work read what a role may read.
#[derive(Debug)]
struct Reader(Arc<CatalogSnapshot>, ObjectId);

impl Admit for Reader {
    fn admit(&self, demands: &Demands, _: &dyn KvTxn) -> SqlResult<()> {
        if demands.command.is_some() || demands.locks.is_some() {
            return Err(SqlError::unsupported(
                "writing or locking rows while a table is checked or rewritten",
            ));
        }
        // This work has no session, so the owner tells whose temporary table it is.
        let access = self.0.access();
        let is_foreign = |id: ObjectId| {
            self.0.table_by_id(id).is_some_and(|table| is_temporary(table.name.schema()))
                && !access.has_rights_of(self.1, access.owner(On::Object(id)))
        };
        if demands.relations.iter().any(|(id, _)| is_foreign(*id)) {
            return Err(SqlError::unsupported("reading another role's temporary table here"));
        }
        check_needs(&self.0, self.1, &demands.needs)
    }

    fn redact(&self, error: &SqlError) -> SqlError {
        error.clone()
    }

    fn as_role(&self, role: ObjectId) -> Arc<dyn Admit> {
        Arc::new(Self(Arc::clone(&self.0), role))
    }

    fn as_read_only(&self) -> Arc<dyn Admit> {
        self.as_role(self.1)
    }
}

impl SessionValues {
    /// The session for work on stored rows, such as an index build, with the rights of a role.
    pub fn in_background(catalog: &Arc<CatalogSnapshot>, role: ObjectId) -> Self {
        Self {
            admission: Some(Arc::new(Reader(Arc::clone(catalog), role))),
            routines: Some(Routines { is_background: true, ..Routines::default() }),
            ..Self::new(RunContext::of_role(catalog, role, public_alone()))
        }
    }

    /// The session for work on the rows of a table, with the rights of its owner.
    pub(crate) fn of_owner(catalog: &Arc<CatalogSnapshot>, table: ObjectId) -> Self {
        Self::in_background(catalog, catalog.access().owner(On::Object(table)))
    }

    fn hosting(&self) -> (&Routines, &Arc<CatalogSnapshot>, &Path) {
        let routines = self.routines.as_ref().expect("only such a session calls routines");
        (routines, &self.context.catalog, &self.context.path)
    }

    /// Checks that the session may take the role that a `SET` clause names.
    fn check_role_clause(&self, name: &str) -> SqlResult<()> {
        let RunContext { role: current, session_user, catalog, restriction, .. } = &self.context;
        let access = catalog.access();
        let role = access.role_named(name).map(|role| role.id);
        if role != Some(*current) {
            restriction.check_setting("role")?;
        }
        // An open cluster has sessions whose user is no role.
        let user = access.role_named(session_user).map_or(*current, |user| user.id);
        match role {
            None if name == "none" => Ok(()),
            Some(role) if access.may_become(user, role) => Ok(()),
            _ => Err(SqlError::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                format!("permission denied to set role \"{name}\""),
            )),
        }
    }

    /// The session after the statement's calls of `set_config`, if there were any.
    pub(super) fn after_set_config(&self) -> Option<Self> {
        let known = self.routines.as_ref().map_or(0, |routines| routines.configured);
        let Configured { count, role, user, session_user, path, style } =
            self.settings.as_ref()?.configured(known)?;
        let mut session = Self { style, ..self.clone() };
        session.routines.iter_mut().for_each(|routines| routines.configured = count);
        if self.context.restriction == Restriction::None {
            session.take_role(role, user);
            session.context.session_user = session_user;
        }
        session.take_path(&path);
        let Some(Routines { overrides, .. }) = &self.routines else { return Some(session) };
        Some(session.overridden(overrides.role, &overrides.settings))
    }

    /// The style after the statement's changes of settings, if there were any.
    pub(super) fn changed_style(&self) -> Option<FormatSettings> {
        match self.routines.as_ref().and_then(|_| Host::refreshed(self)) {
            Some((host, _)) => Some(host.reconfigured().unwrap_or(host).style()),
            None => self.after_set_config().map(|session| session.style),
        }
    }

    /// The session in a style that replaces the statement's own changes so far.
    pub(super) fn restyled(&self, style: FormatSettings) -> Self {
        let mut session = Self { style, ..self.clone() };
        if let Some(routines) = &mut session.routines {
            let configured = self.settings.as_ref().and_then(|settings| settings.configured(0));
            routines.configured = configured.map_or(0, |configured| configured.count);
            routines.generation = routines.link.as_ref().map_or(0, |link| link.generation());
        }
        session
    }

    fn take_role(&mut self, role: ObjectId, user: String) {
        (self.context.role, self.context.user) = (role, user);
        self.admission = self.admission.as_ref().map(|admission| admission.as_role(role));
        self.sequences = self.sequences.as_ref().map(|sequences| sequences.as_role(role));
    }

    fn take_path(&mut self, written: &SearchPath) {
        let RunContext { catalog, user, path, .. } = &mut self.context;
        let temporary = path.iter().find(|schema| is_temporary(schema));
        *path = written.with_temporary(catalog, user, temporary);
    }

    /// The session with another role, which its code cannot leave, and with other settings.
    pub(super) fn overridden(&self, role: Option<ObjectId>, settings: &[(String, String)]) -> Self {
        let mut session = self.clone();
        let access = self.context.catalog.access();
        let named = settings.iter().find(|(name, _)| name == "role").and_then(|(_, name)| {
            access.role_named(if name == "none" { &self.context.session_user } else { name })
        });
        if let Some(role) = role.or(named.map(|role| role.id)) {
            session.take_role(role, access.name_of(role).to_owned());
            session.context.restriction = match self.context.restriction {
                Restriction::Upkeep if !access.has_rights_of(role, self.context.role) => {
                    Restriction::StrangersCode
                }
                other => other.max(Restriction::FixedRole),
            };
            session.routines.iter_mut().for_each(|routines| routines.overrides.role = Some(role));
        }
        if session.context.role != self.context.role
            && let Some(written) = self.setting("search_path")
            && let Some(written) = SearchPath::parse(&written)
        {
            session.take_path(&written);
        }
        for (name, value) in settings {
            let path = (name == "search_path").then(|| SearchPath::parse(value)).flatten();
            path.iter().for_each(|written| session.take_path(written));
            if name == "transaction_read_only" && is_on(value) {
                session.admission = session.admission.map(|admission| admission.as_read_only());
            }
            // Most settings do not concern the text of values.
            let _ = quorate_bind::settings::assign(&mut session.style, &format!("{name}={value}"));
            quorate_bind::settings::assign_unrecorded(&mut session.style, name, value);
            if let Some(Routines { is_background, overrides, .. }) = &mut session.routines {
                *is_background &= path.is_none();
                overrides.settings.retain(|(known, _)| known != name);
                overrides.settings.push((name.clone(), value.clone()));
            }
        }
        session
    }
}

/// A routine that the migration has marked, with its schema and `public` as its path. Refuses a
/// caller whose own path has another object that the body may mean.
fn with_home_path(def: &RoutineDef, context: &RunContext) -> SqlResult<RoutineDef> {
    let RunContext { catalog, path, .. } = context;
    let home = def.name.schema();
    let body = def.body.to_lowercase();
    let words = Vec::from_iter(body.split(|sign: char| !sign.is_alphanumeric() && sign != '_'));
    let has_namesake = |schema: &String| {
        let schema = SchemaName::new(schema);
        let mut names = catalog.ids_in(&schema).filter_map(|id| catalog.name_by_id(id));
        names.any(|name| words.contains(&name.local().to_lowercase().as_str()))
    };
    if path.iter().filter(|schema| ![home, PUBLIC].contains(&schema.as_str())).any(has_namesake) {
        let message = format!("{} {} refuses this search path", def.kind.word(), def.name.sql());
        return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_hint("Give it SET search_path, or repeat its CREATE OR REPLACE."));
    }
    let mut def = def.clone();
    let path = format!("{}, {PUBLIC}, pg_temp", identifier_sql(home));
    def.properties.settings.push((String::from("search_path"), path));
    Ok(def)
}

fn is_on(value: &str) -> bool {
    from_text(value, PgType::Bool) == Ok(Datum::Bool(true))
}

impl Host for SessionValues {
    fn context(&self) -> Context<'_> {
        let (_, catalog, path) = self.hosting();
        Context { catalog, path, database: &self.database, system: &System }
    }

    fn purpose(&self) -> Purpose {
        let routines = self.hosting().0;
        let setting = self.setting("row_security");
        let is_off = |value: String| from_text(&value, PgType::Bool) == Ok(Datum::Bool(false));
        let viewer = Viewer { role: self.context.role, row_security: !setting.is_some_and(is_off) };
        Purpose { past: routines.past, viewer: Some(viewer), ..Purpose::default() }
    }

    fn planning(&self) -> Planning<'_> {
        let (routines, catalog, _) = self.hosting();
        Planning {
            catalog,
            statistics: self.statistics.as_ref(),
            engine: Some(&ENGINE),
            placement: routines.placement,
        }
    }

    fn compiled(&self, call: &RoutineCall) -> SqlResult<Arc<Compiled>> {
        if call.def.is_anonymous() {
            return Compiled::new(call, self).map(Arc::new);
        }
        let (Routines { bodies, past, placement, .. }, catalog, path) = self.hosting();
        let key = Key {
            routine: call.def.id,
            types: Arc::clone(&call.types),
            result: call.result,
            collation: call.collation,
            transition_tables: call.transition_tables.clone(),
            path: Arc::clone(path),
            style: self.style,
            past: *past,
            placement: *placement,
        };
        match bodies.0.get(&key).as_deref() {
            Some((known, dependencies)) if dependencies.hold_in(catalog) => {
                return Ok(Arc::clone(known));
            }
            Some(_) => bodies.0.remove(&key),
            None => {}
        }
        let (compiled, dependencies) = Dependencies::record(catalog, || {
            // A command in the caller's statement may have changed the routine.
            let built_in = Some(&call.def).filter(|def| def.is_built_in());
            let def = built_in.or_else(|| catalog.routine_by_id(call.def.id));
            let def = def.cloned().ok_or_else(|| {
                let message = format!("function {} does not exist", call.def.name.local());
                SqlError::new(SqlState::UNDEFINED_FUNCTION, message)
            })?;
            style::with(self.style, || Compiled::new(&RoutineCall { def, ..call.clone() }, self))
        });
        let compiled = Arc::new(compiled?);
        bodies.0.insert(key, Arc::new((Arc::clone(&compiled), dependencies)), call.def.body.len());
        Ok(compiled)
    }

    fn within(self: Arc<Self>, def: &RoutineDef) -> SqlResult<Arc<dyn Host>> {
        let (routines, catalog, _) = self.hosting();
        let properties = &def.properties;
        let schema = def.name.schema();
        let has_path = || properties.settings.iter().any(|(name, _)| name == "search_path");
        if def.written.is_some() && !has_path() {
            let def = with_home_path(def, &self.context)?;
            return self.within(&def);
        }
        if !properties.is_security_definer
            && properties.settings.is_empty()
            && (!routines.is_background || schema == PUBLIC)
        {
            return Ok(self);
        }
        for (name, value) in &properties.settings {
            match name.as_str() {
                "role" => self.check_role_clause(value)?,
                "session_authorization" if *value != self.context.session_user => {
                    return Err(SqlError::unsupported("SET session_authorization for a routine"));
                }
                // A dump may have stored any value.
                _ if let Some(settings) = &self.settings => {
                    settings.check_supported(name, value).map_err(|error| {
                        let routine = def.name.sql();
                        error.with_hint(format!("Run ALTER ROUTINE {routine} RESET {name}."))
                    })?;
                }
                _ => {}
            }
        }
        let owner = properties.is_security_definer.then(|| match def.is_built_in() {
            true => FIRST,
            false => catalog.access().owner(On::Object(def.id)),
        });
        let mut names = properties.settings.iter().map(|(name, _)| name.to_ascii_lowercase());
        if !catalog.access().is_superuser(owner.unwrap_or(self.context.role))
            && let Some(name) = names.find(|name| is_restricted(name))
        {
            let message = format!("permission denied to set parameter \"{name}\"");
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        let mut session = self.overridden(owner, &properties.settings);
        if def.is_built_in() && owner.is_some() {
            let caller = (built_in::CALLER.to_owned(), role_oid(self.context.role).to_string());
            session = session.overridden(None, &[caller]);
        }
        if session.hosting().0.is_background {
            session.context.path = [schema, PUBLIC].map(String::from).into();
        }
        Ok(Arc::new(session))
    }

    fn request(
        &self,
        request: Request,
        nesting: Nesting,
    ) -> BoxFuture<'static, SqlResult<Response>> {
        let Routines { link, overrides, .. } = self.hosting().0;
        match link {
            Some(link) => {
                if matches!(request, Request::EndTransaction { .. }) {
                    link.end_in(self.style);
                }
                Box::pin(link.post(request, (overrides.clone(), self.context.restriction), nesting))
            }
            None => Box::pin(async {
                Err(SqlError::unsupported("a command or an exception handler in a routine here"))
            }),
        }
    }

    fn style_at_end(&self) -> Option<Arc<OnceLock<FormatSettings>>> {
        self.hosting().0.link.as_ref().map(|link| link.style_at_end())
    }

    fn commands_run(&self) -> u64 {
        self.hosting().0.link.as_ref().map_or(0, |link| link.commands_run())
    }

    fn needs_newer_catalog(&self) -> bool {
        self.admission.as_ref().is_some_and(|admission| admission.needs_newer_catalog())
    }

    fn has_newest_catalog(&self) -> bool {
        self.admission.as_ref().is_some_and(|admission| admission.has_newest_catalog())
    }

    fn refreshed(&self) -> Option<(Arc<dyn Host>, Arc<dyn KvTxn>)> {
        let Routines { link, generation, overrides: Overrides { role, settings }, .. } =
            self.hosting().0;
        let (session, txn) =
            link.as_ref().filter(|link| link.generation() != *generation)?.newest()?;
        let is_plain = role.is_none() && settings.is_empty();
        Some((if is_plain { session } else { Arc::new(session.overridden(*role, settings)) }, txn))
    }

    fn reconfigured(&self) -> Option<Arc<dyn Host>> {
        Some(Arc::new(self.after_set_config()?))
    }

    fn redacted(&self, error: SqlError) -> SqlError {
        self.admission.as_ref().map_or(error.clone(), |admission| admission.redact(&error))
    }

    fn prepared(&self, name: &str) -> Option<(Arc<str>, Vec<PgType>)> {
        let row = self.settings.as_ref()?.prepared().into_iter().find(|row| row.name == name)?;
        Some((row.statement, row.parameters))
    }

    fn checks_asserts(&self) -> bool {
        let setting =
            self.settings.as_ref().and_then(|settings| settings.get("plpgsql.check_asserts").ok());
        setting.is_none_or(|value| from_text(&value, PgType::Bool) != Ok(Datum::Bool(false)))
    }

    fn mark(&self) -> Undo {
        let deferred = self.deferred.clone().map(|checks| (checks.mark(), checks));
        let notify = self.notify.clone().map(|queue| (queue.mark(), queue));
        let notices = self.notices.clone().map(|notices| (notices.count(), notices));
        Box::new(move || {
            deferred.iter().for_each(|(mark, checks)| checks.roll_back(*mark));
            notify.iter().for_each(|(mark, queue)| queue.back_to(*mark));
            notices.iter().for_each(|(count, notices)| notices.truncate(*count));
        })
    }
}
