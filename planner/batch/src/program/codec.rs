//! Filters as bytes.

use std::sync::{Arc, LazyLock};

use datafusion::arrow::datatypes::Schema;
use datafusion::common::Result as DfResult;
use datafusion::execution::{FunctionRegistry, SessionStateBuilder, TaskContext};
use datafusion::logical_expr::ScalarUDF;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::prelude::SessionConfig;
use datafusion_proto::physical_plan::from_proto::parse_physical_expr;
use datafusion_proto::physical_plan::to_proto::serialize_physical_expr;
use datafusion_proto::physical_plan::{PhysicalExtensionCodec, PhysicalProtoConverterExtension};
use datafusion_proto::protobuf::PhysicalExprNode;
use prost::Message;
use quorate_types::error::{SqlError, SqlResult};

use super::functions;
use crate::error::{OrSql as _, to_datafusion};

/// The functions every node has. In programs of version 0.1, `regexp_replace` means DataFusion's
/// function.
pub static FUNCTIONS: LazyLock<Arc<TaskContext>> = LazyLock::new(|| {
    let config = SessionConfig::new().with_target_partitions(1);
    let state = SessionStateBuilder::new().with_config(config).with_default_features().build();
    let mut all = TaskContext::from(&state);
    for function in functions::all().chain([datafusion::functions::regex::regexp_replace()]) {
        all.register_udf(function).expect("it takes any function");
    }
    Arc::new(all)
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

/// A filter as bytes.
pub fn encode(filter: &Arc<dyn PhysicalExpr>) -> SqlResult<Vec<u8>> {
    Ok(serialize_physical_expr(filter, &ByName).or_sql()?.encode_to_vec())
}

/// The filter of some bytes, over columns of this schema.
pub fn decode(bytes: &[u8], schema: &Schema) -> SqlResult<Arc<dyn PhysicalExpr>> {
    let node = PhysicalExprNode::decode(bytes)
        .map_err(|error| SqlError::corrupt(format!("a scan program is damaged: {error}")))?;
    parse_physical_expr(&node, &FUNCTIONS, schema, &ByName).or_sql()
}
