//! `mingle services`, `mingle owner`, and `mingle why` for a service.

use std::fmt::Write as _;

use mingle_services::Status;
use serde::Serialize;

use crate::api::StreamEvent;
use crate::api::services::{
    CheckView, CheckedView, InstanceView, OfferView, ReportRequest, ServiceView,
};
use crate::commands::client::{Client, encode, gap_json, gap_line};
use crate::commands::format::Template;
use crate::commands::{TIMEOUT, too_old};
use crate::exit::Failure;
use crate::output::{self, cell, printable};
use crate::settings::services::arguments::{
    Health, IdArgs, OfferArgs, OwnerArgs, ServicesArgs, ServicesCommand,
};

/// Runs `mingle services`.
pub fn services(args: ServicesArgs) -> Result<(), Failure> {
    if let Some(command) = args.command {
        return own(command);
    }
    match list(&args, "&hosts") {
        // An agent of mingle 0.3 refuses the parameter.
        Err(Failure::Refused { status: 400, .. }) => list(&args, ""),
        result => result,
    }
}

fn list(args: &ServicesArgs, hosts: &str) -> Result<(), Failure> {
    let ServicesArgs { name, healthy, tag, format, watch, reconnect, of, .. } = args;
    let mut path = "services".to_owned();
    if let Some(name) = name {
        let tag = tag.as_ref().map(|tag| format!("&tag={}", encode(tag))).unwrap_or_default();
        let _ = write!(path, "/{name}?healthy={healthy}{tag}{hosts}");
    }
    let client = Client::new(&of.agent, TIMEOUT)?.reconnecting(reconnect);
    if *watch {
        return client.print_events(&format!("/v1/watch/{path}"), |event| match event {
            StreamEvent::Services(all) if of.json => Some(output::json_line(&all)),
            StreamEvent::Instances(all) if of.json => Some(output::json_line(&all)),
            StreamEvent::Services(all) => Some(services_text(&all) + "\n"),
            StreamEvent::Instances(all) => Some(instances_text(&all) + "\n"),
            StreamEvent::Gap(gap) => Some(if of.json { gap_json(gap) } else { gap_line(gap) }),
            _ => None,
        });
    }
    if reconnect.reconnect {
        return Err(Failure::Invalid("--reconnect needs --watch; add that".to_owned()));
    }
    let path = format!("/v1/{path}");
    let Some(name) = name else {
        let template = format.as_deref().map(Template::new).transpose()?;
        return print(of, &client.get::<Vec<_>>(&path)?, |all| {
            template.as_ref().map_or_else(|| services_text(all), |it| it.lines(all))
        });
    };
    let template = format.as_deref().map(Template::new).transpose()?;
    let all: Vec<_> = client.get(&path)?;
    print(of, &all, |all| {
        template.as_ref().map_or_else(|| instances_text(all), |it| it.lines(all))
    })?;
    let which = if *healthy || tag.is_some() { "such " } else { "" };
    let none = || {
        Failure::Failed(format!(
            "{name} has no {which}instance; \"mingle services\" lists all services"
        ))
    };
    all.first().map(drop).ok_or_else(none)
}

/// Runs `mingle owner`.
pub fn owner(args: &OwnerArgs) -> Result<(), Failure> {
    let OwnerArgs { service, key, count, format, of } = args;
    let template = format.as_deref().map(Template::new).transpose()?;
    let path = format!("/v1/services/{service}/owners?key={}&count={count}", encode(key));
    let owners: Vec<InstanceView> = match Client::new(&of.agent, TIMEOUT)?.get(&path) {
        Err(Failure::Refused { status: 404, .. }) => return Err(too_old("owners", "0.4")),
        result => result?,
    };
    // Scripts compare the output with their own name, and would miss a warning or an exit code.
    if owners.iter().any(|it| it.last_known) {
        let sentence = "this agent is partitioned, and the others may have chosen new owners; check its \
             network";
        return Err(Failure::Failed(sentence.to_owned()));
    }
    print(of, &owners, |all| {
        template.as_ref().map_or_else(|| owners_text(all), |it| it.lines(all))
    })?;
    let remedy = format!("see \"mingle services {service}\"");
    if owners.is_empty() {
        return Err(Failure::Failed(format!(
            "{service} has no healthy instance with an IP address, or does not exist; {remedy}"
        )));
    }
    if owners.len() < usize::from(*count) {
        output::warn(&format!("the key has only {} of {count} owners; {remedy}", owners.len()));
    }
    Ok(())
}

fn own(command: ServicesCommand) -> Result<(), Failure> {
    let client = |of: &OfferArgs| Client::new(&of.agent, TIMEOUT);
    let path = |id: &str, rest: &str| format!("/v1/offers/{}{rest}", encode(id));
    let (offer, of): (OfferView, _) = match command {
        ServicesCommand::Own(of) => {
            let all: Vec<OfferView> = client(&of)?.get("/v1/offers")?;
            let none = || "No services are registered on this agent.\n".to_owned();
            return print(&of, &all, |all| {
                all.iter().map(offer_text).reduce(|a, b| a + &b).unwrap_or_else(none)
            });
        }
        ServicesCommand::Remove(IdArgs { id, of }) => {
            let offer: OfferView = client(&of)?.delete(&path(&id, ""))?;
            return print(&of, &offer, |offer| format!("removed {}\n", cell(&offer.id)));
        }
        ServicesCommand::Add { service, of } => {
            let before: Vec<OfferView> = client(&of)?.get("/v1/offers")?;
            let offer: OfferView = client(&of)?.post("/v1/offers", &service.given)?;
            if let Some(old) =
                before.iter().find(|it| it.id == offer.id && it.endpoint() != offer.endpoint())
            {
                let (id, old) = (cell(&old.id), old.endpoint());
                output::warn(&format!(
                    "this replaces {id} at {old}; to register both, give one an id="
                ));
            }
            (offer, of)
        }
        ServicesCommand::Drain(IdArgs { id, of }) => {
            (client(&of)?.put(&path(&id, "/drain"), &[])?, of)
        }
        ServicesCommand::Resume(IdArgs { id, of }) => {
            (client(&of)?.delete(&path(&id, "/drain"))?, of)
        }
        ServicesCommand::Report { service: IdArgs { id, of }, status, output } => {
            let status = Some(match status {
                Health::Passing => Status::Passing,
                Health::Warning => Status::Warning,
                Health::Critical => Status::Critical,
            });
            let offer: OfferView =
                client(&of)?.post(&path(&id, "/report"), ReportRequest { status, output })?;
            // It runs from timers, which mail any output.
            return print(&of, &offer, |_| String::new());
        }
    };
    if !offer.saved {
        output::warn("the agent has no --state, so this change is lost when the agent stops");
    }
    print(&of, &offer, offer_text)
}

fn print<T: Serialize>(
    of: &OfferArgs,
    value: &T,
    text: impl Fn(&T) -> String,
) -> Result<(), Failure> {
    output::print(&if of.json { output::json(value) } else { text(value) })
}

const CUT_OFF: &str =
    "This agent is partitioned, so it shows the last known status of some instances.\n";

fn services_text(all: &[ServiceView]) -> String {
    if all.is_empty() {
        return "No services are registered. Register one with \"mingle services add web:8080\".\n"
            .to_owned();
    }
    let row = |it: &ServiceView| {
        let counts =
            [it.passing, it.warning, it.draining, it.critical].map(|count| count.to_string());
        [&[cell(&it.name)][..], &counts, &[tags(&it.tags)]].concat()
    };
    let header =
        ["SERVICE", "PASSING", "WARNING", "DRAINING", "CRITICAL", "TAGS"].map(str::to_owned);
    let note = if all.iter().any(|it| it.last_known > 0) { CUT_OFF } else { "" };
    output::table(&header, &Vec::from_iter(all.iter().map(row))) + note
}

fn instances_text(all: &[InstanceView]) -> String {
    instances_table(all, "TAGS", |instance| tags(&instance.tags))
}

fn owners_text(all: &[InstanceView]) -> String {
    instances_table(all, "ZONE", |instance| tags(instance.zone.as_slice()))
}

/// Returns a table of instances with this last column.
fn instances_table(
    all: &[InstanceView],
    heading: &str,
    last: fn(&InstanceView) -> String,
) -> String {
    let row = |it: &InstanceView| {
        let InstanceView { address, status, member, id, weight, .. } = it;
        vec![cell(address), cell(status), cell(member), cell(id), weight.to_string(), last(it)]
    };
    let header = ["ADDRESS", "STATUS", "MEMBER", "ID", "WEIGHT", heading].map(str::to_owned);
    let note = if all.iter().any(|it| it.last_known) { CUT_OFF } else { "" };
    output::table(&header, &Vec::from_iter(all.iter().map(row))) + note
}

fn tags(tags: &[String]) -> String {
    if tags.is_empty() {
        "-".to_owned()
    } else {
        Vec::from_iter(tags.iter().map(|it| cell(it))).join(",")
    }
}

fn offer_text(offer: &OfferView) -> String {
    let (OfferView { id, status, checks, .. }, address) = (offer, offer.endpoint());
    format!("{} at {address} is {}\n{}", cell(id), printable(status), checks_text(checks))
}

/// Returns the text of `mingle why` for a service.
pub(super) fn why_text(all: &[CheckedView]) -> String {
    let one = |CheckedView { instance, checks, unknown }: &CheckedView| {
        let InstanceView { id, member, address, status, reason, .. } = instance;
        let reason = reason.as_ref().map(|it| format!(": {}", printable(it))).unwrap_or_default();
        let details = match (checks, unknown) {
            (Some(checks), _) => checks_text(checks),
            (None, why) => {
                format!("  its checks are unknown: {}\n", printable(why.as_deref().unwrap_or("-")))
            }
        };
        format!(
            "{} on {} at {address} is {}{reason}\n{details}",
            cell(id),
            cell(member),
            printable(status)
        )
    };
    all.iter().map(one).collect()
}

fn checks_text(checks: &[CheckView]) -> String {
    /// The most lines to show of an output. JSON has all.
    const LINES: usize = 5;
    let mut text = if checks.is_empty() { "  it has no check\n".to_owned() } else { String::new() };
    for CheckView { id, kind, of_node, status, since, output } in checks {
        let whose = if *of_node { format!(" {id} of the node") } else { String::new() };
        let line = format!("{kind} check{whose}: {status} since {since}");
        let _ = writeln!(text, "  {}", printable(&line));
        for line in output.lines().take(LINES) {
            let _ = writeln!(text, "    {}", output::without_end(&printable(line), 200));
        }
    }
    text
}
