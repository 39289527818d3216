//! Finds out whether packets reach a member and come back.
//!
//! They are short, because many members may test a congested link at the same time.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::hold::Hold;
use crate::host::random;
use crate::host::runtime::timeout;
use crate::messaging::{CodecMessage, Messaging, OnlyPostcard, notes};
use crate::streams::routes::Route;

/// With a fifth of all packets lost, they all fail in one of 500 tests.
const TRIES: u32 = 6;
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Serialize, Deserialize)]
pub(crate) struct Echo {
    ticket: u64,
    is_response: bool,
}

impl CodecMessage for Echo {
    const NAME: &'static str = "mingle/notes/link";
    type Codec = OnlyPostcard;
}

/// Returns `true` if the member sends a packet back.
pub(super) async fn pass(messaging: &Messaging, member: &str, hold: &Hold) -> bool {
    let (shared, ticket) = (&messaging.shared, random());
    let began = shared.clock.now();
    for tries in 0..TRIES {
        // The trial of connections may have measured the distance meanwhile.
        let Some(known) = shared.published.live_member(member) else { return false };
        notes::send_directly(messaging, member, &Echo { ticket, is_response: false });
        let is_back = |route: Option<&Route>| route.is_some_and(|route| route.echo == ticket);
        let pause = PAUSE + known.round_trips.allowance() / (2 * TRIES);
        let echo = || shared.traffic.routes.until(member, is_back);
        let mut has_passed = timeout(pause, echo()).await.is_ok();
        if has_passed && tries == 0 {
            known.round_trips.add(shared.clock.now().since(began));
        }
        has_passed = has_passed
            || tokio::select! {
                biased;
                () = echo() => true,
                () = hold.wait(shared, &known) => false,
            };
        if has_passed {
            hold.release();
            return true;
        }
    }
    false
}

pub(crate) fn on_note(messaging: &Messaging, from: &str, message: &[u8]) {
    let Ok(Echo { ticket, is_response }) = postcard::from_bytes(message) else { return };
    if is_response {
        messaging.shared.traffic.routes.change(from, |route| route.echo = ticket);
    } else {
        notes::send_directly(messaging, from, &Echo { ticket, is_response: true });
    }
}
