//! Searches all states of two clients and a voter, with messages that are late, lost or repeated.

use std::time::Duration;

use mingle_leases::{Claim, Command, Name, Reply, Request, Table, Ticket, Timers};
use stateright::{Checker, Model, Property};

const TTL: Duration = Duration::from_secs(2);

/// The time that passes on each clock in one step.
struct Rates {
    clients: Duration,
    voter: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    steps: u32,
    table: Table,
    timers: Timers,
    /// An expiry that a leader has proposed, and that is not in the log yet.
    expiry: Option<Command>,
    clients: [Client; 2],
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Client {
    claim: Claim,
    /// The last command with the time of sending. It can arrive again.
    sent: Option<(Duration, Command)>,
    reply: Option<(Duration, Reply)>,
    /// The number of commands that may still arrive, which keeps the search finite.
    arrivals: u8,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Tick,
    Propose,
    Commit,
    Send(usize),
    Arrive(usize),
    Receive(usize),
    Release(usize),
}

impl Rates {
    fn apply(&self, state: &mut State, command: &Command) -> Option<Reply> {
        let reply = state.table.apply(command);
        state.timers.update(&state.table, command.ticket()?, self.voter * state.steps);
        Some(reply)
    }

    /// Returns the fences of the clients that believe that they are the holder.
    fn holders(&self, state: &State) -> Vec<u64> {
        state.clients.iter().filter_map(|it| it.claim.fence(self.clients * state.steps)).collect()
    }
}

impl Model for Rates {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let clients = [2, 1].map(|arrivals| {
            let claim = Claim::new(Ticket(arrivals.into()), Request::new(Name::lock(""), "", TTL));
            Client { claim, sent: None, reply: None, arrivals }
        });
        let (table, timers) = (Table::default(), Timers::default());
        vec![State { steps: 0, table, timers, expiry: None, clients }]
    }

    fn actions(&self, _: &State, actions: &mut Vec<Action>) {
        actions.extend([Action::Tick, Action::Propose, Action::Commit, Action::Release(0)]);
        actions
            .extend((0..2).flat_map(|n| [Action::Send(n), Action::Arrive(n), Action::Receive(n)]));
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let (mut state, now) = (before.clone(), self.clients * before.steps);
        match action {
            Action::Tick => state.steps = (state.steps + 1).min(3),
            Action::Propose => state.expiry = state.timers.due(self.voter * state.steps).next(),
            Action::Commit => {
                let expiry = state.expiry.take()?;
                self.apply(&mut state, &expiry);
            }
            Action::Send(n) => {
                let Client { claim, sent, arrivals, .. } = &mut state.clients[n];
                *sent =
                    Some((*arrivals > 0 && !claim.has_ended(now)).then(|| (now, claim.command()))?);
            }
            Action::Arrive(n) => {
                let (sent, command) = before.clients[n].sent.as_ref()?;
                state.clients[n].arrivals = state.clients[n].arrivals.checked_sub(1)?;
                state.clients[n].reply = Some((*sent, self.apply(&mut state, command)?));
            }
            Action::Receive(n) => {
                let Client { claim, reply, .. } = &mut state.clients[n];
                if let Some((sent, reply)) = reply.take() {
                    claim.handle(sent, now, &reply);
                } else if let Reply::Lease(_, Some(fence)) = state.table.state(claim.ticket()) {
                    claim.granted(fence);
                }
            }
            Action::Release(n) => {
                state.clients[n].claim.end();
                self.apply(&mut state, &Command::Release(before.clients[n].claim.ticket()));
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("one holder", |rates: &Self, state| rates.holders(state).len() <= 1),
            Property::always("the voter agrees", |rates: &Self, state: &State| {
                let fence = state.table.holder(&Name::lock("")).map(|holder| holder.fence);
                rates.holders(state).iter().all(|&own| Some(own) == fence)
            }),
            Property::sometimes("it passes on", |rates: &Self, state| rates.holders(state) == [2]),
        ]
    }
}

fn search(clients: u64, voter: u64) -> impl Checker<Rates> {
    let [clients, voter] = [clients, voter].map(Duration::from_millis);
    Rates { clients, voter }.checker().spawn_dfs().join()
}

#[test]
fn no_state_has_two_holders_if_rates_differ_by_five_percent() {
    // With these rates, two steps end just at the voter's deadline, or just before the client's.
    for (clients, voter) in [(1000, 1050), (949, 996)] {
        let search = search(clients, voter);
        search.assert_properties();
        println!("{} states", search.unique_state_count());
    }
}

#[test]
fn the_search_finds_two_holders_if_rates_differ_by_more() {
    search(949, 1050).assert_any_discovery("one holder");
}
