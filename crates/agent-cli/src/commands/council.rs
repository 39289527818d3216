//! `mingle council`.

use std::io::Write as _;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use mingle_council::Council;
use serde::de::DeserializeOwned;

use crate::api::council::{
    BacklogView, CouncilView, ForgottenView, HeldView, HolderState, InitRequest, MAX_ADDITION,
    RECOVERY_RISK, RecoverRequest, RevokedView, RunView, VoterView,
};
use crate::api::{MemberView, SelfView};
use crate::commands::client::{Client, encode};
use crate::commands::{LONG_TIMEOUT, TIMEOUT, needs_current_agent, too_old};
use crate::error::Code;
use crate::exit::Failure;
use crate::output::{self, cell, printable};
use crate::settings::council::{
    CouncilArgs, CouncilCommand, ReleaseArgs, SelectionArgs, VoterArgs,
};
use crate::text::counted;

/// Runs a subcommand of `mingle council`, and prints the council.
pub fn council(command: CouncilCommand) -> Result<(), Failure> {
    let voter = |name: &str| format!("/v1/council/voters/{}", encode(name));
    match command {
        CouncilCommand::Init { voters, if_missing, of } => {
            let names = voters.iter().map(|name| name.trim()).filter(|name| !name.is_empty());
            let voters = Vec::from_iter(names.map(str::to_owned));
            Council::check_voters(&voters).map_err(|error| Failure::Invalid(error.to_string()))?;
            show(&of, |client| match client.post("/v1/council", InitRequest { voters }) {
                Err(Failure::Refused { code: Some(Code::CouncilExists), .. }) if if_missing => {
                    client.get("/v1/council")
                }
                result => result,
            })
        }
        CouncilCommand::Status(of) => show(&of, |client| client.get("/v1/council")),
        CouncilCommand::Release(args) => release(&args),
        CouncilCommand::Forget { job: Some(job), of, .. } => forget(&job, &of),
        CouncilCommand::Forget { job: None, selection, of } => forget_all(&selection, &of),
        CouncilCommand::Add(VoterArgs { name, of }) => show(&of, |watcher| {
            add(watcher, Client::new(&of.agent, MAX_ADDITION)?, &name, &voter(&name))
        }),
        CouncilCommand::Remove(VoterArgs { name, of }) => show(&of, |it| it.delete(&voter(&name))),
        CouncilCommand::Recover { accept_loss: false, .. } => {
            Err(Failure::Invalid(format!("{RECOVERY_RISK}; add --accept-loss to accept that")))
        }
        CouncilCommand::Recover { accept_loss, of } => {
            show(&of, |client| client.post("/v1/council/recover", RecoverRequest { accept_loss }))
        }
    }
}

/// Waits for a new voter, and reports its progress. Those requests also notice an agent that hangs.
fn add(watcher: &Client, adder: Client, name: &str, path: &str) -> Result<CouncilView, Failure> {
    const PAUSE: Duration = Duration::from_secs(3);
    let ((sender, result), own_path) = (mpsc::channel(), path.to_owned());
    std::thread::spawn(move || drop(sender.send(adder.put(&own_path, &[]))));
    let mut shown = None;
    loop {
        match result.recv_timeout(PAUSE) {
            Err(mpsc::RecvTimeoutError::Timeout) => {}
            result => return result.expect("a request does not panic"),
        }
        let left = match watcher.get::<BacklogView>(path) {
            Ok(view) => view.remaining_bytes.map(|bytes| bytes.div_ceil(1024)),
            Err(failure @ Failure::Unreachable(_)) => {
                return result.try_recv().unwrap_or(Err(failure));
            }
            // Older agents and voters can't tell, and the first request reports real failures.
            Err(_) => None,
        };
        if let Some(kib) = left.filter(|_| left != shown) {
            let _ = writeln!(
                std::io::stderr(),
                "{} is fetching the council's state: {kib} KiB left",
                cell(name)
            );
            shown = left;
        }
    }
}

fn release(
    ReleaseArgs { name, election, among, selection, of }: &ReleaseArgs,
) -> Result<(), Failure> {
    let Some(name) = name else { return release_all(selection, of) };
    let kind = if *election { "election" } else { "lock" };
    let among = among.as_ref().map(|tag| format!("?among={}", encode(tag))).unwrap_or_default();
    let path = format!("/v1/council/{kind}s/{}{among}", encode(name));
    let state = Client::new(&of.agent, LONG_TIMEOUT)?.delete::<HolderState>(&path);
    let state = state.map_err(|failure| needs_current_agent("this command", failure))?;
    let free = || {
        Failure::Failed(format!("the {kind} {name:?} has no holder; see \"mingle council status\""))
    };
    let member = cell(&state.holder.as_ref().ok_or_else(free)?.member);
    let text = format!("{member} can no longer renew its lease, which expires within one TTL\n");
    output::print(&if of.json { output::json(&state) } else { text })
}

fn forget(job: &str, of: &CouncilArgs) -> Result<(), Failure> {
    let path = format!("/v1/council/jobs/{}", encode(job));
    let run: RunView = match Client::new(&of.agent, LONG_TIMEOUT)?.delete(&path) {
        Err(Failure::Refused { status: 405, .. }) => return Err(too_old("this command", "0.4")),
        result => result?,
    };
    let text = format!("deleted the record of {}, so the next caller runs the job\n", cell(job));
    output::print(&if of.json { output::json(&run) } else { text })
}

fn release_all(selection: &SelectionArgs, of: &CouncilArgs) -> Result<(), Failure> {
    let view: RevokedView = delete_all("leases", selection, of)?;
    if view.revoked == 0 {
        return Err(nothing_selected("holder or waiter"));
    }
    let time = Duration::from_secs(view.expire_within_ms.div_ceil(1000));
    let text = format!(
        "revoked {}; the room returns within {}, when the last TTL expires\n",
        counted(view.revoked, "lease"),
        humantime::format_duration(time)
    );
    output::print(&if of.json { output::json(&view) } else { text })
}

fn forget_all(selection: &SelectionArgs, of: &CouncilArgs) -> Result<(), Failure> {
    let view: ForgottenView = delete_all("jobs", selection, of)?;
    if view.forgotten == 0 {
        return Err(nothing_selected("job"));
    }
    let jobs = counted(view.forgotten, "job");
    let text = format!("deleted the record of {jobs}; the room is free now\n");
    output::print(&if of.json { output::json(&view) } else { text })
}

fn delete_all<T: DeserializeOwned>(
    items: &str,
    SelectionArgs { member, prefix }: &SelectionArgs,
    of: &CouncilArgs,
) -> Result<T, Failure> {
    let pair =
        |(key, text): (_, &Option<String>)| Some(format!("{key}={}", encode(text.as_ref()?)));
    let query =
        Vec::from_iter([("member", member), ("prefix", prefix)].into_iter().filter_map(pair));
    let path = format!("/v1/council/{items}?{}", query.join("&"));
    match Client::new(&of.agent, LONG_TIMEOUT)?.delete(&path) {
        Err(Failure::Refused { status: 404, .. }) => Err(too_old("--member and --prefix", "0.6")),
        result => result,
    }
}

fn nothing_selected(item: &str) -> Failure {
    Failure::Failed(format!("no {item} matches; see \"mingle council status\""))
}

fn show(
    of: &CouncilArgs,
    request: impl FnOnce(&Client) -> Result<CouncilView, Failure>,
) -> Result<(), Failure> {
    let view = request(&Client::new(&of.agent, LONG_TIMEOUT)?)?;
    output::print(&if of.json { output::json(&view) } else { text(&view) })?;
    check_leader(&view)
}

/// Fails unless all voters vote, and the council would outlast the loss of one.
pub(super) fn check_voters(client: &Client) -> Result<(), Failure> {
    let view: CouncilView = client.get("/v1/council")?;
    let sentence =
        |voter: &VoterView| Some(format!("the voter {:?} {}", voter.name, trouble(voter)?));
    match Vec::from_iter(view.voters.iter().filter_map(sentence)) {
        problems if !problems.is_empty() => Err(Failure::Failed(problems.join("; "))),
        _ if view.voters.len() < 3 => Err(Failure::Failed(
            "the council has fewer than three voters, so stopping any voter loses quorum; see \
             \"mingle council add --help\""
                .to_owned(),
        )),
        _ => check_leader(&view),
    }
}

/// Describes why a quorum cannot rely on a voter.
fn trouble(VoterView { problem, slow_disk_ms, .. }: &VoterView) -> Option<String> {
    let slow = |ms| {
        format!(
            "has a slow disk ({ms} ms per write, and the limit is 300 ms); check the disk and its load"
        )
    };
    problem.as_deref().map(printable).or_else(|| slow_disk_ms.map(slow))
}

/// Warns if the council needs the agent for its quorum. With `must_keep`, it fails then, or if it can't tell.
pub(super) fn check_leave(client: &Client, must_keep: bool) -> Result<(), Failure> {
    let check = || quorum_loss(&client.until(Some(Instant::now() + TIMEOUT)));
    let loss = check().and_then(|(votes, loss)| {
        if votes && must_keep && loss.is_none() {
            await_turn(client)?;
            return check().map(|(_, loss)| loss);
        }
        Ok(loss)
    });
    match loss {
        Ok(Some(loss)) if must_keep => Err(Failure::Failed(format!(
            "the agent stays, because {loss}; restart the other voters, or run \"mingle council remove\" first"
        ))),
        Ok(Some(loss)) => {
            output::warn(&format!(
                "{loss}; keep the agent's state directory, and start it again to restore quorum"
            ));
            Ok(())
        }
        Err(failure) if must_keep => Err(failure),
        Ok(None) | Err(_) => Ok(()),
    }
}

/// Lets voters leave one at a time. The lock is never released, because it must outlast the leave.
fn await_turn(client: &Client) -> Result<(), Failure> {
    const LOCK: &str = "/v1/council/locks/mingle.leave?ttl=15s";
    let (end, mut is_told) = (Instant::now() + LONG_TIMEOUT, false);
    loop {
        match client.post::<serde::de::IgnoredAny>(LOCK, serde_json::json!({})) {
            Err(Failure::Refused { status: 423, .. }) if Instant::now() < end => {}
            result => return result.map(drop),
        }
        if !std::mem::replace(&mut is_told, true) {
            output::warn("waiting up to 15 s for another voter that is leaving");
        }
        std::thread::sleep(Duration::from_millis(500));
    }
}

/// Returns whether the agent votes, and the reason if its leave would end quorum.
fn quorum_loss(client: &Client) -> Result<(bool, Option<String>), Failure> {
    let voters = match client.get::<CouncilView>("/v1/council") {
        Err(Failure::Refused { code: Some(Code::NoCouncil), .. }) => return Ok((false, None)),
        view => view?.voters,
    };
    let own = client.get::<SelfView>("/v1/self")?.name;
    let working = voters.iter().filter(|voter| voter.problem.is_none());
    let (own, others): (Vec<_>, Vec<_>) = working.partition(|voter| voter.name == own);
    let mut staying = 0;
    for other in others {
        let member: MemberView = client.get(&format!("/v1/members/{}", encode(&other.name)))?;
        staying += usize::from(!member.leaving);
    }
    let loss = (!own.is_empty() && 2 * staying <= voters.len()).then(|| {
        let all = counted(voters.len(), "voter");
        format!("the council has {staying} of {all} without this agent, so it loses quorum and all locks stop")
    });
    Ok((!own.is_empty(), loss))
}

fn check_leader(view: &CouncilView) -> Result<(), Failure> {
    let sentence = "this agent can't reach a council leader with quorum, so locks are unavailable; run \
         \"mingle doctor\" to find out whether voters have failed or only links are broken";
    view.leader.as_ref().map(drop).ok_or_else(|| Failure::Failed(sentence.to_owned()))
}

fn text(CouncilView { voters, leader, runs, held }: &CouncilView) -> String {
    let voter = |voter: &VoterView| {
        let role = if leader.as_ref() == Some(&voter.name) { "leads" } else { "votes" };
        let state = match trouble(voter) {
            Some(slow) if voter.problem.is_none() => format!("{role}, but {slow}"),
            problem => problem.unwrap_or_else(|| role.to_owned()),
        };
        vec![cell(&voter.name), state]
    };
    let header = ["VOTER", "STATE"].map(str::to_owned);
    let mut text = output::table(&header, &Vec::from_iter(voters.iter().map(voter)));
    if voters.iter().filter(|voter| voter.problem.is_none()).count() == voters.len() / 2 + 1 {
        text += "If one more voter fails, the council loses quorum.\n";
    }
    if !runs.is_empty() {
        let header =
            ["JOB", "PERIOD", "LAST RUN", "MEMBER", "OUTCOME", "LAST SUCCESS"].map(str::to_owned);
        text = text + "\n" + &output::table(&header, &Vec::from_iter(runs.iter().map(run_row)));
    }
    if !held.is_empty() {
        let header = ["KIND", "NAME", "HOLDER", "FENCE", "WAITING"].map(str::to_owned);
        text = text + "\n" + &output::table(&header, &Vec::from_iter(held.iter().map(row)));
    }
    text
}

fn row(HeldView { kind, name, among, holder, waiters }: &HeldView) -> Vec<String> {
    const SHOWN: usize = 5;
    let among = among.as_ref().map(|tag| format!(" among {}", cell(tag))).unwrap_or_default();
    let mut waiting: Vec<_> = waiters.iter().take(SHOWN).map(|name| cell(name)).collect();
    waiting.extend((waiters.len() > SHOWN).then(|| format!("{} more", waiters.len() - SHOWN)));
    let waiting = if waiting.is_empty() { "-".to_owned() } else { waiting.join(", ") };
    vec![cell(kind), cell(name) + &among, cell(&holder.member), holder.fence.to_string(), waiting]
}

fn run_row(
    RunView { name, member, began, outcome, slot, last_success, overdue }: &RunView,
) -> Vec<String> {
    let period = match slot.unit.as_ref().zip(slot.time_zone.as_ref()) {
        Some((unit, zone)) => cell(&format!("{unit}@{zone}")),
        None => humantime::format_duration(Duration::from_millis(slot.period_ms))
            .to_string()
            .replace(' ', ""),
    };
    let success = last_success.as_deref().map_or_else(|| "none".to_owned(), cell)
        + if *overdue { " (overdue)" } else { "" };
    vec![cell(name), period, cell(began), cell(member), cell(outcome), success]
}
