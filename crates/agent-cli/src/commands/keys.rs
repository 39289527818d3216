//! The commands that list and change keys.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::io::{IsTerminal, Read};

use mingle::encryption::{AesGcm, Cipher as _};

use crate::api::keys::{ClusterKeysRequest, ClusterKeysView, RotationRequest, RotationStep};
use crate::api::{KeyView, KeysRequest, KeysView, StreamEvent};
use crate::commands::client::Client;
use crate::commands::{LONG_TIMEOUT, TIMEOUT, members_text};
use crate::exit::Failure;
use crate::output::{self, escape, printable};
use crate::settings::cli::{KeyArgs, KeysArgs, KeysCommand, RotateArgs};
use crate::settings::keys::{fingerprint, given};
use crate::text::counted;

const EVERYWHERE: &str = "/v1/cluster/keys";

/// Runs `mingle keys`.
pub fn keys(command: KeysCommand) -> Result<(), Failure> {
    let (kind, KeyArgs { key, force, keys: args }): (fn(String) -> KeysRequest, _) = match command {
        KeysCommand::Rotate(args) => return rotate(&args),
        KeysCommand::List(args) if args.everywhere => return everywhere(&args, None),
        KeysCommand::List(args) => return here(&args, None),
        KeysCommand::Install(args) => (KeysRequest::Install, args),
        KeysCommand::Use(args) => (KeysRequest::Use, args),
        KeysCommand::Remove(args) => (KeysRequest::Remove, args),
    };
    let key = read_key(key)?;
    let change = kind(key.clone());
    if args.everywhere {
        return everywhere(&args, Some(ClusterKeysRequest { change, force }));
    }
    if !force && let Some(danger) = danger(&args, &change, &key) {
        // Scripts for earlier versions have no --force.
        if std::io::stderr().is_terminal() {
            return Err(Failure::Failed(format!("{danger}, or use --force")));
        }
        output::warn(&danger);
    }
    here(&args, Some(&change))
}

/// Asks the members whether a change on this agent would cut it off. The change itself reports all other problems.
fn danger(args: &KeysArgs, change: &KeysRequest, key: &str) -> Option<String> {
    let key = given(key).map_or_else(|_| key.trim().to_ascii_lowercase(), |key| fingerprint(&key));
    let client = Client::new(&args.agent, LONG_TIMEOUT).ok()?;
    let own: KeysView = client.get("/v1/keys").ok()?;
    own.keys
        .iter()
        .skip(1)
        .find(|it| it.fingerprint == key)
        .filter(|_| !matches!(change, KeysRequest::Install(_)))?;
    client.get::<ClusterKeysView>(EVERYWHERE).ok()?.danger(change, &key, false)
}

fn here(args: &KeysArgs, request: Option<&KeysRequest>) -> Result<(), Failure> {
    let client = Client::new(&args.agent, TIMEOUT)?;
    let view: KeysView = match request {
        None => client.get("/v1/keys")?,
        Some(request) => client.post("/v1/keys", request)?,
    };
    if args.json {
        return output::print(&output::json(&view));
    }
    let mut text = keys_text(&view);
    if matches!(request, Some(KeysRequest::Use(_))) {
        text += "members without this key cannot read what the agent sends from now on\n";
    }
    if request.is_some() && view.file.is_none() {
        text += "without a keyring file this lasts until the agent stops\n";
    }
    output::print(&text)
}

fn everywhere(args: &KeysArgs, request: Option<ClusterKeysRequest>) -> Result<(), Failure> {
    let client = Client::new(&args.agent, LONG_TIMEOUT)?;
    let view: ClusterKeysView = match request {
        None => client.get(EVERYWHERE)?,
        Some(request) => client.post(EVERYWHERE, request)?,
    };
    output::print(&if args.json { output::json(&view) } else { cluster_text(&view) })?;
    match view.members.iter().filter(|member| member.error.is_some()).count() {
        0 => Ok(()),
        failed => {
            Err(Failure::Failed(format!("the key operation failed on {}", members_text(failed))))
        }
    }
}

fn cluster_text(ClusterKeysView { members }: &ClusterKeysView) -> String {
    let mut counts = BTreeMap::<_, (usize, usize)>::new();
    for (place, key) in members.iter().flat_map(|member| member.keys.iter().enumerate()) {
        let (holders, users) = counts.entry(key).or_default();
        (*holders, *users) = (*holders + 1, *users + usize::from(place == 0));
    }
    let (mut text, all) = (String::new(), members_text(members.len()));
    for (key, (holders, users)) in counts {
        let _ = writeln!(text, "{}  on {holders} of {all}, encrypts on {users}", escape(key));
    }
    for member in members {
        if let Some(why) = member.error.as_ref().or(member.warning.as_ref()) {
            let _ = writeln!(text, "{}: {}", escape(&member.name), printable(why));
        }
    }
    text
}

fn rotate(args: &RotateArgs) -> Result<(), Failure> {
    let client = Client::new(&args.agent, LONG_TIMEOUT)?;
    let request = RotationRequest { compromised: args.compromised, exclude: args.exclude.clone() };
    for event in client.post_for_events("/v1/cluster/keys/rotate", request)? {
        let StreamEvent::Rotation(step) = event? else { continue };
        let text = || step_text(&step) + &recipients_text(&step, args);
        output::write(&if args.json { output::json_line(&step) } else { text() })?;
        match (step.error, step.step.as_str()) {
            (Some(why), _) => return Err(Failure::Failed(printable(&why))),
            (None, "done") => return Ok(()),
            (None, _) => {}
        }
    }
    Err(Failure::Failed(
        "the agent stopped during the rotation; no member is locked out, so run the command again"
            .to_owned(),
    ))
}

fn step_text(
    RotationStep { step, key, members, missing, left, skipped, .. }: &RotationStep,
) -> String {
    let (key, members, is_done) = (escape(key), members_text(*members), step == "done");
    let mut text = match step.as_str() {
        "install" => format!("installed {key} on {members}\n"),
        "use" => format!("switched {members} to {key}\n"),
        "remove" => format!("removed {key} from {members}\n"),
        "done" => format!("{key} is now the only key; give new members a copy of a keyring file\n"),
        _ => String::new(),
    };
    for member in missing {
        let effect = if is_done { "locked out, now or after its restart: " } else { "" };
        let _ = writeln!(text, "{}: {effect}{}", escape(&member.name), printable(&member.error));
    }
    for name in left.iter().filter(|_| is_done) {
        let _ = writeln!(text, "{}: it has left, and needs the new key to come back", escape(name));
    }
    if is_done && !skipped.is_empty() {
        let count = members_text(skipped.len()).replace(' ', " expired ephemeral ");
        let names = output::list(skipped.iter().map(|name| escape(name)), 3);
        let _ = writeln!(text, "skipped {count} ({names}); any that still runs needs the new key");
    }
    text
}

/// Says who has the new key, if the rotation is meant to keep it from someone.
fn recipients_text(
    RotationStep { step, recipients, .. }: &RotationStep,
    args: &RotateArgs,
) -> String {
    if recipients.is_empty() || (!args.compromised && args.exclude.is_empty()) {
        return String::new();
    }
    // The list is complete, because the name that matters may be any of them.
    let all = |names: &[String]| output::list(names.iter().map(|name| escape(name)), usize::MAX);
    let count = members_text(recipients.len());
    let mut text = format!("sent the new key to {count}: {}\n", all(recipients));
    if args.exclude.is_empty() {
        text += "if one of these machines is lost or stolen, rotate again with --exclude NAME\n";
    } else if step == "done" {
        let _ = writeln!(text, "excluded and locked out: {}", all(&args.exclude));
    }
    text + "exclusion stops only an unattended machine; to evict a hostile one, use TLS and revoke \
            its certificate\n"
}

/// Returns the key from the command line, or from stdin for `-`.
fn read_key(text: String) -> Result<String, Failure> {
    if text != "-" {
        return Ok(text);
    }
    let refuse = |reason| Failure::Invalid(format!("the text on stdin is not a key: it {reason}"));
    let mut line = Vec::new();
    std::io::stdin().take(MAX_KEY).read_to_end(&mut line).map_err(|error| {
        refuse(format!("cannot be read ({}); write one line of base64", error.kind()))
    })?;
    let line = mingle::decode_text(&line).map_err(|error| refuse(error.to_string()))?;
    Ok(line.trim().to_owned())
}

/// Stop reading at this many bytes, which is far more than a key takes.
const MAX_KEY: u64 = 256;

fn keys_text(view: &KeysView) -> String {
    if view.keys.is_empty() {
        return "gossip encryption is off\n".to_owned();
    }
    let line = |(index, key): (usize, &KeyView)| {
        let what = match view.ciphers.first() {
            _ if index > 0 => "decrypts".to_owned(),
            Some(cipher) if cipher != AesGcm::NAME => format!("encrypts with {}", escape(cipher)),
            _ => format!("encrypts, {} so far", counted(view.sealed, "message")),
        };
        format!("{}  {} bits  {what}\n", escape(&key.fingerprint), key.bits)
    };
    let accepted = view.ciphers.iter().skip(1).map(|it| format!("also accepts {}\n", escape(it)));
    view.keys.iter().enumerate().map(line).chain(accepted).collect()
}
