//! Opens connections, and marks the errors that prove that a request was not sent.

use std::fmt;
use std::sync::Arc;

use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{ConnectionDetails, Connector, NextTimeout};
use ureq::{Agent, Error};

/// Returns a client that opens its connections with this connector.
pub(super) fn agent(config: Config, connector: impl Connector) -> Agent {
    Agent::with_parts(config, Dial(connector), Deferred)
}

/// Returns the cause of an error, and `false` if the agent cannot have received the request.
pub(super) fn cause(error: Error) -> (Error, bool) {
    match error {
        Error::Other(other) => match other.downcast::<NotSent>() {
            Ok(not_sent) => (not_sent.0, false),
            Err(other) => (Error::Other(other), true),
        },
        error => (error, true),
    }
}

#[derive(Debug)]
struct NotSent(Error);

impl fmt::Display for NotSent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for NotSent {}

/// Leaves lookups to [`Dial`]. ureq would repeat them for each request, so an outage of DNS would end a
/// lease whose connection still works.
#[derive(Debug)]
struct Deferred;

impl Resolver for Deferred {
    fn resolve(&self, _: &Uri, _: &Config, _: NextTimeout) -> Result<ResolvedSocketAddrs, Error> {
        Ok(self.empty())
    }
}

#[derive(Debug)]
struct Dial<C>(C);

impl<C: Connector> Connector for Dial<C> {
    type Out = C::Out;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        chained: Option<()>,
    ) -> Result<Option<C::Out>, Error> {
        let connected = resolve(details).and_then(|details| self.0.connect(&details, chained));
        connected.map_err(|error| Error::Other(Box::new(NotSent(error))))
    }
}

fn resolve<'a>(details: &ConnectionDetails<'a>) -> Result<ConnectionDetails<'a>, Error> {
    let found = DefaultResolver::default().resolve(details.uri, details.config, details.timeout);
    Ok(ConnectionDetails {
        addrs: found.map_err(|error| match error {
            Error::Io(_) => Error::HostNotFound,
            error => error,
        })?,
        current_time: Arc::clone(&details.current_time),
        run_connector: Arc::clone(&details.run_connector),
        register_shutdown: Arc::clone(&details.register_shutdown),
        ..*details
    })
}
