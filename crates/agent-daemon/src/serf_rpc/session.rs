//! The state of one connection: its handshake, its rights and its streams. Commands run in turn.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use serde::de::IgnoredAny;
use subtle::ConstantTimeEq as _;
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, sleep_until};

use super::connection::{self, Objects, PATIENCE, Pieces, Replies, Request};
use super::{commands, keys, messages, streams};
use crate::agent::Agent;
use crate::agent::audit::Peer;
use crate::error::{Code, Error};
use crate::listener::caller::Caller;
use crate::listener::guards;
use crate::listener::slots::{Purpose, Slot};
use crate::settings::grants::{Grant, Rule, Scope};
use crate::settings::tokens::Token;

/// The most streams, monitors and queries of one connection.
const MAX_STREAMS: usize = 256;
/// The time after which the streams of a token end, once a reload has removed it.
const RECHECK: Duration = Duration::from_secs(1);

/// Returns the rule of a command, and whether its request has a body.
fn described(command: &str) -> Option<(Rule, bool)> {
    Some(match command {
        "members" | "stats" => (Rule::any(Scope::Metrics), false),
        "members-filtered" | "get-coordinate" | "stop" => (Rule::any(Scope::Metrics), true),
        "event" | "query" | "respond" | "stream" => (Rule::any(Scope::Write), true),
        "leave" | "list-keys" => (Rule::ADMIN, false),
        "force-leave" | "join" | "tags" | "monitor" | "install-key" | "use-key" | "remove-key" => {
            (Rule::ADMIN, true)
        }
        _ => return None,
    })
}

/// Returns `true` for the commands that the audit log covers. `list-keys` reveals the keys.
fn is_change(command: &str, rule: Rule) -> bool {
    ["event", "query"].contains(&command) || rule == Rule::ADMIN && command != "monitor"
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Control {
    version: i64,
    auth_key: String,
    stop: u64,
}

struct Session {
    agent: Arc<Agent>,
    key: Option<Arc<str>>,
    peer: Peer,
    objects: Objects,
    has_shaken_hands: bool,
    /// The key or token that the client has sent.
    given: Option<String>,
    tasks: JoinSet<()>,
    /// The tasks by the number of their request.
    streams: BTreeMap<u64, AbortHandle>,
    /// The number of the last request for the log.
    monitor: Option<u64>,
    coordinates: commands::Coordinates,
}

/// Serves a connection. An error is the reason why the agent has closed it.
pub(super) async fn serve(
    stream: TcpStream,
    from: SocketAddr,
    slot: Slot,
    agent: Arc<Agent>,
    key: Option<Arc<str>>,
    stopped: watch::Receiver<()>,
) -> Result<(), String> {
    let ((reading, writing), (queue, queued)) = (stream.into_split(), mpsc::channel(2));
    let (tasks, streams, coordinates) = Default::default();
    let objects = Objects::new(reading);
    let session = Session {
        agent,
        key,
        peer: Peer::Tcp(from),
        objects,
        has_shaken_hands: false,
        given: None,
        monitor: None,
        tasks,
        streams,
        coordinates,
    };
    let (served, written) =
        tokio::join!(session.run(&slot, queue, stopped), connection::write(writing, queued));
    written.and(served)
}

impl Session {
    async fn run(
        mut self,
        slot: &Slot,
        queue: mpsc::Sender<Pieces>,
        mut stopped: watch::Receiver<()>,
    ) -> Result<(), String> {
        let (admitted_by, mut held) = (Instant::now() + PATIENCE, None::<Arc<Grant>>);
        loop {
            let grant = self.grant_of(self.given.as_deref()).filter(|_| self.has_shaken_hands);
            if let Some(before) = std::mem::replace(&mut held, grant)
                && !held.as_ref().is_some_and(|grant| grant.covers(&before))
            {
                return Err("its token has lost permissions".to_owned());
            }
            // Until now, a new connection could have taken its slot.
            if held.is_some() && slot.purpose().is_none() {
                slot.use_for(Purpose::Session).map_err(|error| error.detail)?;
            }
            tokio::select! {
                has_more = self.objects.has_more() => if !has_more { return Ok(()) },
                Some(_) = self.tasks.join_next() => continue,
                () = sleep(RECHECK), if self.given.is_some() => continue,
                () = sleep_until(admitted_by), if held.is_none() => return Err("it has not authenticated in time".to_owned()),
                () = queue.closed() => return Ok(()),
                _ = stopped.changed() => return Ok(()),
            }
            let Request { command, seq } = self.objects.next().await?;
            let replies = Replies { seq, queue: queue.clone() };
            let handled = guards::in_time(Duration::ZERO, self.handle(&command, &replies)).await;
            if let Ok(Err(why)) | Err(Error { detail: why, .. }) = handled {
                replies.header(&why).await;
                return Err(why);
            }
        }
    }

    fn grant_of(&self, given: Option<&str>) -> Option<Arc<Grant>> {
        match (&self.key, given) {
            (Some(key), Some(given)) if key.as_bytes().ct_eq(given.as_bytes()).into() => {
                Some(Arc::new(Grant::admin("serf-rpc-auth")))
            }
            (Some(_), _) if self.agent.access.token().is_none() => None,
            _ => self.agent.access.grant_of(given.and_then(Token::new).as_ref()),
        }
    }

    /// Returns the caller of a known command, or records its rejection.
    fn admit(&self, command: &str, given: Option<&str>, rule: Rule) -> Option<Caller> {
        let record = Arc::new(self.agent.audit.begin("serf", self.peer, command.to_owned()));
        let grant = self.grant_of(given).inspect(|grant| record.set_token(&grant.name));
        let error = grant.as_ref().map_or(Some(Code::Unauthorized), |grant| {
            grant.admit(rule).err().map(|error| error.code)
        });
        if error.is_some() {
            record.respond(error);
            return None;
        }
        record.set_change(is_change(command, rule));
        Some(Caller { grant: grant?, record })
    }

    /// An error closes the connection. Clients compare the texts that Serf has too.
    async fn handle(&mut self, command: &str, replies: &Replies) -> Result<(), String> {
        let error = match command {
            "handshake" => match self.objects.next::<Control>().await?.version {
                1 if std::mem::replace(&mut self.has_shaken_hands, true) => {
                    "Handshake already performed"
                }
                1 => "",
                _ => "Unsupported IPC version",
            },
            _ if !self.has_shaken_hands => return Err("Handshake required".to_owned()),
            "auth" => {
                let Control { auth_key, .. } = self.objects.next().await?;
                let is_valid =
                    self.admit(command, Some(&auth_key), Rule::any(Scope::Metrics)).is_some();
                self.given = is_valid.then_some(auth_key).or(self.given.take());
                if is_valid { "" } else { "Invalid authentication token" }
            }
            _ => {
                let (rule, has_body) = described(command).ok_or("Unsupported command")?;
                if let Some(caller) = self.admit(command, self.given.as_deref(), rule) {
                    return self.carry_out(command, &caller, replies).await;
                }
                if has_body {
                    self.objects.next::<IgnoredAny>().await?;
                }
                // With any other text, a client would wait for a body.
                "Authentication required"
            }
        };
        replies.header(error).await;
        Ok(())
    }

    async fn carry_out(
        &mut self,
        command: &str,
        caller: &Caller,
        replies: &Replies,
    ) -> Result<(), String> {
        let (agent, objects) = (&Arc::clone(&self.agent), &mut self.objects);
        let result = match command {
            "members" => {
                return commands::members(agent, commands::Filter::default(), replies).await;
            }
            "members-filtered" => {
                return commands::members(agent, objects.next().await?, replies).await;
            }
            "stats" => return commands::stats(agent, replies).await,
            "get-coordinate" => {
                return self.coordinates.send(agent, objects.next().await?, replies).await;
            }
            "join" => return commands::join(agent, caller, objects.next().await?, replies).await,
            "list-keys" => {
                return keys::send(agent, caller, command, keys::Body::default(), replies).await;
            }
            "install-key" | "use-key" | "remove-key" => {
                return keys::send(agent, caller, command, objects.next().await?, replies).await;
            }
            "force-leave" => commands::force_leave(agent, caller, objects.next().await?).await,
            "tags" => commands::tags(agent, caller, objects.next().await?).await,
            "leave" => agent.leave().await.map(drop),
            "event" => messages::event(agent, caller, objects.next().await?).await,
            "respond" => messages::respond(agent, caller, objects.next().await?),
            "stop" => {
                self.streams
                    .remove(&objects.next::<Control>().await?.stop)
                    .inspect(|task| task.abort());
                Ok(())
            }
            _ => return self.start(command, caller, replies).await,
        };
        caller.record.finish(&result);
        replies.header(&result.err().map(|error| error.detail).unwrap_or_default()).await;
        Ok(())
    }

    /// Starts a command whose records follow its response.
    async fn start(
        &mut self,
        command: &str,
        caller: &Caller,
        replies: &Replies,
    ) -> Result<(), String> {
        self.streams.retain(|_, task| !task.is_finished());
        let (agent, records) = (Arc::clone(&self.agent), replies.clone());
        let task = match command {
            "query" => messages::query(agent, caller, self.objects.next().await?, records).await,
            "stream" => streams::events(&agent, caller, &self.objects.next().await?, records),
            _ => streams::logs(&agent, &self.objects.next().await?, records).and_then(|task| {
                if self.monitor.is_some_and(|seq| self.streams.contains_key(&seq)) {
                    return Err(Error::invalid("Monitor already exists"));
                }
                self.monitor = Some(replies.seq);
                Ok(task)
            }),
        };
        let task = task.and_then(|task| match self.streams.len() {
            _ if self.streams.contains_key(&replies.seq) => {
                Err(Error::invalid("Stream with given sequence exists"))
            }
            MAX_STREAMS.. => {
                Err(Error::invalid(format!("{MAX_STREAMS} streams are open; stop one")))
            }
            _ => Ok(task),
        });
        caller.record.finish(&task);
        replies.header(task.as_ref().err().map_or("", |error| &error.detail)).await;
        self.streams.extend(task.ok().map(|task| (replies.seq, self.tasks.spawn(task))));
        Ok(())
    }
}
