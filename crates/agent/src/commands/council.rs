//! `mingle council`.

use mingle_council::Council;

use crate::api::council::{
    CouncilView, HeldView, InitRequest, RECOVERY_RISK, RecoverRequest, VoterView,
};
use crate::commands::LONG_TIMEOUT;
use crate::commands::client::{Client, encode};
use crate::exit::Failure;
use crate::output::{self, cell, printable};
use crate::settings::council::{CouncilArgs, CouncilCommand, VoterArgs};

/// Runs a subcommand of `mingle council`, and prints the council.
pub(crate) fn council(command: CouncilCommand) -> Result<(), Failure> {
    let voter = |name: &str| format!("/v1/council/voters/{}", encode(name));
    match command {
        CouncilCommand::Init { voters, of } => {
            let names = voters.iter().map(|name| name.trim()).filter(|name| !name.is_empty());
            let voters = Vec::from_iter(names.map(str::to_owned));
            Council::check_voters(&voters).map_err(|error| Failure::Invalid(error.to_string()))?;
            show(&of, |client| client.post("/v1/council", InitRequest { voters }))
        }
        CouncilCommand::Status(of) => show(&of, |client| client.get("/v1/council")),
        CouncilCommand::Add(VoterArgs { name, of }) => show(&of, |it| it.put(&voter(&name), &[])),
        CouncilCommand::Remove(VoterArgs { name, of }) => show(&of, |it| it.delete(&voter(&name))),
        CouncilCommand::Recover { accept_loss: false, .. } => {
            Err(Failure::Invalid(format!("{RECOVERY_RISK}; add --accept-loss to accept that")))
        }
        CouncilCommand::Recover { accept_loss, of } => {
            show(&of, |client| client.post("/v1/council/recover", RecoverRequest { accept_loss }))
        }
    }
}

fn show(
    of: &CouncilArgs,
    request: impl FnOnce(&Client) -> Result<CouncilView, Failure>,
) -> Result<(), Failure> {
    let view = request(&Client::new(&of.agent, LONG_TIMEOUT)?)?;
    output::print(&if of.json { output::json(&view) } else { text(&view) })?;
    let sentence = "this agent reaches no leader with a majority, so it gets no locks; bring voters \
                    back, or see \"mingle council recover --help\"";
    view.leader.map(drop).ok_or_else(|| Failure::Failed(sentence.to_owned()))
}

fn text(CouncilView { voters, leader, held }: &CouncilView) -> String {
    let voter = |VoterView { name, problem }: &VoterView| {
        let role = if leader.as_ref() == Some(name) { "leads" } else { "votes" };
        vec![cell(name), printable(problem.as_deref().unwrap_or(role))]
    };
    let header = ["VOTER", "STATE"].map(str::to_owned);
    let mut text = output::table(&header, &Vec::from_iter(voters.iter().map(voter)));
    if voters.iter().filter(|voter| voter.problem.is_none()).count() == voters.len() / 2 + 1 {
        text += "If one more voter fails, the council stops.\n";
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
