//! `mingle init` and `mingle invite`. They use files, so that the keys never pass through the API.

mod files;
mod invitation;
mod peek;
mod service;
mod trial;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fmt::Write as _;
use std::io::{self, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};

use clap::ValueEnum;
use mingle::Keyring;
use serde_json::{Value, json};

use self::files::shown;
use self::invitation::{Invitation, encode_keys};
use crate::exit::Failure;
use crate::output::{self, escape};
use crate::process::unit;
use crate::settings::ciphers::CipherName;
use crate::settings::config::{self, Settings};
use crate::settings::endpoint::ListenAddress;
use crate::settings::keys::{self, KeySource};
use crate::settings::local::{self, Layout};
use crate::settings::plan::Plan;
use crate::settings::setup::{InitArgs, InviteArgs};

/// The most seeds in an invitation. They become the `retry_join` of the new machine.
const MAX_SEEDS: usize = 3;

/// Settings by their names in a configuration file.
type Entries = Vec<(&'static str, Vec<String>)>;

/// Runs `mingle init`.
pub fn init(args: &InitArgs) -> Result<(), Failure> {
    let (layout, invitation) = (layout(args)?, Invitation::given(args)?);
    let chosen = chosen(args, invitation.as_ref())?;
    let is_new = !files::is_set_up(&layout)?;
    if is_new {
        create(&layout, chosen, invitation.as_ref(), args)?;
    }
    let (settings, plan) = load(&layout.config_file())?;
    if !is_new {
        check_repeated(&layout, (&settings, &plan), args, invitation.as_ref())?;
    }
    if layout.is_system {
        service::start(&layout, args.timeout)?;
    }
    if args.json {
        return output::print(&output::json(&json!({
            "name": plan.name,
            "created": is_new,
            "running": layout.is_system,
            "config_file": layout.config_file(),
            "state": layout.state,
            "token_file": layout.token_file(),
        })));
    }
    let mut text = report(&layout, &plan, is_new, invitation.is_some());
    if invitation.is_none() && plan.transport.is_udp() {
        // The output of cloud-init and other tools ends up in logs.
        let shown = io::stdout().is_terminal().then(|| current(&settings, &plan).ok()).flatten();
        let _ = match shown {
            Some(it) => writeln!(
                text,
                "To add a machine, run this on it. Keep the invitation as secret as a password:\n  \
                 mingle init {}",
                it.text()
            ),
            None => writeln!(text, "To add a machine, get an invitation with \"mingle invite\"."),
        };
    }
    output::print(&text)
}

/// Runs `mingle invite`.
pub fn invite(args: &InviteArgs) -> Result<(), Failure> {
    let file = match &args.config {
        Some(file) => file.clone(),
        None => own_config()?,
    };
    let (settings, plan) = load(&file)?;
    let invitation = current(&settings, &plan)?;
    if args.json {
        let result = json!({ "invitation": invitation.text(), "seeds": invitation.seeds });
        return output::print(&output::json(&result));
    }
    if io::stdout().is_terminal() {
        note(
            "Run \"mingle init INVITATION\" on the new machine. Keep this as secret as a password:",
        );
    }
    output::print(&(invitation.text() + "\n"))
}

fn own_config() -> Result<PathBuf, Failure> {
    let sentence = match Layout::find()? {
        Some((layout, contact)) if contact.is_permitted() => return Ok(layout.config_file()),
        Some(_) => "this user may not read the agent's keys; run the command as root",
        None => {
            "\"mingle init\" has not set up this machine; run it, or name the agent's configuration \
             file with --config"
        }
    };
    Err(Failure::Invalid(sentence.to_owned()))
}

/// Tells the user something on stderr, which is not part of the result.
fn note(text: &str) {
    let _ = writeln!(io::stderr(), "{text}");
}

fn layout(args: &InitArgs) -> Result<Layout, Failure> {
    let invalid = |sentence: &str| Failure::Invalid(sentence.to_owned());
    if cfg!(not(unix)) {
        return Err(invalid("this command needs Unix sockets; use \"mingle config init\" instead"));
    }
    if !args.user && unit::is_installed() {
        let advice = "this machine has the systemd service; run the command as root to set that up, \
                      or add --user for an agent of your own";
        return local::is_root().then(Layout::system).ok_or_else(|| invalid(advice));
    }
    Layout::user().ok_or_else(|| invalid("this user has no home directory; set HOME"))
}

/// Returns the settings that the flags and the invitation name.
fn chosen(args: &InitArgs, invitation: Option<&Invitation>) -> Result<Entries, Failure> {
    let shared = [
        ("cipher", args.cipher.map(word)),
        ("label", args.label.clone()),
        ("profile", args.profile.map(word)),
    ];
    let own = [
        ("name", args.name.clone()),
        ("zone", args.zone.clone()),
        ("bind", args.bind.clone()),
        ("advertise", args.advertise.clone()),
        ("http", args.http.clone()),
        ("metrics", args.metrics.map(|address| address.to_string())),
    ];
    let single = |(id, text): (_, Option<String>)| Some((id, vec![text?]));
    let mut entries = Vec::from_iter(own.into_iter().filter_map(single));
    let Some(Invitation { cipher, label, profile, .. }) = invitation else {
        entries.extend(shared.into_iter().filter_map(single));
        return Ok(entries);
    };
    if let Some((id, _)) = shared.iter().find(|(_, text)| text.is_some()) {
        return Err(Failure::Invalid(format!("the invitation sets --{id}; remove that flag")));
    }
    entries.push(("cipher", cipher.clone()));
    let shared = [("label", label.clone()), ("profile", profile.clone())];
    entries.extend(shared.into_iter().filter_map(single));
    Ok(entries)
}

fn word(choice: impl ValueEnum + Copy) -> String {
    choice.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

fn create(
    layout: &Layout,
    mut entries: Entries,
    invitation: Option<&Invitation>,
    args: &InitArgs,
) -> Result<(), Failure> {
    let (seeds, keys) = match invitation {
        Some(invitation) => (invitation.seeds.clone(), invitation.keyring()?),
        None => (Vec::new(), Keyring::new(vec![keys::random(32)?])),
    };
    let is_v6 = seeds.first().is_some_and(|seed| seed.starts_with('['));
    let bind = if is_v6 { "[::]:7946" } else { "0.0.0.0:7946" };
    for (id, default) in
        [("bind", bind.to_owned()), ("cipher", word(CipherName::XChaCha20Poly1305))]
    {
        if entries.iter().all(|(given, _)| *given != id) {
            entries.push((id, vec![default]));
        }
    }
    entries.extend((!seeds.is_empty()).then_some(("retry_join", seeds)));
    let flags = entries.iter().flat_map(|(id, texts)| {
        texts.iter().map(move |text| OsString::from(format!("--{}={text}", id.replace('_', "-"))))
    });
    let plan = Plan::new(&config::without_environment(flags)?.agent()?)?;
    ListenAddress::socket(&layout.socket).map_err(|_| {
        let name = shown(&layout.socket);
        Failure::Invalid(format!("{name} is too long for a socket; set a shorter XDG_STATE_HOME"))
    })?;
    trial::check(&plan, &keys, args.timeout)?;
    if args.name.is_none() {
        // The name must survive a change of the hostname, because voters are known by it.
        entries.insert(0, ("name", vec![plan.name]));
    }
    files::write(layout, &encode_keys(&keys), &configuration(layout, &entries))
}

fn configuration(layout: &Layout, entries: &Entries) -> String {
    let places = [
        ("state", &layout.state),
        ("keyring_file", &layout.keyring_file()),
        ("http_token_file", &layout.token_file()),
        ("http_socket", &layout.socket),
    ];
    let value = |(id, texts): &(&'static str, Vec<String>)| {
        (*id, if ["cipher", "retry_join"].contains(id) { json!(texts) } else { json!(texts[0]) })
    };
    let places = places.map(|(id, path)| (id, json!(path.to_string_lossy())));
    let all = entries.iter().map(value).chain(places).chain([("audit_log", Value::Bool(true))]);
    let lines = all.map(|(id, value)| config::line(id, &value));
    String::from_iter(["# Written by \"mingle init\".\n".to_owned()].into_iter().chain(lines))
}

fn load(file: &Path) -> Result<(Settings, Plan), Failure> {
    let settings = config::without_environment(["--config".into(), file.into()])?;
    let plan = Plan::new(&settings.agent()?)?;
    Ok((settings, plan))
}

/// Fails unless the setup is what the command asks for, because success promises that.
fn check_repeated(
    layout: &Layout,
    (settings, plan): (&Settings, &Plan),
    args: &InitArgs,
    invitation: Option<&Invitation>,
) -> Result<(), Failure> {
    let (texts, file) = (settings.texts(), shown(&layout.config_file()));
    let own = plan.keyring.as_ref().map(encode_keys).unwrap_or_default();
    if invitation.is_some_and(|it| !it.keys.iter().any(|key| own.contains(key))) {
        return Err(Failure::Invalid(format!(
            "this machine is already set up with other keys, so nothing was changed; if it has missed \
             a key rotation, copy {} from a member, and to start over, stop the agent and remove \
             {file} and {}",
            shown(&layout.keyring_file()),
            shown(&layout.state)
        )));
    }
    let chosen = chosen(args, invitation)?;
    match chosen.iter().find(|(id, given)| texts.get(*id) != Some(given)) {
        Some((id, _)) => Err(Failure::Invalid(format!(
            "this machine is already set up with another value for {id}, so nothing was changed; \
             edit {file}, and restart the agent"
        ))),
        None => Ok(()),
    }
}

/// Returns an invitation to the cluster of the agent with these settings.
fn current(settings: &Settings, plan: &Plan) -> Result<Invitation, Failure> {
    let (Some(keys), KeySource::KeyringFile(_)) = (&plan.keyring, &plan.key_source) else {
        let sentence = "an invitation needs the agent's keyring file; set keyring_file in its \
                        configuration file";
        return Err(Failure::Invalid(sentence.to_owned()));
    };
    if !plan.transport.is_udp() {
        return Err(Failure::Invalid(format!(
            "an invitation cannot set up the transport {}; see \"Add a machine to a TLS \
             cluster\" in docs/operating/init.md",
            plan.transport.as_str()
        )));
    }
    let live = Vec::from_iter(trial::addresses(plan, keys)?.iter().map(ToString::to_string));
    let mut known = BTreeSet::new();
    let seeds = live.iter().chain(&plan.retry_join).chain(&plan.join);
    let texts = settings.texts();
    Ok(Invitation {
        seeds: seeds.filter(|seed| known.insert(*seed)).take(MAX_SEEDS).cloned().collect(),
        keys: encode_keys(keys),
        cipher: texts["cipher"].clone(),
        label: Some(plan.label.clone()).filter(|label| !label.is_empty()),
        profile: Some(word(plan.profile)).filter(|profile| profile != "lan"),
    })
}

fn report(layout: &Layout, plan: &Plan, is_new: bool, is_invited: bool) -> String {
    let (name, config) = (escape(&plan.name), shown(&layout.config_file()));
    let mut text = match (is_new, is_invited) {
        (true, true) => format!("{name} is set up as a member of the inviting cluster\n"),
        (true, false) => format!("{name} is set up as the first member of a new cluster\n"),
        (false, _) => format!("{name} is already set up\n"),
    };
    let _ = writeln!(text, "  settings  {config}");
    let _ = writeln!(text, "  state     {}", shown(&layout.state));
    let _ = writeln!(text, "  tokens    {}", shown(&layout.token_file()));
    if let Some(address) = plan.metrics {
        let reach = if address.ip().is_loopback() { " (this machine only)" } else { "" };
        let _ = writeln!(text, "  metrics   {address}{reach}");
    }
    let _ = if layout.is_system {
        writeln!(text, "The service mingle is running, and starts at boot.")
    } else {
        let file = output::quoted(&layout.config_file().to_string_lossy());
        writeln!(text, "Start the agent with:\n  mingle agent --config {file}")
    };
    text
}
