//! The settings of gossip over WebSocket.

use std::path::{Path, PathBuf};

use clap::Args;
use mingle::Resolver;
use mingle::transport::unstable::Authority;
use mingle::transport::{Identity, Tcp, Tls, Tokens, Url, WebSocket};

use crate::exit::Failure;
use crate::settings::access;
use crate::settings::heading;
use crate::settings::tokens::Token;

/// The URL of a member, and what is needed to dial others.
#[derive(Clone, Debug, Args)]
pub struct WebSocketArgs {
    /// URL at which others reach this member, for --transport websocket
    ///
    /// For example https://web-1.example.org/gossip. The URL may use any path and pass through a
    /// proxy, but must always reach this agent's --bind address. With an http:// URL, only gossip
    /// encryption protects the traffic. Members join with such URLs too, or with
    /// srv+https://NAME/PATH.
    #[arg(
        long,
        value_name = "URL",
        env = "MINGLE_WEBSOCKET_URL",
        help_heading = heading::GOSSIP,
        hide_short_help = true
    )]
    websocket_url: Option<String>,
    /// File containing the token with which members authenticate
    ///
    /// A token on a second line is also accepted, which allows rotation without downtime. "mingle
    /// reload" rereads the file.
    #[arg(
        long,
        value_name = "FILE",
        env = "MINGLE_WEBSOCKET_TOKEN_FILE",
        help_heading = heading::GOSSIP,
        hide_short_help = true
    )]
    websocket_token_file: Option<PathBuf>,
    /// HTTP proxy for outgoing gossip connections, such as http://10.0.0.9:3128/
    ///
    /// The variables http_proxy and https_proxy have no effect on gossip.
    #[arg(
        long,
        value_name = "URL",
        env = "MINGLE_WEBSOCKET_PROXY",
        hide_env_values = true,
        help_heading = heading::GOSSIP,
        hide_short_help = true
    )]
    websocket_proxy: Option<String>,
}

/// A WebSocket transport that is ready to start.
#[derive(Clone, Debug)]
pub struct WebSocketSettings {
    url: Url,
    tokens: Tokens,
    token_file: Option<PathBuf>,
    proxy: Option<Url>,
    /// The certificate with which the agent itself serves HTTPS.
    pub identity: Option<Identity>,
    /// The authority of the URLs, if there is no identity that has one.
    pub authority: Option<Authority>,
    resolver: Resolver,
}

impl WebSocketArgs {
    /// Returns the first flag that was given.
    pub fn flag(&self) -> Option<&'static str> {
        let flags = [
            ("--websocket-url", self.websocket_url.is_some()),
            ("--websocket-token-file", self.websocket_token_file.is_some()),
            ("--websocket-proxy", self.websocket_proxy.is_some()),
        ];
        flags.into_iter().find(|(_, is_given)| *is_given).map(|(flag, _)| flag)
    }
}

impl WebSocketSettings {
    pub fn new(
        args: &WebSocketArgs,
        identity: Option<Identity>,
        authority: Option<&Path>,
        resolver: Resolver,
    ) -> Result<Self, Failure> {
        let url = |flag: &str, text: &Option<String>| {
            let url = text.as_deref().map(str::parse::<Url>).transpose();
            url.map_err(|error| Failure::Invalid(format!("{flag} {error}")))
        };
        let own = url("--websocket-url", &args.websocket_url)?.ok_or_else(|| {
            let why = "--transport websocket needs --websocket-url, the URL at which others reach this agent";
            Failure::Invalid(why.to_owned())
        })?;
        let token_file = args.websocket_token_file.clone();
        let tokens = token_file.as_deref().map(Token::read_two).transpose()?;
        let authority = authority.filter(|_| identity.is_none()).map(Authority::read).transpose();
        Ok(Self {
            url: own,
            tokens: Tokens::new(tokens.unwrap_or_default()),
            token_file,
            proxy: url("--websocket-proxy", &args.websocket_proxy)?,
            identity,
            authority: authority.map_err(|error| access::failure(&error))?,
            resolver,
        })
    }

    /// Returns the transport without a listener.
    pub fn transport(&self) -> WebSocket {
        let mut transport =
            WebSocket::new(self.url.clone()).tokens(&self.tokens).resolver(self.resolver.clone());
        if let Some(proxy) = &self.proxy {
            transport = transport.proxy(proxy.clone());
        }
        match (&self.identity, &self.authority) {
            (Some(identity), _) => transport.identity(identity.clone()),
            (None, Some(authority)) => transport.trusting(authority.clone()),
            (None, None) => transport,
        }
    }

    /// Returns the transport with this listener.
    pub fn listen(self, listener: Tcp) -> WebSocket {
        let transport = self.transport();
        match self.identity {
            Some(identity) => transport.listen(Tls::new(listener, identity)),
            None => transport.listen(listener),
        }
    }

    pub(crate) const fn has_token(&self) -> bool {
        self.token_file.is_some()
    }

    /// Reads the tokens again. Returns `true` if they have changed.
    pub fn reload(&self) -> Result<bool, Failure> {
        let Some(path) = &self.token_file else { return Ok(false) };
        Ok(self.tokens.replace(Token::read_two(path)?))
    }
}
