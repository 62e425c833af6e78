//! The names in statements on tables.

use super::{Alteration, NewColumn, TableOp};
use crate::names::Name;

impl NewColumn {
    fn names(&mut self) -> Vec<Name<'_>> {
        let mut names = vec![Name::Type(&mut self.ty)];
        names.extend(self.default.iter_mut().map(Name::Default));
        names.extend(self.sequence.iter_mut().flat_map(|sequence| sequence.options.names()));
        names
    }
}

impl Alteration {
    /// `if_exists` is that of the statement.
    fn names(&mut self, if_exists: bool) -> Vec<Name<'_>> {
        match self {
            Self::AddColumn { column, .. } => column.names(),
            Self::SetDefault(_, default) => default.iter_mut().map(Name::Default).collect(),
            Self::SetType(_, ty, _) => vec![Name::Type(ty)],
            Self::AddForeignKey(key, _) => vec![Name::required(&mut key.parent)],
            Self::AttachIndex(name) | Self::Inherit(name) | Self::NoInherit(name) => {
                vec![Name::required(name)]
            }
            Self::Attach(name, _) | Self::Detach(name) => vec![Name::Existing { name, if_exists }],
            Self::AddIdentity(_, sequence) | Self::SetIdentity(_, sequence) => {
                sequence.options.names()
            }
            Self::Then(op) => op.names(),
            _ => Vec::new(),
        }
    }
}

impl TableOp {
    pub(crate) fn names(&mut self) -> Vec<Name<'_>> {
        match self {
            Self::Create { name, columns, foreign_keys, likes, partition_of, parents, .. } => {
                let mut names = vec![Name::New(name)];
                names.extend(columns.iter_mut().flat_map(NewColumn::names));
                names.extend(foreign_keys.iter_mut().map(|key| Name::required(&mut key.parent)));
                names.extend(likes.iter_mut().map(|like| Name::required(&mut like.source)));
                names.extend(partition_of.iter_mut().map(|of| Name::required(&mut of.0)));
                names.extend(parents.iter_mut().map(Name::required));
                names
            }
            Self::Drop { names, if_exists, .. } => Name::each(names, *if_exists),
            Self::Truncate { names, only, .. } => {
                names.iter_mut().chain(only).map(Name::required).collect()
            }
            Self::SetOptions { table: name, if_exists, .. } => {
                vec![Name::Existing { name, if_exists: *if_exists }]
            }
            Self::Alter { table: name, if_exists, alterations }
            | Self::AlterRelation { name, if_exists, alterations, .. } => {
                let if_exists = *if_exists;
                let mut names = vec![Name::Existing { name, if_exists }];
                names.extend(
                    alterations.iter_mut().flat_map(|alteration| alteration.names(if_exists)),
                );
                names
            }
        }
    }
}
