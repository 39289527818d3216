use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{ArgAction, Args};

use crate::settings::endpoint;
use crate::settings::heading;

/// HTTP interface of an agent.
#[derive(Args)]
pub struct HttpArgs {
    /// Serve the HTTP API and web UI on this address, as IP:PORT or unix:PATH [default:
    /// 127.0.0.1:7374]
    ///
    /// An IP alone means port 7374, and :PORT means every address. If other machines can reach the
    /// address, the agent starts only with --http-token-file, and with TLS or --http-insecure. On a
    /// loopback address without a token, every user of this machine can control the agent. Only the
    /// agent's user and root can open a unix socket.
    ///
    /// The other commands read the same environment variable to find the agent.
    #[arg(long, value_name = "ADDR", env = endpoint::VARIABLE, help_heading = heading::HTTP)]
    pub http: Option<String>,
    /// Also serve the HTTP API on a Unix socket at this path
    ///
    /// Only the agent's user and root can open the socket. It needs the same tokens as --http, and
    /// never uses TLS. `mingle init` sets it up for the commands on this machine.
    #[arg(
        long,
        value_name = "PATH",
        env = "MINGLE_HTTP_SOCKET",
        hide_short_help = true,
        help_heading = heading::HTTP
    )]
    pub http_socket: Option<PathBuf>,
    /// Also serve metrics on this address, without a token and without the rest of the API
    ///
    /// An IP alone means port 9374, :PORT means every address, and a port alone means the loopback
    /// address. The address serves /metrics, /healthz, /readyz and /v1/targets?agents over plain
    /// HTTP. Anyone who can reach it sees the names of members, services and jobs.
    #[arg(
        long,
        value_name = "ADDR",
        env = "MINGLE_METRICS",
        value_parser = metrics_address,
        hide_short_help = true,
        help_heading = heading::HTTP
    )]
    pub metrics: Option<SocketAddr>,
    /// Require HTTP clients to send a token from this file
    ///
    /// The file holds one line of 16 to 256 printable characters, for example from `mingle keygen`.
    /// Such a token grants full access. To restrict a token, write lines such as "read TOKEN", with
    /// the scope metrics, read, write or admin. Further words name a token and limit it to prefixes,
    /// as in "write TOKEN name=shop kv=default/shop/ service=shop lock=shop/ event=shop-".
    ///
    /// The file must not be world-readable. Clients send the token as a bearer token, or as the
    /// basic authentication password. /healthz and /readyz need no token. `mingle reload` applies
    /// new tokens.
    #[arg(long, value_name = "FILE", env = "MINGLE_HTTP_TOKEN_FILE", help_heading = heading::HTTP)]
    pub http_token_file: Option<PathBuf>,
    /// Log each change that a client requests, and each rejection
    ///
    /// A line has the token's name, the peer, the operation, the resource and the result, but no
    /// value or secret. The lines have the target mingle::audit, and appear at every log level.
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_value_t = false,
        default_missing_value = "true",
        action = ArgAction::Set,
        env = "MINGLE_AUDIT_LOG",
        hide_short_help = true,
        help_heading = heading::HTTP
    )]
    pub audit_log: bool,
    /// Serve HTTPS with the certificates in this PEM file
    ///
    /// Requires --http-tls-key. The agent does not start with an expired certificate. It warns from
    /// 7 days before expiry, and `mingle reload` applies a renewed certificate.
    #[arg(
        long,
        value_name = "FILE",
        env = "MINGLE_HTTP_TLS_CERT",
        hide_short_help = true,
        help_heading = heading::HTTP
    )]
    pub http_tls_cert: Option<PathBuf>,
    /// Private key for --http-tls-cert, in a PEM file
    ///
    /// The file must not be world-readable.
    #[arg(
        long,
        value_name = "FILE",
        env = "MINGLE_HTTP_TLS_KEY",
        hide_short_help = true,
        help_heading = heading::HTTP
    )]
    pub http_tls_key: Option<PathBuf>,
    /// Also accept requests for this host name (repeatable)
    ///
    /// By default the agent accepts requests for localhost and loopback addresses, and for all IP
    /// addresses if other machines can reach it. Requests for other names get status 403, which
    /// prevents DNS rebinding attacks.
    #[arg(
        long,
        value_name = "HOST",
        env = "MINGLE_HTTP_ALLOWED_HOST",
        value_delimiter = ',',
        hide_short_help = true,
        help_heading = heading::HTTP
    )]
    pub(crate) http_allowed_host: Vec<String>,
    /// Serve other machines without TLS, in a trusted network
    ///
    /// The token is still required. Anyone who can read the traffic sees it.
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_value_t = false,
        default_missing_value = "true",
        action = ArgAction::Set,
        env = "MINGLE_HTTP_INSECURE",
        hide_short_help = true,
        help_heading = heading::HTTP
    )]
    pub http_insecure: bool,
}

pub(super) fn metrics_address(text: &str) -> Result<SocketAddr, String> {
    endpoint::beside(text, 9374)
}
