//! Runs DataFusion futures that never wait, outside any task.

use std::future::Future;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use quorate_types::error::{SqlError, SqlResult};

/// Polls that such a future gets: it yields only to be fair.
const POLLS_MAX: usize = 100_000;

/// Runs a future that waits for nothing. DataFusion's planner takes tokio's locks, which are never
/// free once the task has used up its turn: here turns do not count.
pub fn run_to_end<F: Future>(future: F) -> SqlResult<F::Output> {
    let mut future = pin!(tokio::task::unconstrained(future));
    let mut context = Context::from_waker(Waker::noop());
    for _ in 0..POLLS_MAX {
        if let Poll::Ready(output) = future.as_mut().poll(&mut context) {
            return Ok(output);
        }
    }
    Err(SqlError::internal("what should be done at once waits for something"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn planning_goes_on_when_the_turn_of_its_task_is_over() {
        const LOCKS_IN_A_TURN: usize = 1_000;
        let lock = tokio::sync::Mutex::new(());
        let planned = std::future::poll_fn(|context| {
            let mut is_over = false;
            for _ in 0..LOCKS_IN_A_TURN {
                is_over |= pin!(lock.lock()).poll(context).is_pending();
            }
            assert!(is_over, "a turn has an end");
            Poll::Ready(run_to_end(async { drop(lock.lock().await) }))
        });
        planned.await.expect("nobody holds the lock");
    }
}
