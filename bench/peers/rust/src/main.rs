//! `crowd --system NAME`: runs many nodes of one system in one process. The driver sends commands
//! on standard input; `bench/peers/README.md` describes them.

mod board;
mod broadcast;
mod crowd;
mod percentile;
mod place;
mod pour;
mod protocol;
mod systems;
mod versions;

use std::io;

use clap::{Parser, ValueEnum};
use systems::chitchat::Chitchat;
use systems::foca::Foca;
use systems::kinship::Kinship;
use systems::memberlist::Memberlist;
use systems::mingle::Mingle;
use systems::raw::Raw;
#[cfg(feature = "full")]
use systems::transport::{self, Transport};
use tokio::runtime::{Builder, Runtime};

/// Run many nodes of one system, controlled over standard input and output.
#[derive(Debug, Parser)]
struct Arguments {
    /// System whose nodes are run.
    #[arg(long)]
    system: Name,
    /// Second byte of all addresses, so that several crowds can run at the same time in tests.
    #[arg(long, default_value_t = 77)]
    network: u8,
    /// Transport of mingle's nodes.
    #[cfg(feature = "full")]
    #[arg(long, value_enum, default_value_t)]
    transport: Transport,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Name {
    Mingle,
    Foca,
    Memberlist,
    Chitchat,
    Kinship,
    /// Two plain sockets, to measure the limits of the machine.
    Raw,
}

fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    #[cfg(feature = "full")]
    transport::CHOSEN.get_or_init(|| arguments.transport);
    let Arguments { system, network, .. } = arguments;
    let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    match system {
        Name::Mingle => serve::<Mingle>(&runtime, network),
        Name::Foca => serve::<Foca>(&runtime, network),
        Name::Memberlist => serve::<Memberlist>(&runtime, network),
        Name::Chitchat => serve::<Chitchat>(&runtime, network),
        Name::Kinship => serve::<Kinship>(&runtime, network),
        Name::Raw => serve::<Raw>(&runtime, network),
    }
}

fn serve<S: systems::System>(runtime: &Runtime, network: u8) -> anyhow::Result<()> {
    protocol::serve::<S>(runtime, network, io::stdin().lock(), io::stdout().lock())
}
