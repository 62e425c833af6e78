//! Filters as bytes.

use std::sync::{Arc, LazyLock};

use datafusion::arrow::datatypes::Schema;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::execution::{FunctionRegistry, SessionStateBuilder, TaskContext};
use datafusion::logical_expr::{ColumnarValue, ScalarUDF};
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::prelude::SessionConfig;
use datafusion_proto::physical_plan::from_proto::parse_physical_expr;
use datafusion_proto::physical_plan::to_proto::serialize_physical_expr;
use datafusion_proto::physical_plan::{PhysicalExtensionCodec, PhysicalProtoConverterExtension};
use datafusion_proto::protobuf::PhysicalExprNode;
use prost::Message;
use quorate_types::enums::is_tag;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::{FormatSettings, style};

use crate::error::{OrSql as _, to_datafusion};
use crate::exec::run::ParameterUdf;
use crate::functions;

/// The functions every node has. In programs of version 0.1, `regexp_replace` means DataFusion's
/// function.
pub static FUNCTIONS: LazyLock<Arc<TaskContext>> = LazyLock::new(|| {
    let config = SessionConfig::new().with_target_partitions(1);
    let state = SessionStateBuilder::new().with_config(config).with_default_features().build();
    let state = style::with(FormatSettings::default(), || functions::register(state));
    let mut functions = TaskContext::from(&state.expect("DataFusion takes our functions"));
    functions
        .register_udf(datafusion::functions::regex::regexp_replace())
        .expect("it takes any function");
    Arc::new(functions)
});

/// Functions travel by name only.
#[derive(Debug)]
struct ByName;

impl PhysicalExtensionCodec for ByName {
    fn try_decode(
        &self,
        _buf: &[u8],
        _inputs: &[Arc<dyn ExecutionPlan>],
        _ctx: &TaskContext,
        _proto_converter: &dyn PhysicalProtoConverterExtension,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        Err(to_datafusion(SqlError::corrupt("a scan program with a plan")))
    }

    fn try_encode(
        &self,
        _node: Arc<dyn ExecutionPlan>,
        _buf: &mut Vec<u8>,
        _proto_converter: &dyn PhysicalProtoConverterExtension,
    ) -> DfResult<()> {
        Err(to_datafusion(SqlError::internal("a scan program with a plan")))
    }

    fn try_decode_udf(&self, name: &str, _buf: &[u8]) -> DfResult<Arc<ScalarUDF>> {
        FUNCTIONS.scalar_functions().get(name).cloned().ok_or_else(|| {
            to_datafusion(SqlError::corrupt(format!(
                "a scan program with the unknown function {name}"
            )))
        })
    }
}

/// A filter as bytes, with the values of parameters in it; `None` if it uses what cannot travel.
pub fn encode(filter: &Arc<dyn PhysicalExpr>) -> SqlResult<Option<Vec<u8>>> {
    let bound = Arc::clone(filter).transform_up(|expr| {
        let parameter = ScalarFunctionExpr::try_downcast_func::<ParameterUdf>(expr.as_ref());
        if parameter.is_none() {
            return Ok(Transformed::no(expr));
        }
        let none = datafusion::arrow::array::RecordBatch::new_empty(Arc::new(Schema::empty()));
        match expr.evaluate(&none)? {
            ColumnarValue::Scalar(value) => {
                Ok(Transformed::yes(Arc::new(Literal::new(value)) as Arc<dyn PhysicalExpr>))
            }
            ColumnarValue::Array(_) => Ok(Transformed::no(expr)),
        }
    });
    let bound = bound.data().or_sql()?;
    let mut known = true;
    bound
        .apply(|expr| {
            let any: &dyn std::any::Any = expr.as_ref();
            // The tag of an enumerated type means something in this process only.
            if let Some(literal) = any.downcast_ref::<Literal>()
                && let ScalarValue::Utf8(Some(text)) = literal.value()
            {
                known &= !is_tag(text) && !text.starts_with(quorate_types::simple::composite::TAG);
            }
            if let Some(call) = any.downcast_ref::<ScalarFunctionExpr>() {
                let registered = FUNCTIONS.scalar_functions().get(call.fun().name());
                known &= registered.is_some_and(|function| function.as_ref() == call.fun());
            }
            Ok(if known { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
        })
        .or_sql()?;
    if !known {
        return Ok(None);
    }
    // What has no protobuf form runs at the gateway.
    Ok(serialize_physical_expr(&bound, &ByName).ok().map(|node| node.encode_to_vec()))
}

/// The filter of some bytes, over columns of this schema.
pub fn decode(bytes: &[u8], schema: &Schema) -> SqlResult<Arc<dyn PhysicalExpr>> {
    let node = PhysicalExprNode::decode(bytes)
        .map_err(|error| SqlError::corrupt(format!("a scan program is damaged: {error}")))?;
    parse_physical_expr(&node, &FUNCTIONS, schema, &ByName).or_sql()
}
