use clap::Args;

/// The flag of all commands that follow the agent.
#[derive(Args)]
pub struct ReconnectArgs {
    /// Keep reconnecting while the agent is unavailable, and report gaps
    ///
    /// By default, the command exits with 0 when the agent stops, and with 3 when the connection
    /// breaks or is silent for 10 s. With --reconnect, the command warns on stderr and waits, even
    /// for an agent that has not started yet. After reconnecting, it prints a gap marker, because
    /// events may be missing. Each attempt rereads the token file.
    #[arg(long)]
    pub reconnect: bool,
}
