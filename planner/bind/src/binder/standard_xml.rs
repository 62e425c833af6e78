//! The calls on `xml` that depend on a setting.

use quorate_functions::session::CURRENT_SETTING;
use quorate_functions::xml::BINARY;
use quorate_types::PgType;
use quorate_types::error::SqlResult;

use super::Binder;
use crate::tree::{CompareOp, Expr, Kind};

impl Binder<'_> {
    fn setting(&mut self, name: &str) -> SqlResult<Expr> {
        self.named_call(CURRENT_SETTING, vec![Expr::text(name)])
    }

    /// `XMLELEMENT` or `XMLFOREST`, which write a `bytea` as `xmlbinary` asks.
    pub(super) fn xml_constructor(&mut self, name: &str, mut args: Vec<Expr>) -> SqlResult<Expr> {
        for arg in args.iter_mut().filter(|arg| arg.ty == PgType::Bytea) {
            let setting = self.setting("xmlbinary")?;
            *arg = self.call(BINARY, vec![std::mem::take(arg), setting])?;
        }
        self.call(name, args)
    }

    /// `xml_is_well_formed`, which follows `xmloption`.
    pub(super) fn is_well_formed(&mut self, args: Vec<Expr>) -> SqlResult<Expr> {
        let option = self.setting("xmloption")?;
        let wants_document = self.compare(CompareOp::Eq, option, Expr::text("document"))?;
        let as_document = self.call("xml_is_well_formed_document", args.clone())?;
        let as_content = self.call("xml_is_well_formed_content", args)?;
        Ok(Expr::new(Kind::Case, PgType::Bool, vec![wants_document, as_document, as_content]))
    }
}
