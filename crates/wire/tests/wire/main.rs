//! Tests the wire protocol with captured traffic, malicious input and random values.

mod bodies;
mod ciphers;
mod differences;
mod envelopes;
mod golden;
mod hostile;
mod lenient;
mod limits;
mod messaging;
mod native;
mod packets;
mod properties;
mod released;
mod samples;
mod streams;
