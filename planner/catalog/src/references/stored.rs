//! References as they are stored.

use serde::{Deserialize, Serialize};

use crate::defs::ObjectId;

/// One use of an object in SQL text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Reference {
    /// The byte offset of the name or literal.
    pub at: usize,
    /// The object.
    pub id: ObjectId,
    /// How the text names it.
    pub form: Form,
}

/// How SQL text names an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Form {
    /// A relation in `FROM`, with the offset of its alias.
    Relation(Option<usize>),
    /// A relation's name in a string, as in `nextval('s')`.
    Quoted,
    /// A type, which may be that of a relation's rows.
    Type,
    /// A label of an enum.
    Label,
    /// An array of labels.
    Labels,
}
