//! Asks the leader for its holders, a few at a time.

use std::fmt;
use std::sync::Arc;

use mingle_leases::Name;

use crate::error::{Error, Problem};
use crate::messages::{Order, Request, Response};
use crate::node::Node;
use crate::node::calls::DECISION;
use crate::status::Held;

/// The holders that follow those of [`Council::status_in_pages`](super::Council::status_in_pages).
pub struct NextPage {
    node: Arc<Node>,
    council: u64,
    leader: String,
    after: Option<Name>,
}

impl NextPage {
    pub(crate) fn first(node: &Arc<Node>, council: u64, leader: &str) -> Self {
        Self { node: Arc::clone(node), council, leader: leader.to_owned(), after: None }
    }

    /// Returns the next holders, and the page after them unless they are the last.
    ///
    /// # Errors
    ///
    /// Fails if the leader does not answer, or no longer leads.
    pub async fn fetch(self) -> Result<(Vec<Held>, Option<Self>), Error> {
        let is_whole = self.node.lacks(&self.leader, 2) && self.after.is_none();
        let order = if is_whole { Order::List } else { Order::Page(self.after.clone()) };
        match self.node.request(&self.leader, Request::Leader(self.council, order), DECISION).await
        {
            Ok(Response::List(held) | Response::Page(held, false)) => Ok((held, None)),
            Ok(Response::Page(held, true)) => {
                let next = held.last().map(|last| Self { after: Some(last.name.clone()), ..self });
                Ok((held, next))
            }
            Ok(_) => Err(Problem::Unreachable("it no longer leads".to_owned()).of(&self.leader)),
            Err(problem) => Err(problem.of(&self.leader)),
        }
    }
}

impl fmt::Debug for NextPage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NextPage").field("after", &self.after).finish_non_exhaustive()
    }
}
