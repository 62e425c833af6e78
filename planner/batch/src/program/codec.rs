//! Filters as the bytes of [`wire`], which do not depend on the version of DataFusion.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Schema, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{
    BinaryExpr, CaseExpr, CastExpr, Column, InListExpr, IsNullExpr, LikeExpr, Literal, NotExpr,
    in_list,
};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use prost::Message as _;
use quorate_types::error::{SqlError, SqlResult};

use super::functions;
use super::wire::{self, Kind, Layout, MICROSECONDS, Node, Value};

type Physical = Arc<dyn PhysicalExpr>;

const OPERATORS: [(Operator, &str); 8] = [
    (Operator::Eq, "Eq"),
    (Operator::NotEq, "NotEq"),
    (Operator::Lt, "Lt"),
    (Operator::LtEq, "LtEq"),
    (Operator::Gt, "Gt"),
    (Operator::GtEq, "GtEq"),
    (Operator::And, "And"),
    (Operator::Or, "Or"),
];

/// The layouts without parameters.
const PLAIN_LAYOUTS: [(DataType, Layout); 12] = [
    (DataType::Boolean, Layout::Bool(())),
    (DataType::Int16, Layout::Int2(())),
    (DataType::Int32, Layout::Int4(())),
    (DataType::Int64, Layout::Int8(())),
    (DataType::Float32, Layout::Float4(())),
    (DataType::Float64, Layout::Float8(())),
    (DataType::Utf8, Layout::Text(())),
    (DataType::Binary, Layout::Bytea(())),
    (DataType::Date32, Layout::Date(())),
    (DataType::LargeBinary, Layout::Numeric(())),
    (DataType::LargeUtf8, Layout::Char(())),
    (DataType::Utf8View, Layout::Jsonb(())),
];

/// A filter as bytes; `None` if it has a part without a message, or is too deep to be read.
pub fn encode(filter: &Physical) -> Option<Vec<u8>> {
    let bytes = node_of(filter)?.encode_to_vec();
    Node::decode(&bytes[..]).is_ok().then_some(bytes)
}

/// The filter of some bytes, over columns of this schema.
pub fn decode(bytes: &[u8], schema: &Schema) -> SqlResult<Physical> {
    let filter = Node::decode(bytes).ok().and_then(|node| expr_of(&node, schema));
    filter.ok_or_else(|| SqlError::corrupt("the filter of a scan program is damaged"))
}

fn node_of(expr: &Physical) -> Option<Node> {
    let all = |exprs: &[Physical]| exprs.iter().map(node_of).collect::<Option<Vec<_>>>();
    let kind = if let Some(column) = expr.downcast_ref::<Column>() {
        let place = column.index().try_into().ok()?;
        Kind::Column(wire::Column { name: column.name().to_owned(), place })
    } else if let Some(literal) = expr.downcast_ref::<Literal>() {
        Kind::Literal(wire::Literal { value: Some(value_of(literal.value())?) })
    } else if let Some(binary) = expr.downcast_ref::<BinaryExpr>() {
        let operator = OPERATORS.iter().find(|(known, _)| known == binary.op())?.1.to_owned();
        let mut operands = match node_of(binary.left())?.kind {
            Some(Kind::Chain(chain)) if chain.operator == operator => chain.operands,
            kind => vec![Node { kind }],
        };
        operands.push(node_of(binary.right())?);
        Kind::Chain(wire::Chain { operator, operands })
    } else if let Some(test) = expr.downcast_ref::<IsNullExpr>() {
        Kind::IsNull(Box::new(wire::Operand { value: node_of(test.arg())? }))
    } else if let Some(not) = expr.downcast_ref::<NotExpr>() {
        Kind::Not(Box::new(wire::Operand { value: node_of(not.arg())? }))
    } else if let Some(case) = expr.downcast_ref::<CaseExpr>().filter(|of| of.expr().is_none()) {
        let branch = |(when, then): &(Physical, Physical)| {
            Some(wire::Branch { when: node_of(when)?, then: node_of(then)? })
        };
        let branches = case.when_then_expr().iter().map(branch).collect::<Option<_>>()?;
        Kind::Case(Box::new(wire::Case { branches, otherwise: node_of(case.else_expr()?)? }))
    } else if let Some(cast) = expr.downcast_ref::<CastExpr>() {
        let to = type_of(cast.cast_type())?;
        Kind::Cast(Box::new(wire::Cast { value: node_of(cast.expr())?, to }))
    } else if let Some(list) = expr.downcast_ref::<InListExpr>().filter(|of| !of.negated()) {
        Kind::In(Box::new(wire::In { value: node_of(list.expr())?, items: all(list.list())? }))
    } else if let Some(like) = expr.downcast_ref::<LikeExpr>() {
        let pattern =
            node_of(like.pattern()).filter(|_| !like.negated() && !like.case_insensitive())?;
        Kind::Like(Box::new(wire::Like { text: node_of(like.expr())?, pattern }))
    } else {
        let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
        Kind::Call(wire::Call {
            name: call.name().to_owned(),
            args: all(call.args())?,
            result: type_of(call.return_type())?,
            is_nullable: true,
            result_name: call.name().to_owned(),
        })
    };
    Some(Node { kind: Some(kind) })
}

fn expr_of(node: &Node, schema: &Schema) -> Option<Physical> {
    let one = |node: &Node| expr_of(node, schema);
    let all = |nodes: &[Node]| nodes.iter().map(one).collect::<Option<Vec<_>>>();
    Some(match node.kind.as_ref()? {
        Kind::Column(column) => Arc::new(Column::new(&column.name, column.place as usize)),
        Kind::Literal(literal) => Arc::new(Literal::new(scalar_of(literal.value.clone()?)?)),
        Kind::Chain(chain) => {
            let operator = OPERATORS.iter().find(|(_, name)| *name == chain.operator)?.0;
            let join = |left, right| Arc::new(BinaryExpr::new(left, operator, right)) as Physical;
            all(&chain.operands)?.into_iter().reduce(join)?
        }
        Kind::IsNull(operand) => Arc::new(IsNullExpr::new(one(&operand.value)?)),
        Kind::Not(operand) => Arc::new(NotExpr::new(one(&operand.value)?)),
        Kind::Case(case) => {
            let branches = case.branches.iter().map(|of| one(&of.when).zip(one(&of.then)));
            let branches = branches.collect::<Option<_>>()?;
            Arc::new(CaseExpr::try_new(None, branches, Some(one(&case.otherwise)?)).ok()?)
        }
        Kind::Cast(cast) => Arc::new(CastExpr::new(one(&cast.value)?, arrow_of(&cast.to)?, None)),
        Kind::In(list) => in_list(one(&list.value)?, all(&list.items)?, &false, schema).ok()?,
        Kind::Like(like) => {
            Arc::new(LikeExpr::new(false, false, one(&like.text)?, one(&like.pattern)?))
        }
        Kind::Call(call) => functions::call(&call.name, all(&call.args)?, arrow_of(&call.result)?)?,
    })
}

fn zone_text(zone: Option<&Arc<str>>) -> String {
    zone.map_or_else(String::new, ToString::to_string)
}

fn zone_of(text: &str) -> Option<Arc<str>> {
    (!text.is_empty()).then(|| text.into())
}

fn type_of(ty: &DataType) -> Option<wire::Type> {
    let layout = match ty {
        DataType::FixedSizeBinary(length) => Layout::Uuid(*length),
        DataType::Time64(TimeUnit::Microsecond) => Layout::Time(MICROSECONDS),
        DataType::Timestamp(TimeUnit::Microsecond, zone) => {
            Layout::Timestamp(wire::Zoned { unit: MICROSECONDS, zone: zone_text(zone.as_ref()) })
        }
        &DataType::Decimal128(precision, scale) => {
            Layout::Decimal(wire::Digits { precision: precision.into(), scale: scale.into() })
        }
        _ => PLAIN_LAYOUTS.into_iter().find(|(known, _)| known == ty)?.1,
    };
    Some(wire::Type { layout: Some(layout) })
}

fn arrow_of(ty: &wire::Type) -> Option<DataType> {
    Some(match ty.layout.as_ref()? {
        Layout::Uuid(length) => DataType::FixedSizeBinary(*length),
        Layout::Time(MICROSECONDS) => DataType::Time64(TimeUnit::Microsecond),
        Layout::Timestamp(wire::Zoned { unit: MICROSECONDS, zone }) => {
            DataType::Timestamp(TimeUnit::Microsecond, zone_of(zone))
        }
        Layout::Decimal(digits) => {
            DataType::Decimal128(digits.precision.try_into().ok()?, digits.scale.try_into().ok()?)
        }
        layout => PLAIN_LAYOUTS.into_iter().find(|(_, known)| known == layout)?.0,
    })
}

fn value_of(scalar: &ScalarValue) -> Option<Value> {
    Some(match scalar.clone() {
        _ if scalar.is_null() => Value::Null(type_of(&scalar.data_type())?),
        ScalarValue::Boolean(value) => Value::Bool(value?),
        ScalarValue::Utf8(text) => Value::Text(text?),
        ScalarValue::LargeUtf8(text) => Value::Char(text?),
        ScalarValue::Utf8View(text) => Value::Jsonb(text?),
        ScalarValue::Int16(number) => Value::Int2(number?.into()),
        ScalarValue::Int32(number) => Value::Int4(number?),
        ScalarValue::Int64(number) => Value::Int8(number?),
        ScalarValue::Float32(number) => Value::Float4(number?),
        ScalarValue::Float64(number) => Value::Float8(number?),
        ScalarValue::Date32(days) => Value::Date(days?),
        ScalarValue::Binary(bytes) => Value::Bytea(bytes?),
        ScalarValue::LargeBinary(bytes) => Value::Numeric(bytes?),
        ScalarValue::FixedSizeBinary(length, bytes) => {
            Value::Uuid(wire::Fixed { bytes: bytes?, length })
        }
        ScalarValue::Time64Microsecond(micros) => {
            Value::Time(wire::Micros { micros: micros?, zone: String::new() })
        }
        ScalarValue::TimestampMicrosecond(micros, zone) => {
            Value::Timestamp(wire::Micros { micros: micros?, zone: zone_text(zone.as_ref()) })
        }
        ScalarValue::Decimal128(mantissa, precision, scale) => Value::Decimal(wire::Decimal {
            mantissa: mantissa?.to_be_bytes().to_vec(),
            precision: precision.into(),
            scale: scale.into(),
        }),
        _ => return None,
    })
}

fn scalar_of(value: Value) -> Option<ScalarValue> {
    Some(match value {
        Value::Null(ty) => ScalarValue::try_new_null(&arrow_of(&ty)?).ok()?,
        Value::Bool(value) => ScalarValue::Boolean(Some(value)),
        Value::Text(text) => ScalarValue::Utf8(Some(text)),
        Value::Char(text) => ScalarValue::LargeUtf8(Some(text)),
        Value::Jsonb(text) => ScalarValue::Utf8View(Some(text)),
        Value::Int2(number) => ScalarValue::Int16(Some(number.try_into().ok()?)),
        Value::Int4(number) => ScalarValue::Int32(Some(number)),
        Value::Int8(number) => ScalarValue::Int64(Some(number)),
        Value::Float4(number) => ScalarValue::Float32(Some(number)),
        Value::Float8(number) => ScalarValue::Float64(Some(number)),
        Value::Date(days) => ScalarValue::Date32(Some(days)),
        Value::Bytea(bytes) => ScalarValue::Binary(Some(bytes)),
        Value::Numeric(bytes) => ScalarValue::LargeBinary(Some(bytes)),
        Value::Uuid(fixed) => ScalarValue::FixedSizeBinary(fixed.length, Some(fixed.bytes)),
        Value::Time(time) => ScalarValue::Time64Microsecond(Some(time.micros)),
        Value::Timestamp(moment) => {
            ScalarValue::TimestampMicrosecond(Some(moment.micros), zone_of(&moment.zone))
        }
        Value::Decimal(decimal) => ScalarValue::Decimal128(
            Some(i128::from_be_bytes(decimal.mantissa.try_into().ok()?)),
            decimal.precision.try_into().ok()?,
            decimal.scale.try_into().ok()?,
        ),
    })
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::datatypes::Field;
    use datafusion::physical_expr::expressions::lit;
    use datafusion_proto::physical_plan::DefaultPhysicalExtensionCodec;
    use datafusion_proto::physical_plan::to_proto::serialize_physical_expr;
    use proptest::prelude::*;
    use quorate_types::PgType;
    use quorate_types::keyenc::Datum;
    use quorate_types::text::from_text;

    use super::*;
    use crate::values::scalar;

    const LITERALS: &str = "bool=f int2=0 int2=-7 int4=-7 int8=5000000000 float4=0.5 float8=0 \
        numeric=1.50 numeric(12,2)=-1.50 text=é bpchar=a bytea=a jsonb=[1] date=1960-01-01 \
        time=00:00 timestamp=epoch timestamptz=2024-02-29 uuid=a0eebc999c0b4ef8bb6d6bb9bd380a11";

    /// The CRC of the bytes that DataFusion 55 makes of [`filters`].
    const RELEASED_CRC: u32 = 547_403_182;

    fn schema() -> Schema {
        Schema::new(vec![
            Field::new("a", DataType::Int32, true),
            Field::new("s", DataType::Utf8, true),
        ])
    }

    /// Filters with every message.
    fn filters() -> Vec<Physical> {
        let number: Physical = Arc::new(Column::new("a", 0));
        let text: Physical = Arc::new(Column::new("s", 1));
        let test: Physical = Arc::new(IsNullExpr::new(Arc::clone(&text)));
        let mut all: Vec<Physical> = vec![
            Arc::new(NotExpr::new(Arc::clone(&test))),
            Arc::new(
                CaseExpr::try_new(None, vec![(Arc::clone(&test), lit(true))], Some(lit(false)))
                    .unwrap(),
            ),
            Arc::new(CastExpr::new(Arc::clone(&number), DataType::Int64, None)),
            in_list(Arc::clone(&number), vec![lit(1), lit(2)], &false, &schema()).unwrap(),
            Arc::new(LikeExpr::new(false, false, Arc::clone(&text), lit("a%"))),
        ];
        for (operator, _) in OPERATORS {
            let join = |left, right| Arc::new(BinaryExpr::new(left, operator, right)) as Physical;
            all.push(join(join(Arc::clone(&test), lit(true)), join(lit(false), lit(true))));
        }
        for (name, input) in LITERALS.split(' ').filter_map(|pair| pair.split_once('=')) {
            let ty = PgType::parse_display(name).unwrap();
            for value in [from_text(input, ty).unwrap(), Datum::Null] {
                all.push(Arc::new(Literal::new(scalar(&value, ty).unwrap())));
            }
            all.push(functions::call("abs", vec![Arc::clone(&number)], ty.arrow()).unwrap());
        }
        all
    }

    #[test]
    fn filters_have_the_bytes_that_released_nodes_read_and_write() {
        let mut crc = crc32fast::Hasher::new();
        for filter in filters() {
            let bytes = encode(&filter).unwrap();
            assert_eq!(decode(&bytes, &schema()).unwrap().as_ref(), filter.as_ref());
            if datafusion::DATAFUSION_VERSION.starts_with("55.") {
                let released = serialize_physical_expr(&filter, &DefaultPhysicalExtensionCodec {});
                assert_eq!(bytes, released.unwrap().encode_to_vec(), "{filter}");
            }
            crc.update(&bytes);
        }
        assert_eq!(crc.finalize(), RELEASED_CRC);
    }

    #[test]
    fn a_filter_that_is_too_deep_to_be_read_is_not_written() {
        let deep = (0..60).fold(lit(true), |inner, _| Arc::new(NotExpr::new(inner)) as Physical);
        assert_eq!(encode(&deep), None);
    }

    proptest! {
        #[test]
        fn damaged_bytes_are_read_or_refused(which: usize, place: usize, byte: u8) {
            let all = filters();
            let mut bytes = encode(&all[which % all.len()]).unwrap();
            let place = place % bytes.len();
            bytes[place] = byte;
            let _ = super::super::guarded(|| decode(&bytes, &schema()));
        }
    }
}
