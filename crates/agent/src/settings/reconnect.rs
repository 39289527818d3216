use clap::Args;

/// The flag of all commands that follow the agent.
#[derive(Args)]
pub(crate) struct ReconnectArgs {
    /// Wait for the agent if it stops, hangs or has not started yet, and report the gap
    ///
    /// Without it, the command ends with 0 when the agent stops, and with 3 when the connection
    /// breaks or stays silent for 10 s. With it, the command warns on stderr, and prints a gap when
    /// the agent is back, because events may be missing. It reads the token file again each time.
    #[arg(long)]
    pub(crate) reconnect: bool,
}
