//! Bare memberlist nodes, run by the Go program gopeer.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::process::{ChildStdin, ChildStdout, Command};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use mingle::sync::lock;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::{Compression, Key, Process, Profile, loopback_v4};
use crate::context::Context;
use crate::hex;
use crate::view::{Attributes, MemberSeen, MemberState, View};

/// The options for starting a memberlist node.
#[derive(Debug, Clone)]
pub(crate) struct GoPeerOptions {
    /// The name of the node and of its log.
    pub(crate) name: String,
    /// Another program that accepts the same flags and commands; gopeer if `None`.
    pub(crate) program: Option<PathBuf>,
    /// The address to listen on; a free port of `127.0.0.1` if `None`.
    pub(crate) bind: Option<SocketAddr>,
    /// The timing.
    pub(crate) profile: Profile,
    /// The label of the cluster; empty for none.
    pub(crate) label: String,
    /// The key of the cluster; no encryption if `None`.
    pub(crate) key: Option<Key>,
    /// Selects whether packets and streams are compressed.
    pub(crate) compression: Compression,
    /// The delegate protocol versions that the node announces.
    pub(crate) delegate: DelegateVersions,
    /// The node's meta.
    pub(crate) meta: Vec<u8>,
    /// The user state that the node sends in push/pulls; empty for none.
    pub(crate) state: String,
    /// The payload of its acks. If empty, the node has no ping delegate.
    pub(crate) ack: String,
}

impl GoPeerOptions {
    /// Returns options for a node with local timing and without meta, key or label.
    pub(crate) fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            program: None,
            bind: None,
            profile: Profile::default(),
            label: String::new(),
            key: None,
            compression: Compression::default(),
            delegate: DelegateVersions::default(),
            meta: Vec::new(),
            state: String::new(),
            ack: String::new(),
        }
    }

    /// Returns options for a node that Serf agents accept: with their versions, and without tags.
    pub(crate) fn among_serf(name: &str) -> Self {
        Self { delegate: DelegateVersions::SERF, meta: SERF_NO_TAGS.to_vec(), ..Self::named(name) }
    }

    fn arguments(&self, bind: SocketAddr) -> Vec<String> {
        let mut arguments = vec![
            format!("-name={}", self.name),
            format!("-bind={}", bind.ip()),
            format!("-port={}", bind.port()),
            format!("-profile={}", self.profile.flag()),
            format!("-label={}", self.label),
            format!("-compress={}", self.compression == Compression::On),
            format!("-dmin={}", self.delegate.min),
            format!("-dmax={}", self.delegate.max),
            format!("-dcur={}", self.delegate.current),
            format!("-meta={}", hex::encode(&self.meta)),
            format!("-state={}", self.state),
            format!("-ack={}", self.ack),
        ];
        arguments.extend(self.key.iter().map(|key| format!("-key={}", key.to_base64())));
        arguments
    }
}

/// Serf's encoding of no tags: its magic byte, then an empty MessagePack map.
const SERF_NO_TAGS: [u8; 2] = [0xff, 0x80];

/// The delegate protocol versions that a node announces in addition to memberlist's own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct DelegateVersions {
    /// The lowest version that the node understands.
    pub(crate) min: u8,
    /// The highest version that the node understands.
    pub(crate) max: u8,
    /// The version that the node speaks.
    pub(crate) current: u8,
}

impl DelegateVersions {
    /// The versions that Serf announces.
    pub(crate) const SERF: Self = Self { min: 2, max: 5, current: 5 };
}

/// A running memberlist node.
#[derive(Debug)]
pub(crate) struct GoPeer {
    name: String,
    bind: SocketAddr,
    process: Process,
    commands: Mutex<Commands>,
    inbox: Arc<Inbox>,
}

#[derive(Debug)]
struct Commands {
    input: ChildStdin,
    sent: u64,
}

impl GoPeer {
    /// Starts a node and waits until it can join others.
    ///
    /// # Errors
    ///
    /// Fails if the program is missing, exits at once, or is not ready in time.
    pub(crate) fn start(context: &Context, options: &GoPeerOptions) -> Result<Self> {
        let bind = options.bind.map_or_else(loopback_v4, Ok)?;
        let program = options.program.clone().unwrap_or_else(|| context.peers().gopeer());
        let mut command = Command::new(program);
        command.args(options.arguments(bind));
        let (process, input, output) =
            Process::spawn_piped(&options.name, &mut command, context.log_dir())?;
        let inbox = Arc::new(Inbox::default());
        let reader = Arc::clone(&inbox);
        thread::spawn(move || reader.fill(output));
        let commands = Mutex::new(Commands { input, sent: 0 });
        let peer = Self { name: options.name.clone(), bind, process, commands, inbox };
        peer.wait_for_event("ready", START_TIMEOUT, |event| matches!(event, GoEvent::Ready))?;
        Ok(peer)
    }

    /// Returns the address that the node listens on.
    pub(crate) fn addr(&self) -> SocketAddr {
        self.bind
    }

    /// Returns the node's process, for signals, exit status and log.
    pub(crate) fn process(&self) -> &Process {
        &self.process
    }

    /// Returns memberlist's log so far.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be read.
    pub(crate) fn logs(&self) -> Result<String> {
        self.process.log()
    }

    /// Joins the cluster of the node at `address`.
    ///
    /// # Errors
    ///
    /// Fails if the node could not join.
    pub(crate) fn join(&self, address: SocketAddr) -> Result<()> {
        self.command(&format!("join {address}"), COMMAND_TIMEOUT).map(drop)
    }

    /// Returns the alive and suspected members. memberlist does not show others.
    ///
    /// # Errors
    ///
    /// Fails if the node does not answer.
    pub(crate) fn members(&self) -> Result<Vec<GoMember>> {
        let mut reply = self.command("members", COMMAND_TIMEOUT)?;
        read(reply["members"].take())
    }

    /// Replaces the node's meta, and announces it to the cluster.
    ///
    /// # Errors
    ///
    /// Fails if memberlist rejects the meta.
    pub(crate) fn set_meta(&self, meta: &[u8]) -> Result<()> {
        self.command(&format!("meta {}", hex::encode(meta)), COMMAND_TIMEOUT).map(drop)
    }

    /// Sends a user message to a member in a packet. The text must be a single line.
    ///
    /// # Errors
    ///
    /// Fails if there is no such member, or if the message could not be sent.
    pub(crate) fn send(&self, name: &str, text: &str) -> Result<()> {
        self.command(&format!("send {name} {text}"), COMMAND_TIMEOUT).map(drop)
    }

    /// Sends a user message to a member on a stream. The text must be a single line.
    ///
    /// # Errors
    ///
    /// Fails if there is no such member, or if the message could not be sent.
    pub(crate) fn send_reliable(&self, name: &str, text: &str) -> Result<()> {
        self.command(&format!("sendrel {name} {text}"), COMMAND_TIMEOUT).map(drop)
    }

    /// Spreads a user message by gossip. The text must be a single line.
    ///
    /// # Errors
    ///
    /// Fails if the node does not answer.
    pub(crate) fn broadcast(&self, text: &str) -> Result<()> {
        self.command(&format!("broadcast {text}"), COMMAND_TIMEOUT).map(drop)
    }

    /// Leaves the cluster and waits until the program has exited.
    ///
    /// # Errors
    ///
    /// Fails if the node cannot leave, or if the program does not exit in time.
    pub(crate) fn leave(&self) -> Result<()> {
        self.command("leave", COMMAND_TIMEOUT)?;
        self.process.wait_for_exit(COMMAND_TIMEOUT).map(drop)
    }

    /// Kills the node (SIGKILL).
    ///
    /// # Errors
    ///
    /// Fails if the process cannot be killed.
    pub(crate) fn kill(&self) -> Result<()> {
        self.process.kill()
    }

    /// Sends one command line to the program and returns its answer.
    ///
    /// # Errors
    ///
    /// Fails if the program rejects the command, has exited, or does not answer in time.
    pub(crate) fn command(&self, line: &str, timeout: Duration) -> Result<Value> {
        ensure!(!line.contains('\n'), "{line:?} is more than one line");
        let reply =
            self.exchange(line, timeout).with_context(|| format!("{line:?} to {}", self.name))?;
        if reply["ok"] == Value::Bool(true) {
            return Ok(reply);
        }
        bail!(
            "{} rejects {line:?}: {}",
            self.name,
            reply["error"].as_str().unwrap_or("it gives no reason")
        )
    }

    /// Returns all events since the start.
    pub(crate) fn events(&self) -> Vec<GoEvent> {
        lock(&self.inbox.arrived).events.clone()
    }

    /// Returns the first event that `wanted` accepts, and waits for it if necessary.
    ///
    /// # Errors
    ///
    /// Fails if none arrives in time or the program exits first. The error names `what`.
    pub(crate) fn wait_for_event(
        &self,
        what: &str,
        timeout: Duration,
        wanted: impl Fn(&GoEvent) -> bool,
    ) -> Result<GoEvent> {
        let found = self
            .inbox
            .wait(timeout, |arrived| arrived.events.iter().find(|event| wanted(event)).cloned());
        found.with_context(|| format!("waiting for the event {what:?} from {}", self.name))
    }

    fn exchange(&self, line: &str, timeout: Duration) -> Result<Value> {
        let mut commands = lock(&self.commands);
        writeln!(commands.input, "{line}")?;
        commands.sent += 1;
        let number = commands.sent;
        self.inbox.wait(timeout, |arrived| arrived.replies.remove(&number))
    }
}

impl View for GoPeer {
    fn name(&self) -> &str {
        &self.name
    }

    fn view(&self) -> Result<BTreeMap<String, MemberSeen>> {
        Ok(self.members()?.into_iter().map(|member| (member.name.clone(), member.seen())).collect())
    }

    fn remembers_departed(&self) -> bool {
        false
    }
}

const START_TIMEOUT: Duration = Duration::from_secs(10);

/// Longer than the 5 s for which gopeer itself may wait until a leave or an update has spread.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(15);

/// An event that a memberlist node reported.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub(crate) enum GoEvent {
    /// The node is listening.
    Ready,
    /// A member has come up. The first one is the node itself.
    Join(GoMember),
    /// A member has died or left.
    Leave(GoMember),
    /// A member's meta or address has changed.
    Update(GoMember),
    /// A user message has arrived, in a packet, on a stream or by gossip.
    Message {
        /// The payload as text, with invalid UTF-8 replaced.
        text: String,
        /// The payload in hexadecimal.
        hex: String,
    },
    /// A push/pull has delivered another node's user state.
    RemoteState {
        /// The state as text, with invalid UTF-8 replaced.
        text: String,
        /// The state in hexadecimal.
        hex: String,
        /// `true` if the push/pull was part of a join.
        join: bool,
    },
    /// Two nodes claim the same name.
    Conflict {
        /// The name.
        name: String,
        /// The address that this node believes.
        existing: SocketAddr,
        /// The other address.
        other: SocketAddr,
    },
    /// A direct ping was answered. Only nodes with an ack payload report this.
    PingComplete {
        /// The name of the member that answered.
        name: String,
        /// The round-trip time in microseconds.
        #[serde(rename = "rtt_us")]
        rtt_micros: i64,
        /// The payload of the ack.
        payload: String,
    },
}

/// A member as memberlist sees it.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct GoMember {
    /// The name.
    pub(crate) name: String,
    /// The IP address.
    #[serde(rename = "addr")]
    pub(crate) ip: IpAddr,
    /// The port.
    pub(crate) port: u16,
    /// The member's meta.
    #[serde(deserialize_with = "bytes")]
    pub(crate) meta: Vec<u8>,
    /// The member's state, from a private record: memberlist never sets the public field.
    #[serde(deserialize_with = "state")]
    pub(crate) state: MemberState,
    /// The member's incarnation.
    pub(crate) incarnation: u32,
    /// The lowest protocol version that the member understands.
    pub(crate) pmin: u8,
    /// The highest protocol version that the member understands.
    pub(crate) pmax: u8,
    /// The protocol version that the member speaks.
    pub(crate) pcur: u8,
    /// The lowest delegate version that the member understands.
    pub(crate) dmin: u8,
    /// The highest delegate version that the member understands.
    pub(crate) dmax: u8,
    /// The delegate version that the member speaks.
    pub(crate) dcur: u8,
}

impl GoMember {
    /// Returns the member's address.
    pub(crate) fn addr(&self) -> SocketAddr {
        SocketAddr::new(self.ip, self.port)
    }

    /// Returns the six version bytes in wire order.
    pub(crate) fn versions(&self) -> [u8; 6] {
        [self.pmin, self.pmax, self.pcur, self.dmin, self.dmax, self.dcur]
    }

    fn seen(self) -> MemberSeen {
        MemberSeen { state: self.state, addr: self.addr(), attributes: Attributes::Meta(self.meta) }
    }
}

fn read<T: DeserializeOwned>(value: Value) -> Result<T> {
    serde_json::from_value(value).context("reading an answer of gopeer")
}

fn bytes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    hex::decode(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
}

fn state<'de, D: Deserializer<'de>>(deserializer: D) -> Result<MemberState, D::Error> {
    let text = String::deserialize(deserializer)?;
    match text.as_str() {
        "alive" => Ok(MemberState::Alive),
        "suspect" => Ok(MemberState::Suspect),
        "dead" => Ok(MemberState::Failed),
        "left" => Ok(MemberState::Left),
        _ => Err(serde::de::Error::custom(format!("{text:?} is not a memberlist state"))),
    }
}

/// Events and answers of the program that no caller has taken yet.
#[derive(Debug, Default)]
struct Inbox {
    arrived: Mutex<Arrived>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Arrived {
    events: Vec<GoEvent>,
    replies: BTreeMap<u64, Value>,
    /// Why no further line will arrive; `None` while the program runs.
    ended: Option<String>,
}

impl Inbox {
    /// Reads lines until the program closes its output.
    fn fill(&self, output: ChildStdout) {
        let mut reason = "it closed its output".to_owned();
        for line in BufReader::new(output).lines() {
            let accepted = line
                .context("reading its output")
                .and_then(|line| lock(&self.arrived).accept(&line));
            if let Err(error) = accepted {
                reason = format!("{error:#}");
                break;
            }
            self.changed.notify_all();
        }
        lock(&self.arrived).ended = Some(reason);
        self.changed.notify_all();
    }

    /// Waits until `take` returns a value from what has arrived.
    fn wait<T>(
        &self,
        timeout: Duration,
        mut take: impl FnMut(&mut Arrived) -> Option<T>,
    ) -> Result<T> {
        let deadline = Instant::now() + timeout;
        let mut arrived = lock(&self.arrived);
        loop {
            if let Some(found) = take(&mut arrived) {
                return Ok(found);
            }
            if let Some(reason) = &arrived.ended {
                bail!("the program sends no further output: {reason}");
            }
            let left = deadline.saturating_duration_since(Instant::now());
            ensure!(!left.is_zero(), "nothing arrived within {} s", timeout.as_secs_f32());
            arrived =
                self.changed.wait_timeout(arrived, left).unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

impl Arrived {
    fn accept(&mut self, line: &str) -> Result<()> {
        let value: Value =
            serde_json::from_str(line).with_context(|| format!("reading {line:?}"))?;
        match value["seq"].as_u64() {
            Some(number) => drop(self.replies.insert(number, value)),
            None => self
                .events
                .push(serde_json::from_value(value).with_context(|| format!("reading {line:?}"))?),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMBER: &str = r#""addr":"::1","dcur":5,"dmax":5,"dmin":2,"incarnation":7,"meta":"ff80","name":"a",
        "pcur":2,"pmax":133,"pmin":1,"port":7946,"state":"suspect","state_number":1"#;

    fn accept(line: &str) -> Arrived {
        let mut arrived = Arrived::default();
        arrived.accept(&line.replace('\n', " ")).unwrap();
        arrived
    }

    #[test]
    fn a_member_keeps_its_version_bytes() {
        let arrived = accept(&format!(r#"{{"event":"join",{MEMBER}}}"#));
        let [GoEvent::Join(member)] = &arrived.events[..] else { panic!("{arrived:?}") };
        assert_eq!(member.versions(), [1, 133, 2, 2, 5, 5]);
        assert_eq!(member.addr(), "[::1]:7946".parse().unwrap());
        assert_eq!((member.state, &member.meta[..]), (MemberState::Suspect, &[0xff, 0x80][..]));
    }

    #[test]
    fn events_with_hyphens_are_read() {
        let arrived = accept(r#"{"event":"remote-state","text":"x","hex":"78","join":true}"#);
        let expected =
            GoEvent::RemoteState { text: "x".to_owned(), hex: "78".to_owned(), join: true };
        assert_eq!(arrived.events, [expected]);
    }

    #[test]
    fn replies_are_stored_by_their_number() {
        let arrived = accept(r#"{"reply":"health","seq":3,"ok":true,"score":0}"#);
        assert!(arrived.events.is_empty());
        assert_eq!(arrived.replies[&3]["score"], 0);
    }
}
