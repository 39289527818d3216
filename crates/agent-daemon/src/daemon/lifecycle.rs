//! The life of an agent, from its settings to its exit code.

use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mingle::join::Hold;
use mingle::shutdown::Unfinished;
use mingle::{Builder, Cluster, DEFAULT_PORT, StartError, StateFile};
use mingle_council::Council;
use tokio::runtime::{Handle, Runtime};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout_at};
use tracing::{Instrument, info, info_span, warn};

use super::contact::Contact;
use super::otel::{Export, Exporting};
use super::server::{Ports, Server};
use super::signals::{Hangups, Signal, Signals};
use super::{joining, logging, ready, supervisor};
use crate::agent::audit::Audit;
use crate::agent::handlers::{ContactRequest, Handlers};
use crate::agent::logs::Logs;
use crate::agent::reload::{Changing, Source, reload};
use crate::agent::stores::Stores;
use crate::agent::{Agent, Security, findings, invitation, moved, targets};
use crate::api::LeaveAnswer;
use crate::exit::{self, Failure};
use crate::listener::{self, Connections};
use crate::mdns::Discovery;
use crate::settings::cli::AgentArgs;
use crate::settings::endpoint::{self, ListenAddress};
use crate::settings::plan::{Advertised, Plan, Recording};
use crate::task::spawn;
use crate::{output, secrets};

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::agent";

/// Runs an agent until a signal, a client or a failure ends it.
pub fn run(args: &AgentArgs, source: Source) -> Result<ExitCode, Failure> {
    let plan = Plan::new(args)?;
    let export = plan.collector.as_ref().map(|collector| Export::new(collector, &plan.name));
    let logs = Arc::default();
    let (set_level, log) = logging::start(args.log_level, args.log_format, export.as_ref(), &logs);
    for message in plan.warnings.iter().chain(&source.warnings) {
        warn!(target: TARGET, "{message}");
    }
    let changing =
        Changing { settings: Some((source, set_level)), key_source: plan.key_source.clone() };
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

/// Formats the report that the agent is ready.
type Announce = fn(&Agent) -> String;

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
    let ports = Ports::bind(&plan.services, &plan.access).await?.with_rpc(&plan.serf).await?;
    let ports = ports.with_http(plan).await?;
    let (cluster, hold) = start(plan, gossip).await?;
    if let (Some(address), Advertised::Serf(_)) = (ports.metrics(), &plan.advertised) {
        targets::announce(&cluster, address).await?;
    }
    let ((leave, requests), (contact, contact_requests)) =
        (mpsc::channel(1), mpsc::unbounded_channel());
    let agent = Arc::new(Agent {
        metrics: ports.metrics(),
        dns: ports.dns(),
        consul_api: ports.consul(),
        serf_rpc: ports.rpc(),
        rpc_has_key: plan.serf.serf_rpc_auth.is_some(),
        changing: tokio::sync::Mutex::new(changing),
        leave,
        logs,
        gossip: Some(gossip.clone()),
        ..open(plan, cluster, hold, listener.place().clone(), contact).await?
    });
    log_start(&agent);
    let contact = Contact::start(Arc::clone(&agent), contact_requests);
    agent.handlers.set(&plan.handlers);
    let server = Server::start(listener, ports, Arc::clone(&agent));
    let exporting = export.map(|export| export.start(&agent));
    // Both tasks end with the node.
    spawn(supervisor::feed_watchdog(agent.cluster.clone()));
    spawn(moved::watch(agent.cluster.clone(), agent.own_ip));
    let ending = tokio::select! {
        failure = work(plan, &agent, announce) => Ending::Failed(failure),
        ending = stop_requested(&agent.cluster, &mut signals, requests) => ending,
        never = reload_on_hangup(&agent, &mut hangups) => match never {},
    };
    let has_signal = matches!(ending, Ending::Signal(_));
    let result = tokio::select! {
        result = end(ending, plan, &agent, server, exporting) => result,
        second = second_signal(&mut signals, has_signal) => {
            warn!(
                target: TARGET,
                signal = second.as_str(), "received a second signal, exiting immediately"
            );
            agent.handlers.abort().await;
            Ok(ExitCode::from(second.exit_code()))
        }
    };
    contact.stop().await;
    result
}

/// Waits for a user who insists. A supervisor sends its usual signal even after `mingle leave`.
async fn second_signal(signals: &mut Signals, has_first: bool) -> Signal {
    if !has_first {
        let signal = signals.next().await.as_str();
        info!(target: TARGET, signal, "already stopping; another signal ends the agent immediately");
    }
    signals.next().await
}

/// Opens the parts of the core on a node that has started.
async fn open(
    plan: &Plan,
    cluster: Cluster,
    hold: Hold,
    http: ListenAddress,
    contact: mpsc::UnboundedSender<ContactRequest>,
) -> Result<Agent, Failure> {
    let security = security(plan, cluster.local_addr());
    let ip = cluster.local().address().ip();
    let is_local = plan.advertise.is_none() || !moved::is_gone(ip);
    let has_own_ip = is_local && plan.transport.directory().is_none();
    let council = Council::join(&cluster).await?;
    let base = Agent::new(cluster.clone(), council, http, plan.profile, security);
    base.catalogue.has_seeds.store(plan.has_seeds(), Ordering::Relaxed);
    if let Some(percent) = plan.services.prefer_zone {
        base.catalogue.prefer_zone(percent);
    }
    if !plan.services.keep_services.is_zero() {
        base.offers.expect_handover();
    }
    base.offers.open(&plan.offers)?;
    // After a quick restart, the other members must not see the node without its services.
    base.offers.settle().await;
    drop(hold);
    let stores = Stores::open(&cluster, &plan.stores).await?;
    let (messages, catalogue) = (Arc::clone(&base.messages), Arc::clone(&base.catalogue));
    Ok(Agent {
        handlers: Handlers::new(cluster.clone(), messages, catalogue, stores.clone(), contact),
        label: plan.label.clone(),
        ciphers: plan.ciphers.clone().unwrap_or_default(),
        transport: plan.transport.clone(),
        timing: plan.timing,
        recording: plan.recording.clone(),
        advertises_tags: matches!(plan.advertised, Advertised::Serf(_)),
        tags_file: plan.serf.tags_file.clone(),
        own_ip: has_own_ip.then_some(ip),
        stores,
        http_socket: plan.http_socket.clone(),
        access: Arc::clone(&plan.access),
        is_from_init: invitation::is_from_init(plan),
        audit: Audit::new(plan.audit_log),
        ..base
    })
}

/// Logs the warnings and the files of an agent that has started.
fn log_start(agent: &Agent) {
    for warning in findings::texts(&agent.unlogged_findings()) {
        warn!(target: TARGET, "{warning}");
    }
    if let Some(Recording { folder, bytes }) = &agent.recording {
        info!(
            target: TARGET,
            ?folder, bytes, "recording received messages in plain text, without keys"
        );
    }
    if let Some(StateFile { path, .. }) = agent.cluster.state_file() {
        info!(
            target: TARGET,
            file = ?path, "saving the incarnation and the members for the next start"
        );
    }
}

async fn listen(plan: &Plan) -> Result<Connections, Failure> {
    let place = plan.http();
    listener::bind(&place, Arc::clone(&plan.access)).await.map_err(|error| {
        match (error.kind(), &place) {
            (io::ErrorKind::AddrInUse, ListenAddress::Address(address)) => {
                in_use(plan, "--http", *address)
            }
            (io::ErrorKind::AddrInUse, ListenAddress::Socket(_)) => Failure::Failed(format!(
                "another agent is listening at {place}; choose another path with --http"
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

/// Starts the node on its own runtime. Stores and the council can block a thread, so they stay on this one.
async fn start(plan: &Plan, gossip: &Handle) -> Result<(Cluster, Hold), Failure> {
    let discovery = plan.serf.discover.as_deref().map(|name| Discovery::new(name, plan.bind().ip));
    let (builder, hold) = discovery.iter().cloned().fold(plan.builder(), Builder::registry).held();
    let builder = builder.features_on(Handle::current());
    let started = gossip.spawn(plan.transport.clone().start(builder)).await;
    let cluster =
        started.expect("starting a node does not panic").map_err(|error| match error {
            StartError::AddressInUse { address } => in_use(plan, "--bind", address),
            error if error.is_transient() => Failure::Failed(error.to_string()),
            error => Failure::Invalid(error.to_string()),
        })?;
    if let Some(discovery) = discovery {
        spawn(discovery.answer(cluster.clone()).map_err(|error| {
            let reason = output::reason(&error);
            Failure::Failed(format!(
                "can't listen for multicast DNS: {reason}; give --bind the IPv4 address of an interface, or \
                 replace --discover with --retry-join"
            ))
        })?);
    }
    Ok((cluster, hold))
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
async fn work(plan: &Plan, agent: &Agent, announce: Announce) -> Failure {
    let joined = supervisor::starting(joining::at_start(&agent.cluster, &plan.join)).await;
    if let Err(failure) = joined {
        return failure;
    }
    supervisor::ready();
    // Writing to stdout blocks if its reader is slow, so it needs a thread that may block.
    let text = announce(agent);
    let printing = tokio::task::spawn_blocking(move || output::print(&text));
    if let Err(failure) = printing.await.expect("printing does not panic") {
        warn!(target: TARGET, why = failure.sentence(), "can't report on stdout that the agent is ready");
    }
    pending().await
}

/// Reloads the settings on each SIGHUP.
async fn reload_on_hangup(agent: &Arc<Agent>, hangups: &mut Hangups) -> Infallible {
    loop {
        hangups.next().await;
        if let Err(error) = reload(agent).await {
            let why = secrets::hide(&error.detail);
            warn!(target: TARGET, why = &*why, "the settings were not reloaded");
        }
    }
}

/// The reason why an agent ends.
enum Ending {
    Signal(Signal),
    /// A client asked the agent to leave, and waits for this answer.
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
    plan: &Plan,
    agent: &Agent,
    server: Server,
    exporting: Option<Exporting>,
) -> Result<ExitCode, Failure> {
    supervisor::stopping();
    let began = Instant::now();
    let cluster = &agent.cluster;
    let grace = plan.services.keep_services;
    // After `mingle leave --announce`, the signal only completes a departure.
    if matches!(ending, Ending::Signal(_)) && !grace.is_zero() && !cluster.local().is_leaving() {
        agent.announce_restart(grace).await;
    }
    let leave = async || leave(cluster, LEAVE_TIMEOUT.saturating_sub(began.elapsed())).await;
    let result = match ending {
        Ending::Signal(signal) if !signal.makes_agent_leave(plan.leave_on_signal) => {
            info!(target: TARGET, signal = signal.as_str(), "stopping without leaving the cluster");
            Ok(ExitCode::SUCCESS)
        }
        Ending::Signal(signal) => {
            info!(target: TARGET, signal = signal.as_str(), "leaving the cluster");
            leave().await;
            Ok(ExitCode::SUCCESS)
        }
        Ending::Requested(answer) => {
            info!(target: TARGET, "leaving the cluster, as requested");
            // The client may have disconnected.
            let _ = answer.send(leave().await);
            Ok(ExitCode::SUCCESS)
        }
        Ending::Stopped => Err(Failure::Failed("the node has stopped; see its log".to_owned())),
        Ending::Failed(failure) => {
            // Without other members, there is no one to notify.
            if cluster.members().len() > 1 {
                leave().await;
            }
            Err(failure)
        }
    };
    // Commands in handlers still need HTTP, the stores and the council.
    agent.handlers.finish().await;
    server.stop().await;
    agent.offers.close().await;
    // Releases that are still waiting for distant voters must not outlast the supervisor's patience.
    let _ = timeout_at(began + CLOSE_TIMEOUT, agent.council.close()).await;
    if let Some(exporting) = exporting {
        exporting.stop().await;
    }
    cluster.stop().await;
    result
}

/// The time for leaving. Our units and manifests allow 25 s, of which handlers, HTTP responses and the
/// last export can take 12 s.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(10);
/// The time for everything before the last export.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(21);

async fn leave(cluster: &Cluster, within: Duration) -> LeaveAnswer {
    leave_and_wait(cluster, within).instrument(info_span!(target: TARGET, "leave")).await
}

/// The node keeps running afterwards, because the last handlers need it.
async fn leave_and_wait(cluster: &Cluster, within: Duration) -> LeaveAnswer {
    let report = cluster.leave_within(within).await;
    let confirmed: Vec<_> = report.confirmed.iter().map(ToString::to_string).collect();
    let (mut error, mut unfinished) = (None, Vec::new());
    for step in report.unfinished {
        match step {
            Unfinished::Leave(why) => error = Some(why.to_string()),
            // An unreachable member loses nothing, because the services outlive the agent.
            Unfinished::Draining { .. } => {}
            step => unfinished.push(step.to_string()),
        }
    }
    match &error {
        None => info!(target: TARGET, ?confirmed, "left the cluster"),
        Some(error) => warn!(
            target: TARGET,
            error, "no member confirmed that this agent left, so others may see it as dead instead"
        ),
    }
    LeaveAnswer { left: error.is_none(), confirmed, error, unfinished }
}
