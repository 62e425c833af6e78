//! Calls that go through a third node, because the link between two nodes is broken (rule L10).
//!
//! The third node passes the call and its reply on unchanged, so both ends make their usual checks
//! of each other's cluster, release and clock.

use std::sync::Arc;

use async_trait::async_trait;
use prost::Message as _;

use crate::caller::Lane;
use crate::error::CallError;
use crate::pb::relay_response::Outcome;
use crate::pb::{self, node_request, node_response};
use crate::{NodeId, NodeService};

/// A node that is called through another.
pub struct Relayed {
    /// The node that answers.
    pub to: NodeId,
    /// The node that passes the calls on.
    pub via: Arc<dyn NodeService>,
}

#[async_trait]
impl NodeService for Relayed {
    async fn call(&self, call: pb::Call) -> Result<pb::Reply, CallError> {
        let request = pb::RelayRequest {
            to_node: self.to.0,
            call: call.encode_to_vec().into(),
            is_keepalive: Lane::of(&call) == Lane::Control,
        };
        let request = Some(pb::NodeRequest { body: Some(node_request::Body::Relay(request)) });
        let call = pb::Call { requests: Vec::new(), node: request, ..call };
        let node = self.to.to_string();
        let reply = match self.via.call(call).await {
            Ok(reply) => reply,
            // That the third node is gone says nothing about the called one.
            Err(error) if error.unsent() => {
                return Err(CallError::Unreachable { node, why: error.to_string() });
            }
            Err(CallError::TimedOut { timeout_ms, .. }) => {
                return Err(CallError::TimedOut { node, timeout_ms });
            }
            Err(_) => return Err(CallError::Broken { node }),
        };
        let outcome = match (reply.error, reply.node.and_then(|answer| answer.body)) {
            (Some(refusal), _) | (None, Some(node_response::Body::Error(refusal))) => {
                Some(Outcome::Unreachable(refusal.message))
            }
            (None, Some(node_response::Body::Relay(response))) => response.outcome,
            (None, _) => None,
        };
        match outcome {
            Some(Outcome::Reply(reply)) => {
                pb::Reply::decode(reply).map_err(|_| CallError::Broken { node })
            }
            Some(Outcome::Unreachable(why)) => Err(CallError::Unreachable { node, why }),
            Some(Outcome::Gone(why)) => Err(CallError::Gone { node, why }),
            None => Err(CallError::Broken { node }),
        }
    }
}

/// The third node's part. `to` is its own connection to the called node, if it knows that node.
pub async fn pass_on(
    request: pb::RelayRequest,
    to: Option<Arc<dyn NodeService>>,
) -> pb::RelayResponse {
    let outcome = match (to, pb::Call::decode(request.call)) {
        (None, _) => Some(Outcome::Unreachable(String::from("its address is not known"))),
        (_, Err(error)) => Some(Outcome::Unreachable(error.to_string())),
        (Some(to), Ok(call)) => match to.call(call).await {
            Ok(reply) => Some(Outcome::Reply(reply.encode_to_vec().into())),
            Err(CallError::Unreachable { why, .. }) => Some(Outcome::Unreachable(why)),
            Err(CallError::Gone { why, .. }) => Some(Outcome::Gone(why)),
            Err(CallError::Broken { .. } | CallError::TimedOut { .. }) => None,
        },
    };
    pb::RelayResponse { outcome }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Answer = Result<pb::Reply, CallError>;

    struct Fixed(Answer);

    #[async_trait]
    impl NodeService for Fixed {
        async fn call(&self, _: pb::Call) -> Answer {
            self.0.clone()
        }
    }

    /// A third node, whose calls to the second have this outcome.
    struct Third(Answer);

    #[async_trait]
    impl NodeService for Third {
        async fn call(&self, call: pb::Call) -> Answer {
            let Some(node_request::Body::Relay(request)) = call.node.and_then(|node| node.body)
            else {
                panic!("not a call to pass on");
            };
            let response = pass_on(request, Some(Arc::new(Fixed(self.0.clone())))).await;
            let node = Some(pb::NodeResponse { body: Some(node_response::Body::Relay(response)) });
            Ok(pb::Reply { node_id: 3, node, ..pb::Reply::default() })
        }
    }

    async fn through(via: impl NodeService) -> Answer {
        Relayed { to: NodeId(2), via: Arc::new(via) }.call(pb::Call::default()).await
    }

    #[tokio::test]
    async fn a_relayed_call_is_unsent_only_if_that_is_certain() {
        let node = || NodeId(2).to_string();
        let gone = CallError::Gone { node: node(), why: String::new() };
        for answer in [
            Ok(pb::Reply { node_id: 2, clock: 7, ..pb::Reply::default() }),
            Err(CallError::Unreachable { node: node(), why: String::new() }),
            Err(gone.clone()),
            Err(CallError::Broken { node: node() }),
        ] {
            assert_eq!(through(Third(answer.clone())).await, answer);
        }
        let late = CallError::TimedOut { node: node(), timeout_ms: 1 };
        assert_eq!(through(Third(Err(late))).await, Err(CallError::Broken { node: node() }));
        let broken = Err(CallError::Broken { node: node() });
        assert_eq!(through(Fixed(broken.clone())).await, broken);
        assert!(matches!(through(Fixed(Err(gone))).await, Err(CallError::Unreachable { .. })));
    }
}
