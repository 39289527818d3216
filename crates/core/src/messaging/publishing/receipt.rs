//! The members that a message is for, and those that it has reached.

use std::fmt;
use std::sync::Arc;

use crate::history::member::Member;
use crate::messaging::dispatch::Dispatch;
use crate::messaging::error::{CallError, NotSent};

/// Says which members have a published message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[must_use = "the receipt says which members do not have the message"]
pub struct Receipt {
    /// The members that have the message.
    pub reached: Vec<Arc<str>>,
    /// The members that did not confirm it, with the reason.
    pub missing: Vec<CallError>,
}

impl Receipt {
    /// Returns `true` if all members of the target have the message.
    #[must_use]
    pub const fn is_complete(&self) -> bool {
        self.missing.is_empty()
    }

    pub(crate) fn note(&mut self, member: &str, result: Result<(), CallError>) {
        match result {
            Ok(()) => self.reached.push(member.into()),
            Err(error) => self.missing.push(error),
        }
    }
}

/// Writes the number of members, and the reason for each that does not have the message.
impl fmt::Display for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (reached, of) = (self.reached.len(), self.reached.len() + self.missing.len());
        write!(f, "{reached} of {of} members have the message")?;
        self.missing.iter().try_for_each(|error| write!(f, "; {error}"))
    }
}

/// Returns this node if it is in the target, and the other members that can receive the message.
/// Adds the rest to the receipt as missing.
pub(crate) fn recipients(
    dispatch: &Dispatch,
    receipt: &mut Receipt,
) -> (Vec<Arc<Member>>, Vec<Arc<Member>>) {
    let (own_name, target) = (&dispatch.node.shared.published.name, &dispatch.target);
    let members = dispatch.messaging.select(target);
    for name in target.names_without(&members) {
        let why = NotSent::no_member(&(&*name).into());
        receipt.missing.push(CallError::not_sent(&name, why));
    }
    let (local, mut others): (Vec<_>, Vec<_>) =
        members.into_iter().partition(|member| member.name() == own_name);
    others.retain(|member| {
        let Err(why) = dispatch.check_version(member) else { return true };
        receipt.missing.push(CallError::not_sent(member.name(), why));
        false
    });
    (local, others)
}
