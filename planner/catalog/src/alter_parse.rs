//! `ALTER` statements, and those on types, from their syntax trees.

use crate::snapshot::CatalogSnapshot;
use quorate_syntax::dialect::Postgres;
use quorate_syntax::lacking::refuse_present;
use quorate_syntax::print::ToSql;
use quorate_syntax::tokens::parser_error;
use quorate_types::PgType;
use quorate_types::enums::Side;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::local;
use sqlparser::ast::{
    self, AlterColumnOperation, AlterTableOperation, AlterTypeAddValuePosition, AlterTypeOperation,
    ColumnOption, DataType, RenameTableNameKind, Statement, TableConstraint,
    UserDefinedTypeRepresentation,
};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::constraint_parse::{foreign_key, new_check, primary_key, unique_key, use_index};
use crate::ddl_parse::{
    Keys, default_of, folded, new_column, new_object_name, object_name, pg_type,
};
use crate::defs::DefaultExpr;
use crate::named::Names;
use crate::operations::{Alteration, DdlOp, NewSequence, NewType};
use crate::type_ddl::{NewKind, TypeAlteration};

/// A type as a definition names it.
pub fn new_type(ty: &DataType, names: Names<'_>) -> SqlResult<NewType> {
    let name_of = |ty: &DataType| match ty {
        DataType::Custom(name, modifiers) if modifiers.is_empty() => object_name(name, names).ok(),
        _ => None,
    };
    let (element, array) = match ty {
        DataType::Array(ast::ArrayElemTypeDef::SquareBracket(element, _)) => (&**element, true),
        ty => (ty, false),
    };
    // A domain, which a cast may not name.
    let is_users = |name: &String| {
        let is_built_in = PgType::by_name(local(name)).is_some();
        let is_table = |catalog: &CatalogSnapshot| catalog.table(name).is_some() && !is_built_in;
        names.catalog().map(|catalog| catalog.user_type(name).is_some() || is_table(catalog))
    };
    if let Some(name) = name_of(element).filter(|name| is_users(name).unwrap_or(false)) {
        return Ok(NewType::Named { name, array });
    }
    match pg_type(ty, names) {
        Err(error) if error.sqlstate == SqlState::UNDEFINED_OBJECT => match name_of(element) {
            Some(name) => Ok(NewType::Named { name, array }),
            None => Err(error),
        },
        known => known.map(NewType::Known),
    }
}

/// The last part of a name: a new one has no schema.
fn last_name(name: &ast::ObjectName) -> String {
    name.0.last().and_then(|part| part.as_ident()).map(folded).unwrap_or_default()
}

/// The operation of an `ALTER` or of a statement on types; `None` if it is another one.
pub(super) fn ddl_op(statement: &Statement, names: Names<'_>) -> SqlResult<Option<DdlOp>> {
    Ok(Some(match statement {
        Statement::AlterTable(alter) => alter_table(alter, names)?,
        Statement::CreateType { name, representation } => DdlOp::CreateType {
            name: new_object_name(name, names)?,
            kind: kind_of(representation.as_ref(), names)?,
        },
        Statement::AlterType(ast::AlterType { name, operation }) => {
            let alteration = match operation {
                AlterTypeOperation::Rename(to) => TypeAlteration::Rename(folded(&to.new_name)),
                AlterTypeOperation::RenameValue(pair) => {
                    TypeAlteration::RenameLabel(pair.from.value.clone(), pair.to.value.clone())
                }
                AlterTypeOperation::AddValue(add) => TypeAlteration::AddLabel {
                    label: add.value.value.clone(),
                    if_not_exists: add.if_not_exists,
                    beside: add.position.as_ref().map(|position| match position {
                        AlterTypeAddValuePosition::Before(label) => {
                            (label.value.clone(), Side::Before)
                        }
                        AlterTypeAddValuePosition::After(label) => {
                            (label.value.clone(), Side::After)
                        }
                    }),
                },
            };
            DdlOp::AlterType { name: object_name(name, names)?, alteration, domain: false }
        }
        _ => return Ok(None),
    }))
}

/// `CREATE DOMAIN`, from the tokens after these words: what follows the name is what a column has,
/// with an `AS` between.
pub fn create_domain(mut tokens: Vec<TokenWithSpan>, names: Names<'_>) -> SqlResult<DdlOp> {
    let word = |token: &TokenWithSpan| match &token.token {
        Token::Word(word) if word.quote_style.is_none() => word.value.to_lowercase(),
        _ => String::new(),
    };
    let after = tokens.iter().position(|token| token.token != Token::Period && word(token) == "as");
    if let Some(after) = after.filter(|after| *after <= 3) {
        tokens.remove(after);
    }
    // A schema before the name, which a column has none of.
    let mut schema = None;
    if tokens.get(1).is_some_and(|token| token.token == Token::Period) {
        schema = match &tokens[0].token {
            Token::Word(word) if word.quote_style.is_some() => Some(word.value.clone()),
            _ => Some(word(&tokens[0])),
        };
        tokens.drain(..2);
    }
    let mut parser = Parser::new(&Postgres).with_tokens_with_locations(tokens);
    let column = parser.parse_column_def().map_err(parser_error)?;
    if parser.peek_token().token != Token::EOF {
        let found = parser.peek_token().token;
        return Err(SqlError::syntax(format!("syntax error at or near \"{found}\"")));
    }
    let (mut nullable, mut default, mut checks) = (true, None, Vec::new());
    for option in &column.options {
        match &option.option {
            ColumnOption::Null => {}
            ColumnOption::NotNull => nullable = false,
            ColumnOption::Default(expr) => default = Some(DefaultExpr { sql: expr.to_sql() }),
            ColumnOption::Check(check) => {
                checks.push(new_check(option.name.as_ref(), check)?);
            }
            other => return Err(SqlError::unsupported(format_args!("{other} of a domain"))),
        }
    }
    let ty = new_type(&column.data_type, names)?;
    let kind = NewKind::Domain { ty, nullable, default, checks };
    let parts: Vec<String> = schema.into_iter().chain([folded(&column.name)]).collect();
    Ok(DdlOp::CreateType { name: names.created(&parts)?, kind })
}

fn alter_table(alter: &ast::AlterTable, names: Names<'_>) -> SqlResult<DdlOp> {
    #[rustfmt::skip]
    let ast::AlterTable {
        name, if_exists, only, operations, location: None, on_cluster: None, table_type: None,
        end_token: _,
    } = alter else {
        return Err(SqlError::unsupported("this form of ALTER TABLE"));
    };
    let table = object_name(name, names)?;
    let mut alterations: Vec<_> = only.then_some(Alteration::Only).into_iter().collect();
    for operation in operations {
        alteration(&table, operation, &mut alterations, names)?;
    }
    Ok(DdlOp::AlterTable { table, if_exists: *if_exists, alterations })
}

fn alteration(
    table: &str,
    operation: &AlterTableOperation,
    out: &mut Vec<Alteration>,
    names: Names<'_>,
) -> SqlResult<()> {
    use AlterTableOperation as Op;
    let cascades = |how: &Option<_>| *how == Some(ast::DropBehavior::Cascade);
    out.push(match operation {
        Op::AddColumn { if_not_exists, column_def, column_position: None, column_keyword: _ } => {
            let mut keys = Keys::of(table);
            let column = new_column(column_def, &mut keys, names)?;
            let if_not_exists = *if_not_exists;
            let (value, computed) = (None, false);
            let unique = keys.uniques.len() + usize::from(keys.primary.is_some());
            let constraints = unique + keys.checks.len() + keys.foreign.len();
            out.push(Alteration::AddColumn { if_not_exists, column, value, computed, constraints });
            out.extend(keys.primary.map(Alteration::AddPrimaryKey));
            out.extend(keys.uniques.into_iter().map(Alteration::AddUnique));
            out.extend(keys.checks.into_iter().map(|check| Alteration::AddCheck(check, false)));
            let foreign = keys.foreign.into_iter();
            out.extend(foreign.map(|key| Alteration::AddForeignKey(key, false)));
            return Ok(());
        }
        Op::DropColumn { column_names, if_exists, drop_behavior, has_column_keyword: _ } => {
            let (if_exists, cascade) = (*if_exists, || cascades(drop_behavior).then(Vec::new));
            let drop =
                |name| Alteration::DropColumn { name: folded(name), if_exists, cascade: cascade() };
            out.extend(column_names.iter().map(drop));
            return Ok(());
        }
        Op::RenameColumn { old_column_name, new_column_name } => {
            Alteration::RenameColumn(folded(old_column_name), folded(new_column_name))
        }
        Op::RenameTable {
            table_name: RenameTableNameKind::To(name) | RenameTableNameKind::As(name),
        } => Alteration::Rename(last_name(name)),
        Op::RenameConstraint { old_name, new_name } => {
            Alteration::RenameConstraint(folded(old_name), folded(new_name))
        }
        Op::AddConstraint { constraint, not_valid } => match constraint {
            TableConstraint::Check(check) => {
                Alteration::AddCheck(new_check(None, check)?, *not_valid)
            }
            TableConstraint::Unique(key) => Alteration::AddUnique(unique_key(key)?),
            TableConstraint::PrimaryKey(key) => Alteration::AddPrimaryKey(primary_key(key)?),
            TableConstraint::PrimaryKeyUsingIndex(key) => {
                Alteration::UseIndex(use_index(key, true)?)
            }
            TableConstraint::UniqueUsingIndex(key) => Alteration::UseIndex(use_index(key, false)?),
            TableConstraint::ForeignKey(key) => {
                Alteration::AddForeignKey(foreign_key(key, None, names)?, *not_valid)
            }
            other => return Err(SqlError::unsupported(format_args!("the constraint {other}"))),
        },
        Op::ValidateConstraint { name } => Alteration::Validate(folded(name)),
        Op::DropConstraint { name, if_exists, drop_behavior } => {
            let cascade = cascades(drop_behavior);
            Alteration::DropConstraint { name: folded(name), if_exists: *if_exists, cascade }
        }
        Op::AlterColumn { column_name, op } => alter_column(folded(column_name), op, names)?,
        // There is no logical replication.
        Op::ReplicaIdentity { identity: _ } => Alteration::Nothing,
        other => return Err(SqlError::unsupported(format_args!("ALTER TABLE … {other}"))),
    });
    Ok(())
}

fn alter_column(
    column: String,
    op: &AlterColumnOperation,
    names: Names<'_>,
) -> SqlResult<Alteration> {
    Ok(match op {
        AlterColumnOperation::SetNotNull => Alteration::SetNullable(column, false),
        AlterColumnOperation::DropNotNull => Alteration::SetNullable(column, true),
        AlterColumnOperation::SetDefault { value } => {
            Alteration::SetDefault(column, Some(default_of(value, names)))
        }
        AlterColumnOperation::DropDefault => Alteration::SetDefault(column, None),
        AlterColumnOperation::SetDataType { data_type, using, had_set: _ } => {
            let ty = new_type(data_type, names)?;
            Alteration::SetType(column, ty, using.as_ref().map(ToSql::to_sql))
        }
        // The options of the sequence are read before the parser runs.
        AlterColumnOperation::AddGenerated { generated_as, sequence_options: _ } => {
            let identity = Some(*generated_as == Some(ast::GeneratedAs::Always));
            let sequence = NewSequence { identity, ..NewSequence::default() };
            Alteration::AddIdentity(column, sequence)
        }
    })
}

/// What `CREATE TYPE` makes.
fn kind_of(
    representation: Option<&UserDefinedTypeRepresentation>,
    names: Names<'_>,
) -> SqlResult<NewKind> {
    match representation {
        Some(UserDefinedTypeRepresentation::Enum { labels }) => {
            Ok(NewKind::Enum(labels.iter().map(|label| label.value.clone()).collect()))
        }
        Some(UserDefinedTypeRepresentation::Composite { attributes }) => {
            let fields = attributes.iter().map(|attribute| {
                let ast::UserDefinedTypeCompositeAttributeDef { name, data_type, collation } =
                    attribute;
                refuse_present(&[(collation.is_some(), "COLLATE on a field")])?;
                Ok((folded(name), new_type(data_type, names)?))
            });
            fields.collect::<SqlResult<_>>().map(NewKind::Composite)
        }
        _ => Err(SqlError::unsupported("a type other than an enum, a domain or a composite type")),
    }
}
