use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant, SystemTime};

use mingle::{Cluster, DEFAULT_PORT, StartError, StateFile};
use mingle_council::{Council, LocalStatus};
use tokio::runtime::{Handle, Runtime};
use tokio::sync::{mpsc, oneshot};
use tracing::{Instrument, info, info_span, warn};

use crate::agent::feed::Feed;
use crate::agent::handlers::Handlers;
use crate::agent::logs::Logs;
use crate::agent::messages::Messages;
use crate::agent::moved;
use crate::agent::outsiders;
use crate::agent::reload::{Changing, Source, reload};
use crate::agent::stores::Stores;
use crate::api::LeaveAnswer;
use crate::daemon::joining;
use crate::daemon::logging;
use crate::daemon::otel::{Export, Exporting};
use crate::daemon::ready;
use crate::daemon::signals::{Hangups, Signal, Signals};
use crate::daemon::supervisor;
use crate::exit::{self, Failure};
use crate::http::{self, Connections, Followers, HealthCheck, Server};
use crate::output;
use crate::secrets;
use crate::settings::access::Access;
use crate::settings::choices::Profile;
use crate::settings::cli::AgentArgs;
use crate::settings::endpoint::{self, ListenAddress};
use crate::settings::plan::{Advertised, LeaveOnSignal, Plan, Recording};
use crate::settings::timing::Timing;
use crate::settings::transport::Transport;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::agent";

/// Runs an agent until a signal, a client or a failure ends it.
pub(crate) fn run(args: &AgentArgs, source: Source) -> Result<ExitCode, Failure> {
    let plan = Plan::new(args)?;
    let export = plan.collector.as_ref().map(|collector| Export::new(collector, &plan.name));
    let logs = Arc::default();
    let (set_level, log) = logging::start(args.log_level, args.log_format, export.as_ref(), &logs);
    for message in plan.warnings.iter().chain(&source.warnings) {
        warn!(target: TARGET, "{message}");
    }
    let changing =
        Changing { settings: Some((source, set_level)), keyring_file: args.keyring_file.clone() };
    // The node has its own thread, so that HTTP requests and event streams cannot delay its timers.
    let gossip = runtime("mingle gossip", Some(1))?;
    let others = runtime("mingle", None)?;
    let announce = if args.json { ready::json } else { ready::text };
    let agent = serve(&plan, changing, export, logs, announce, gossip.handle());
    let result = others.block_on(agent);
    // A DNS lookup or a write that hangs must not keep the process alive.
    others.shutdown_background();
    gossip.shutdown_background();
    Ok(exit::finish(result, log))
}

/// Builds a runtime with this thread name and number of threads: by default, one per processor.
fn runtime(name: &str, threads: Option<usize>) -> Result<Runtime, Failure> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    if let Some(threads) = threads {
        builder.worker_threads(threads);
    }
    let runtime = builder.thread_name(name).enable_all().build();
    runtime.map_err(|error| Failure::Failed(format!("can't start the runtime: {error}")))
}

/// A running agent, shared by the HTTP handlers and the background tasks.
pub(crate) struct Running {
    pub(crate) cluster: Cluster,
    /// The node's runtime, if the node has its own.
    pub(crate) gossip: Option<Handle>,
    /// The time of the node's last answer to a health check.
    pub(crate) health_check: HealthCheck,
    pub(crate) http: ListenAddress,
    pub(crate) access: Arc<Access>,
    pub(crate) transport: Transport,
    pub(crate) profile: Profile,
    pub(crate) timing: Timing,
    pub(crate) label: String,
    pub(crate) security: Security,
    pub(crate) recording: Option<Recording>,
    pub(crate) started: Instant,
    pub(crate) has_seeds: AtomicBool,
    /// The events for HTTP clients.
    pub(crate) feed: Arc<Feed>,
    /// The log lines for HTTP clients.
    pub(crate) logs: Arc<Logs>,
    /// The user events and queries.
    pub(crate) messages: Messages,
    pub(crate) stores: Stores,
    /// `None` in the demo.
    pub(crate) council: Option<Council>,
    /// The clients that follow a store or a lock.
    pub(crate) followers: Followers,
    /// The commands that react to events.
    pub(crate) handlers: Handlers,
    /// `true` if the agent advertises tags, as Serf agents do.
    pub(crate) advertises_tags: bool,
    /// The advertised IP, if the agent took it from this machine instead of its settings.
    pub(crate) own_ip: Option<IpAddr>,
    /// The state for changing settings and keys at run time. Lock it during each change.
    pub(crate) changing: tokio::sync::Mutex<Changing>,
    /// Requests to leave the cluster. Each is answered when the agent has left.
    pub(crate) leave: mpsc::Sender<oneshot::Sender<LeaveAnswer>>,
}

/// The hosts that can take part in gossip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Security {
    /// Only hosts that have a key.
    Encrypted,
    /// Only hosts that have a certificate.
    Certified,
    /// Only programs on this machine.
    Loopback,
    /// Every host that can reach the port.
    Open,
}

impl Security {
    pub(crate) const fn is_encrypted(self) -> bool {
        matches!(self, Self::Encrypted | Self::Certified)
    }
}

impl Running {
    /// Creates an agent with defaults for everything else. Clients cannot make it leave.
    pub(crate) fn new(
        cluster: Cluster,
        http: ListenAddress,
        profile: Profile,
        security: Security,
    ) -> Self {
        let (leave, _) = mpsc::channel(1);
        Self {
            cluster,
            gossip: None,
            health_check: HealthCheck::default(),
            http,
            access: Arc::new(Access::loopback()),
            transport: Transport::default(),
            profile,
            timing: Timing::default(),
            label: String::new(),
            security,
            recording: None,
            started: Instant::now(),
            has_seeds: AtomicBool::new(false),
            feed: Feed::new(SystemTime::now()),
            logs: Arc::default(),
            messages: Messages::default(),
            stores: Stores::default(),
            council: None,
            followers: Followers::default(),
            handlers: Handlers::default(),
            advertises_tags: true,
            own_ip: None,
            changing: tokio::sync::Mutex::default(),
            leave,
        }
    }

    pub(crate) fn council_status(&self) -> LocalStatus {
        self.council.as_ref().map(Council::local).unwrap_or_default()
    }

    /// Warns if other hosts can read and change the membership.
    fn open_gossip(&self) -> Option<String> {
        (self.security == Security::Open).then(|| {
            format!(
                "gossip on {} is not encrypted, so other hosts can read and change the \
                 membership: give all agents the same key with --encrypt or --keyring-file",
                self.cluster.local_addr()
            )
        })
    }

    /// Returns the problems that an operator should fix.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings: Vec<_> = self.open_gossip().into_iter().collect();
        warnings.extend(self.own_warnings());
        warnings.extend(self.cluster.translated().iter().map(ToString::to_string));
        warnings.extend(self.cluster.replicas().iter().flat_map(mingle_store::Status::warnings));
        warnings.extend(self.council_status().warnings);
        warnings.extend(outsiders::refused(&self.cluster));
        warnings.extend(outsiders::name_conflicts(&self.cluster));
        warnings
    }

    /// Returns the problems that the library does not log.
    fn own_warnings(&self) -> Vec<String> {
        let unwritten = self.cluster.state_file().and_then(|file| {
            let StateFile { path, error, .. } = file;
            error.map(|kind| {
                format!(
                    "the state file {path:?} can't be written ({kind}), so a restart may lose \
                     recent changes: free disk space, and make sure that the agent may write there"
                )
            })
        });
        let moved = self.own_ip.filter(|&ip| moved::is_gone(ip)).map(moved::warning);
        let now = SystemTime::now();
        let certificates = self.access.warning(now).into_iter().chain(self.transport.warning(now));
        let namesake = self.cluster.namesake().map(|at| {
            format!(
                "the node at {at} has the name of this agent, so other members see only one of the \
                 two: give one of them another --name"
            )
        });
        namesake.into_iter().chain(unwritten).chain(moved).chain(certificates).collect()
    }
}

/// Formats the report that the agent is ready.
type Announce = fn(&Running) -> String;

async fn serve(
    plan: &Plan,
    changing: Changing,
    export: Option<Export>,
    logs: Arc<Logs>,
    announce: Announce,
    gossip: &Handle,
) -> Result<ExitCode, Failure> {
    let mut signals = Signals::listen()?;
    let mut hangups = Hangups::listen()?;
    let directory = plan.transport.directory();
    let found = joining::resolve(&plan.join, directory.as_ref());
    tokio::select! {
        found = supervisor::starting(found) => found?,
        signal = signals.next() => {
            info!(target: TARGET, signal = signal.as_str(), "stopping before the node has started");
            return Ok(ExitCode::SUCCESS);
        }
    }
    let listener = listen(plan).await?;
    let cluster = start(plan, gossip).await?;
    let (leave, requests) = mpsc::channel(1);
    let security = security(plan, cluster.local_addr());
    let has_own_ip = plan.advertise.is_none() && directory.is_none();
    let running = Arc::new(Running {
        label: plan.label.clone(),
        transport: plan.transport.clone(),
        timing: plan.timing,
        has_seeds: AtomicBool::new(plan.has_seeds()),
        recording: plan.recording.clone(),
        advertises_tags: matches!(plan.advertised, Advertised::Serf(_)),
        own_ip: has_own_ip.then(|| cluster.local().address().ip()),
        changing: tokio::sync::Mutex::new(changing),
        stores: Stores::open(&cluster, &plan.stores).await?,
        council: Some(Council::join(&cluster).await?),
        leave,
        logs,
        access: Arc::clone(&plan.access),
        gossip: Some(gossip.clone()),
        ..Running::new(cluster, listener.place().clone(), plan.profile, security)
    });
    log_start(&running);
    running.handlers.set(&running, &plan.handlers);
    let server = Server::start(listener, Arc::clone(&running));
    let exporting = export.map(|export| export.start(&running));
    // Both tasks end with the node.
    tokio::spawn(supervisor::feed_watchdog(running.cluster.clone()));
    tokio::spawn(moved::watch(running.cluster.clone(), running.own_ip));
    let ending = tokio::select! {
        failure = work(plan, &running, announce) => Ending::Failed(failure),
        ending = stop_requested(&running.cluster, &mut signals, requests) => ending,
        never = reload_on_hangup(&running, &mut hangups) => match never {},
    };
    tokio::select! {
        result = end(ending, plan.leave_on_signal, &running, server, exporting) => result,
        second = signals.next() => {
            warn!(
                target: TARGET,
                signal = second.as_str(), "received a second signal, exiting immediately"
            );
            running.handlers.abort(&running.messages).await;
            Ok(ExitCode::from(second.exit_code()))
        }
    }
}

/// Logs the warnings and the files of an agent that has started.
fn log_start(running: &Running) {
    for warning in running.own_warnings() {
        warn!(target: TARGET, "{warning}");
    }
    if let Some(Recording { folder, bytes }) = &running.recording {
        info!(
            target: TARGET,
            ?folder, bytes, "recording received messages in plain text, without keys"
        );
    }
    if let Some(StateFile { path, .. }) = running.cluster.state_file() {
        info!(
            target: TARGET,
            file = ?path, "saving the incarnation and the members for the next start"
        );
    }
}

async fn listen(plan: &Plan) -> Result<Connections, Failure> {
    let place = plan.http();
    http::bind(&place, Arc::clone(&plan.access)).await.map_err(|error| {
        match (error.kind(), &place) {
            (io::ErrorKind::AddrInUse, ListenAddress::Address(address)) => {
                in_use(plan, "--http", *address)
            }
            (io::ErrorKind::AddrInUse, ListenAddress::Socket(_)) => Failure::Failed(format!(
                "another agent answers at {place}; choose another path with --http"
            )),
            (kind, _) => {
                let reason = output::reason(&error);
                let message = format!(
                    "can't listen on {place}: {reason}; choose another address with --http"
                );
                // The address or free space may appear later, so a retry makes sense.
                let late = [io::ErrorKind::AddrNotAvailable, io::ErrorKind::StorageFull];
                if late.contains(&kind) {
                    Failure::Failed(message)
                } else {
                    Failure::Invalid(message)
                }
            }
        }
    })
}

/// Starts the node on its own runtime, which also runs the node's tasks.
async fn start(plan: &Plan, gossip: &Handle) -> Result<Cluster, Failure> {
    let started = gossip.spawn(plan.transport.clone().start(plan.builder())).await;
    started.expect("starting a node does not panic").map_err(|error| match error {
        StartError::AddressInUse { address } => in_use(plan, "--bind", address),
        error if error.is_transient() => Failure::Failed(error.to_string()),
        error => Failure::Invalid(error.to_string()),
    })
}

/// Reports that an address is in use. If no address was chosen, another agent probably has both
/// defaults, so the error suggests a port for each.
fn in_use(plan: &Plan, flag: &str, address: SocketAddr) -> Failure {
    let remedy = if plan.bind.is_some() || plan.http.is_some() {
        let http = match plan.http() {
            ListenAddress::Address(http) => http.port(),
            ListenAddress::Socket(_) => 0,
        };
        let bind = plan.bind.map_or(DEFAULT_PORT, |bind| bind.port);
        format!("{flag} {}", endpoint::next_port(address, &[bind, http]))
    } else {
        "--bind 127.0.0.1:7947 --http 127.0.0.1:7375".to_owned()
    };
    Failure::Failed(format!(
        "{address} is in use, perhaps by another agent; choose another port, \
         for example with {remedy}"
    ))
}

fn security(plan: &Plan, bound: SocketAddr) -> Security {
    match &plan.keyring {
        Some(_) => Security::Encrypted,
        None if plan.transport.is_encrypted() => Security::Certified,
        None if bound.ip().to_canonical().is_loopback() => Security::Loopback,
        None => Security::Open,
    }
}

/// Joins the cluster, reports that the agent is ready, and then waits. Returns only on failure.
async fn work(plan: &Plan, running: &Running, announce: Announce) -> Failure {
    let joined = supervisor::starting(joining::at_start(&running.cluster, &plan.join)).await;
    if let Err(failure) = joined {
        return failure;
    }
    supervisor::ready();
    // Writing to stdout blocks if its reader is slow, so it needs a thread that may block.
    let text = announce(running);
    let printing = tokio::task::spawn_blocking(move || output::print(&text));
    if let Err(failure) = printing.await.expect("printing does not panic") {
        warn!(target: TARGET, why = failure.sentence(), "can't report on stdout that the agent is ready");
    }
    pending().await
}

/// Reloads the settings on each SIGHUP.
async fn reload_on_hangup(running: &Arc<Running>, hangups: &mut Hangups) -> Infallible {
    loop {
        hangups.next().await;
        if let Err(failure) = reload(running).await {
            let why = secrets::hide(failure.sentence());
            warn!(target: TARGET, why = &*why, "the settings were not reloaded");
        }
    }
}

/// The reason why an agent ends.
enum Ending {
    Signal(Signal),
    /// A client sent `POST /v1/leave` and waits for this answer.
    Requested(oneshot::Sender<LeaveAnswer>),
    /// The node has stopped by itself.
    Stopped,
    Failed(Failure),
}

async fn stop_requested(
    cluster: &Cluster,
    signals: &mut Signals,
    mut requests: mpsc::Receiver<oneshot::Sender<LeaveAnswer>>,
) -> Ending {
    tokio::select! {
        signal = signals.next() => Ending::Signal(signal),
        Some(answer) = requests.recv() => Ending::Requested(answer),
        () = cluster.stopped() => Ending::Stopped,
    }
}

async fn end(
    ending: Ending,
    leave_on_signal: LeaveOnSignal,
    running: &Running,
    server: Server,
    exporting: Option<Exporting>,
) -> Result<ExitCode, Failure> {
    supervisor::stopping();
    let cluster = &running.cluster;
    let result = match ending {
        Ending::Signal(signal) if !signal.makes_agent_leave(leave_on_signal) => {
            info!(target: TARGET, signal = signal.as_str(), "stopping without leaving the cluster");
            Ok(ExitCode::SUCCESS)
        }
        Ending::Signal(signal) => {
            info!(target: TARGET, signal = signal.as_str(), "leaving the cluster");
            leave(cluster).await;
            Ok(ExitCode::SUCCESS)
        }
        Ending::Requested(answer) => {
            info!(target: TARGET, "leaving the cluster, as requested");
            // The client may have disconnected.
            let _ = answer.send(leave(cluster).await);
            Ok(ExitCode::SUCCESS)
        }
        Ending::Stopped => Err(Failure::Failed("the node has stopped; see its log".to_owned())),
        Ending::Failed(failure) => {
            // Without other members, there is no one to notify.
            if cluster.members().len() > 1 {
                leave(cluster).await;
            }
            Err(failure)
        }
    };
    // Commands in handlers still need HTTP, the stores and the council.
    running.handlers.finish(&running.messages).await;
    server.stop().await;
    if let Some(council) = &running.council {
        council.close().await;
    }
    if let Some(exporting) = exporting {
        exporting.stop().await;
    }
    cluster.stop().await;
    result
}

/// The timeout for leaving, which is longer than the library's own.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(6);

async fn leave(cluster: &Cluster) -> LeaveAnswer {
    leave_and_wait(cluster).instrument(info_span!(target: TARGET, "leave")).await
}

async fn leave_and_wait(cluster: &Cluster) -> LeaveAnswer {
    let error = match tokio::time::timeout(LEAVE_TIMEOUT, cluster.leave()).await {
        Ok(Ok(receipt)) => {
            let confirmed: Vec<_> = receipt.confirmed.iter().map(ToString::to_string).collect();
            info!(target: TARGET, ?confirmed, "left the cluster");
            return LeaveAnswer { left: true, confirmed, error: None };
        }
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no member confirmed the leave within {LEAVE_TIMEOUT:?}"),
    };
    warn!(
        target: TARGET,
        error, "no member confirmed that this agent left, so others may see it as dead instead"
    );
    LeaveAnswer { left: false, confirmed: Vec::new(), error: Some(error) }
}
