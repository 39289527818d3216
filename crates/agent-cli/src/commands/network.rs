//! The commands that test the network between members.

use std::fmt::Write;

use crate::api::Nothing;
use crate::api::network::{ReachabilityView, RttView};
use crate::commands::client::{Client, encode};
use crate::commands::{LONG_TIMEOUT, members_text};
use crate::exit::Failure;
use crate::output::{self, escape, printable};
use crate::settings::cli::{ReachabilityArgs, RttArgs};

/// Runs `mingle rtt`.
pub fn rtt(args: &RttArgs) -> Result<(), Failure> {
    let other = args.other.as_deref().map(|name| format!("&other={}", encode(name)));
    let path = format!("/v1/rtt?member={}{}", encode(&args.member), other.unwrap_or_default());
    let view: RttView = Client::new(&args.agent, LONG_TIMEOUT)?.get(&path)?;
    if args.json {
        return output::print(&output::json(&view));
    }
    let (one, other, time) = (escape(&view.member), escape(&view.other), view.rtt_ms);
    let how = if view.measured { "measured" } else { "estimated" };
    output::print(&format!("{time:.3} ms between {one} and {other}, {how}\n"))
}

/// Runs `mingle reachability`.
pub fn reachability(args: &ReachabilityArgs) -> Result<(), Failure> {
    let view: ReachabilityView =
        Client::new(&args.agent, LONG_TIMEOUT)?.post("/v1/reachability", Nothing {})?;
    let ReachabilityView { reached, missing, untested } = &view;
    let all = members_text(reached.len() + missing.len() + untested.len());
    let mut text = format!("reached {} of {all}\n", reached.len());
    for member in missing {
        let _ = writeln!(text, "{}: {}", escape(&member.name), printable(&member.error));
    }
    for name in untested {
        let _ = writeln!(
            text,
            "{}: not tested, because it runs mingle 0.1 or another program",
            escape(name)
        );
    }
    output::print(&if args.json { output::json(&view) } else { text })?;
    if missing.is_empty() {
        return Ok(());
    }
    let missing = members_text(missing.len());
    Err(Failure::Failed(format!(
        "{missing} did not respond; check the firewalls for UDP and TCP, and see \"mingle why\""
    )))
}
