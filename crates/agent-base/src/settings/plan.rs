use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use mingle::encryption::Ciphers;
use mingle::placement;
use mingle::registry::PeerFile;
use mingle::serf::Snapshot;
use mingle::transport::Directory;
use mingle::{
    Advertise, BindAddress, Builder, Cluster, DEFAULT_PORT, Delegate, JoinAddress, Keyring,
    ResolveError, Resolver,
};

use crate::exit::Failure;
use crate::settings::access::{Access, Reach};
use crate::settings::agent::AgentArgs;
use crate::settings::choices::{Application, Profile};
use crate::settings::ciphers;
use crate::settings::endpoint::{self, ListenAddress};
use crate::settings::handlers::HandlerArgs;
use crate::settings::keys::{self, KeySource};
use crate::settings::otel::Collector;
use crate::settings::serf::{self, SerfArgs};
use crate::settings::services::{Definitions, ServiceArgs};
use crate::settings::stores::StoreArgs;
use crate::settings::timing::Timing;
use crate::settings::transport::Transport;

/// The settings of an agent after parsing. Everything that can be checked before the start is
/// checked.
pub struct Plan {
    pub name: String,
    /// The gossip address; `None` if none was given.
    pub bind: Option<BindAddress>,
    pub advertise: Option<Advertise>,
    /// The HTTP address; `None` if none was given.
    pub http: Option<ListenAddress>,
    /// A further address of the same API.
    pub http_socket: Option<ListenAddress>,
    pub metrics: Option<SocketAddr>,
    pub audit_log: bool,
    /// The rules for HTTP requests.
    pub access: Arc<Access>,
    pub join: Vec<String>,
    pub retry_join: Vec<String>,
    pub(crate) retry_join_file: Option<PathBuf>,
    pub advertised: Advertised,
    /// The value of `--zone`. A reload leaves it alone, so it is not among the advertised tags.
    zone: Option<String>,
    /// The grace period of `--ephemeral`.
    ephemeral: Option<Duration>,
    /// `true` to add the tags that describe this machine.
    pub host_tags: bool,
    pub keyring: Option<Keyring>,
    pub key_source: KeySource,
    /// `None` for the default.
    pub ciphers: Option<Ciphers>,
    pub label: String,
    pub profile: Profile,
    pub timing: Timing,
    pub transport: Transport,
    pub resolver: Resolver,
    pub(crate) compress: bool,
    relay: bool,
    pub recording: Option<Recording>,
    /// The folder of the agent's state.
    pub state: Option<PathBuf>,
    pub stores: StoreArgs,
    pub services: ServiceArgs,
    pub serf: SerfArgs,
    pub snapshot: Snapshot,
    /// The services of the flags and of their files.
    pub offers: Definitions,
    /// The commands that react to events.
    pub handlers: HandlerArgs,
    /// The receiver of metrics and spans.
    pub collector: Option<Collector>,
    /// The signals that make the agent leave the cluster.
    pub leave_on_signal: LeaveOnSignal,
    /// Warnings to log once logging has started.
    pub warnings: Vec<String>,
}

/// The signals on which the agent leaves the cluster before it stops.
#[derive(Clone, Copy, Debug)]
pub struct LeaveOnSignal {
    pub on_interrupt: bool,
    pub on_terminate: bool,
}

/// The folder of recordings, and their size limit in bytes.
#[derive(Clone, Debug)]
pub struct Recording {
    pub folder: PathBuf,
    pub bytes: u64,
}

/// The tags or meta that the agent advertises, depending on its application protocol.
#[derive(Debug, PartialEq, Eq)]
pub enum Advertised {
    /// Serf's versions and tags.
    Serf(BTreeMap<String, String>),
    /// No versions, and opaque meta.
    Bare(Vec<u8>),
}

/// The default gossip address, which only this machine can reach.
const DEFAULT_BIND: &str = "127.0.0.1:7946";

/// Returns `true` if a text has a variable that a shell, a template engine or Kubernetes should
/// have replaced.
fn is_unreplaced(text: &str) -> bool {
    let is_of_name = |c: char| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_';
    let variable = text.strip_prefix('$').filter(|name| !name.is_empty());
    ["${", "$(", "{{"].iter().any(|sign| text.contains(sign))
        || variable.is_some_and(|name| name.chars().all(is_of_name))
}

impl Plan {
    pub fn new(args: &AgentArgs) -> Result<Self, Failure> {
        check_replaced(args)?;
        let bind = args.bind.as_deref().map(str::parse::<BindAddress>);
        let bind = bind.transpose().map_err(of("--bind"))?;
        let port = bind.map(|bind| bind.port).filter(|port| *port != 0);
        let port = port.unwrap_or(DEFAULT_PORT);
        let name = args.name.clone().map_or_else(host_name, Ok)?;
        let transport = Transport::new(&args.transport, &name)?;
        let directory = transport.directory();
        for (flag, addresses) in [("--join", &args.join), ("--retry-join", &args.retry_join)] {
            for address in addresses {
                check_seed(address, port, directory.as_ref()).map_err(of(flag))?;
            }
        }
        let advertise = args.advertise.as_deref().map(|text| Advertise::parse(text, port));
        let mut warnings = Vec::from_iter(args.timing.warning(args.profile.config()));
        let (keyring, key_source) = keys::of_agent(args, &mut warnings)?;
        let http = args.http.http.as_deref().map(str::parse).transpose()?;
        let access = access(args, http.as_ref(), &mut warnings)?;
        let socket = args.http.http_socket.as_deref().map(ListenAddress::socket).transpose()?;
        warnings.extend(args.serf.warning(bind.is_none_or(|it| it.ip.is_loopback())));
        let advertised = advertised(args)?;
        Ok(Self {
            serf: args.serf.clone(),
            snapshot: args.serf.snapshot(args.state.is_some(), &mut warnings)?,
            access: Arc::new(access),
            // The recipes for systemd move --http to the socket that `mingle init` has configured.
            http_socket: socket.filter(|socket| Some(socket) != http.as_ref()),
            metrics: args.http.metrics,
            audit_log: args.http.audit_log,
            http,
            name,
            bind,
            transport,
            resolver: args.transport.resolver(),
            advertise: advertise.transpose().map_err(of("--advertise"))?,
            join: args.join.clone(),
            retry_join: args.retry_join.clone(),
            retry_join_file: args.retry_join_file.clone(),
            zone: zone(args, &advertised)?,
            advertised,
            ephemeral: args.ephemeral,
            host_tags: args.host_tags,
            keyring,
            key_source,
            ciphers: ciphers::chosen(&args.cipher),
            label: args.label.clone(),
            profile: args.profile,
            timing: args.timing,
            compress: args.compress,
            relay: args.relay,
            recording: args
                .record
                .clone()
                .map(|folder| Recording { folder, bytes: args.record_size }),
            state: args.state.clone(),
            stores: args.stores.clone(),
            services: args.services.clone(),
            offers: offers(args)?,
            handlers: args.handlers.clone(),
            collector: Collector::find(args.otlp_endpoint.as_deref(), &mut warnings)?,
            leave_on_signal: LeaveOnSignal {
                on_interrupt: args.leave_on_interrupt,
                on_terminate: args.leave_on_terminate,
            },
            warnings,
        })
    }

    /// Returns `true` if the settings name members to join.
    pub fn has_seeds(&self) -> bool {
        !self.join.is_empty() || !self.retry_join.is_empty() || self.retry_join_file.is_some()
    }

    pub fn bind(&self) -> BindAddress {
        self.bind.unwrap_or_else(|| DEFAULT_BIND.parse().expect("the default is a valid address"))
    }

    pub fn http(&self) -> ListenAddress {
        self.http.clone().unwrap_or_else(default_http)
    }

    /// Returns a builder for the node with these settings.
    pub fn builder(&self) -> Builder {
        let builder = Cluster::builder(&self.name)
            .bind(self.bind())
            .config(self.timing.of(self.profile.config()))
            .label(&self.label)
            .resolver(self.resolver.clone())
            .seeds(self.join.iter().chain(&self.retry_join))
            .serf_snapshot(self.snapshot.clone())
            .relays(self.relay)
            .compress(self.compress);
        let builder = if self.host_tags { builder.host_tags() } else { builder };
        let builder = match &self.advertised {
            Advertised::Serf(tags) => builder.delegate(Delegate::SERF).tags(tags),
            Advertised::Bare(meta) => builder.delegate(Delegate::NONE).meta(meta.as_slice()),
        };
        let builder = builder.tags(self.zone.iter().map(|zone| (placement::ZONE, zone)));
        let builder = match self.ephemeral {
            Some(grace) => builder.ephemeral(grace),
            None => builder,
        };
        let builder = match &self.retry_join_file {
            Some(path) => builder.registry(PeerFile::new(path)),
            None => builder,
        };
        let builder = match self.advertise {
            Some(advertise) => builder.advertise(advertise),
            None => builder,
        };
        let builder = match &self.recording {
            Some(Recording { folder, bytes }) => builder.record(folder, *bytes),
            None => builder,
        };
        let builder = match &self.state {
            Some(folder) => builder.state(folder),
            None => builder,
        };
        let builder = match &self.ciphers {
            Some(ciphers) => builder.ciphers(ciphers.clone()),
            None => builder,
        };
        match &self.keyring {
            Some(keyring) => builder.keyring(keyring.clone()),
            None => builder,
        }
    }
}

/// Returns the default of a setting that the command line parser does not know.
pub(crate) fn default_of(setting: &str, profile: Profile) -> Option<String> {
    match setting {
        // Released versions show `-` for the other settings of the profile, and scripts may compare that.
        "reap_time" => Some(humantime::format_duration(profile.config().reap_time).to_string()),
        "name" => Some(system_name()),
        "bind" => Some(DEFAULT_BIND.to_owned()),
        "http" => Some(endpoint::DEFAULT.to_owned()),
        _ => None,
    }
}

fn default_http() -> ListenAddress {
    endpoint::DEFAULT.parse().expect("the default is a valid address")
}

/// Adds the flag to an error about its value.
fn of<E: std::error::Error>(flag: &str) -> impl Fn(E) -> Failure {
    move |error| Failure::Invalid(format!("{flag} {error}"))
}

/// Checks an address to join, for an agent bound to `port`, without a DNS lookup. See
/// [`JoinAddress`] and [`Directory`].
fn check_seed(
    text: &str,
    port: u16,
    directory: Option<&Arc<dyn Directory>>,
) -> Result<(), ResolveError> {
    match directory.and_then(|directory| directory.find(text)) {
        Some(found) => Ok(found.map(drop)?),
        None => text.parse::<JoinAddress>()?.check(port),
    }
}

/// Reads the rules for requests, and checks them against each port.
fn access(
    args: &AgentArgs,
    http: Option<&ListenAddress>,
    warnings: &mut Vec<String>,
) -> Result<Access, Failure> {
    let access = Access::new(&args.http, http.unwrap_or(&default_http()))?;
    if let Some(consul) = args.services.consul_api {
        access.check_exposure(&args.http, "--consul-api", &ListenAddress::Address(consul))?;
    }
    args.serf.check_exposure(&access)?;
    warnings.extend(open_ports(args, &access));
    warnings.extend(access.warnings(&args.stores));
    Ok(access)
}

/// Warns of each port that lets every user of the machine around the protection of another one.
fn open_ports(args: &AgentArgs, access: &Access) -> Vec<String> {
    let (is_socket, has_key) = (access.reach == Reach::Socket, args.serf.serf_rpc_auth.is_some());
    if access.token().is_some() || !(is_socket || has_key) {
        return Vec::new();
    }
    let protection = if is_socket { "the socket of --http" } else { "the key of Serf's RPC" };
    let ports = [
        (!is_socket, "HTTP", "has full access"),
        (
            args.serf.serf_rpc.is_some() && !has_key,
            "--serf-rpc",
            "has full access, including to the keys",
        ),
        (args.services.consul_api.is_some(), "--consul-api", "can change services"),
    ];
    let warning = |(_, port, rights)| {
        format!(
            "{protection} does not protect {port}, where every user of this machine {rights}; add --http-token-file"
        )
    };
    ports.into_iter().filter(|(is_open, ..)| *is_open).map(warning).collect()
}

fn check_replaced(args: &AgentArgs) -> Result<(), Failure> {
    let [name, zone] = [&args.name, &args.zone].map(|text| text.as_deref().unwrap_or_default());
    for (flag, text) in [("--name", name), ("--zone", zone), ("--label", &args.label)] {
        if is_unreplaced(text) {
            return Err(Failure::Invalid(format!(
                "{flag} {text:?} has an unexpanded variable; write its value"
            )));
        }
    }
    Ok(())
}

fn advertised(args: &AgentArgs) -> Result<Advertised, Failure> {
    if let Some(path) = &args.serf.tags_file {
        if args.delegate == Application::None || args.meta.is_some() || !args.tag.is_empty() {
            let sentence = "--tags-file cannot be used with --tag, --meta or --delegate none; move the tags \
                 to that file";
            return Err(Failure::Invalid(sentence.to_owned()));
        }
        return serf::read_tags(path).map(Advertised::Serf);
    }
    match (args.delegate, &args.meta) {
        (Application::Serf, None) => Ok(Advertised::Serf(tags("--tag", &args.tag)?)),
        (Application::Serf, Some(_)) => Err(Failure::Invalid(
            "--meta replaces Serf's tags, so it needs --delegate none; add that, or use --tag"
                .to_owned(),
        )),
        (Application::None, _) if !args.tag.is_empty() => Err(Failure::Invalid(
            "--tag works only with --delegate serf; use --meta, or remove --delegate none"
                .to_owned(),
        )),
        (Application::None, _) if args.host_tags => Err(Failure::Invalid(
            "--host-tags works only with --delegate serf; remove it, or --delegate none".to_owned(),
        )),
        (Application::None, _) if args.ephemeral.is_some() => Err(Failure::Invalid(
            "--ephemeral sets a tag, so it needs --delegate serf; remove --delegate none"
                .to_owned(),
        )),
        (Application::None, meta) => {
            Ok(Advertised::Bare(hex(meta.as_deref().unwrap_or_default())?))
        }
    }
}

fn zone(args: &AgentArgs, advertised: &Advertised) -> Result<Option<String>, Failure> {
    let given = args.zone.as_deref().map(str::trim).filter(|zone| !zone.is_empty());
    let tag = match advertised {
        Advertised::Serf(tags) => placement::zone(tags),
        Advertised::Bare(_) => None,
    };
    // A file of tags has the zone of the last run.
    let differs = given.zip(tag).is_some_and(|(given, tag)| !placement::is_same_zone(given, tag));
    let problem = if given.is_some() && args.delegate == Application::None {
        "--zone sets a tag, so it needs --delegate serf; remove --delegate none"
    } else if given.is_some_and(|zone| zone.starts_with(['"', '\''])) {
        "--zone has quotes, which would make it another zone; remove them"
    } else if differs && args.serf.tags_file.is_none() {
        "--zone and the tag zone differ; remove one of them"
    } else if given.or(tag).is_none() && args.services.prefer_zone.is_some() {
        "--prefer-zone needs the zone of this agent; add --zone"
    } else {
        return Ok(given.map(str::to_owned));
    };
    Err(Failure::Invalid(problem.to_owned()))
}

fn offers(args: &AgentArgs) -> Result<Definitions, Failure> {
    let offers = args.services.definitions()?;
    let is_empty = offers.services.is_empty() && offers.node_checks.is_empty();
    if !is_empty && args.delegate == Application::None {
        return Err(Failure::Invalid(
            "services are announced in a tag, so they need --delegate serf; remove --delegate none"
                .to_owned(),
        ));
    }
    Ok(offers)
}

/// Parses tags such as `role=web` from a command line. `flag` is for the errors.
pub fn tags(flag: &str, given: &[String]) -> Result<BTreeMap<String, String>, Failure> {
    let mut tags = BTreeMap::new();
    for text in given {
        let pair = text.split_once('=').filter(|(key, _)| !key.is_empty());
        let (key, value) = pair.ok_or_else(|| {
            Failure::Invalid(format!("{text:?} is not a tag; write it as {flag} role=web"))
        })?;
        if tags.insert(key.to_owned(), value.to_owned()).is_some() {
            return Err(Failure::Invalid(format!(
                "the tag {key:?} is given twice; remove one of them"
            )));
        }
    }
    Ok(tags)
}

fn hex(text: &str) -> Result<Vec<u8>, Failure> {
    let digits: Option<Vec<u8>> = text.chars().map(digit).collect();
    let digits = digits.filter(|digits| digits.len().is_multiple_of(2)).ok_or_else(|| {
        Failure::Invalid("--meta is not hexadecimal; write two digits for each byte".to_owned())
    })?;
    Ok(digits.as_chunks().0.iter().map(|[high, low]| high << 4 | low).collect())
}

fn digit(character: char) -> Option<u8> {
    character.to_digit(16).and_then(|digit| u8::try_from(digit).ok())
}

fn host_name() -> Result<String, Failure> {
    let name = system_name();
    if name.is_empty() {
        return Err(Failure::Invalid(
            "this machine has no host name; set the member's name with --name".to_owned(),
        ));
    }
    Ok(name)
}

#[cfg(unix)]
fn system_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

#[cfg(not(unix))]
fn system_name() -> String {
    std::env::var("COMPUTERNAME").unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_tag_has_a_key_and_occurs_once() {
        let tags = |given: &[&str]| {
            let given: Vec<_> = given.iter().map(|text| (*text).to_owned()).collect();
            tags("--tag", &given).ok().map(|tags| format!("{tags:?}"))
        };
        assert_eq!(tags(&["a=b=c", "d="]).as_deref(), Some(r#"{"a": "b=c", "d": ""}"#));
        assert_eq!(tags(&["a"]), None);
        assert_eq!(tags(&["=a"]), None);
        assert_eq!(tags(&["a=1", "a=2"]), None);
    }

    #[test]
    fn meta_is_pairs_of_digits() {
        assert_eq!(hex("00fF10"), Ok(vec![0, 255, 16]));
        assert_eq!(hex(""), Ok(vec![]));
        for text in ["0", "0g", "0x00", " 00", "é"] {
            assert!(hex(text).is_err(), "{text:?}");
        }
    }
}
