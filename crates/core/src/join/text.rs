//! Addresses as text in files that programs read and write with serde.

use std::fmt::Display;
use std::str::FromStr;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::addresses::bind::BindAddress;
use crate::addresses::join_address::JoinAddress;
use crate::join::advertise::Advertise;

macro_rules! as_text {
    ($($address:ty),+) => {$(
        impl Serialize for $address {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $address {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                parse(deserializer)
            }
        }
    )+};
}

as_text!(Advertise, BindAddress, JoinAddress);

fn parse<'de, D: Deserializer<'de>, A: FromStr<Err: Display>>(
    deserializer: D,
) -> Result<A, D::Error> {
    String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads an address from JSON and writes it again.
    fn round<A: Serialize + for<'de> Deserialize<'de>>(json: &str) -> Result<String, String> {
        let address: A = serde_json::from_str(json).map_err(|error| error.to_string())?;
        Ok(serde_json::to_string(&address).expect("it is text"))
    }

    #[test]
    fn addresses_are_text_in_files() {
        let seed = "\"db.example.org:7946\"";
        assert_eq!(round::<JoinAddress>(seed).as_deref(), Ok(seed));
        let bind = "\"10.0.0.1:7946\"";
        assert_eq!(round::<BindAddress>(bind).as_deref(), Ok(bind));
        assert_eq!(round::<Advertise>(bind).as_deref(), Ok(bind));
        let without_port = "\"[fd77::2:7946]\"";
        assert_eq!(round::<Advertise>(without_port).as_deref(), Ok(without_port));
        assert!(round::<BindAddress>("\"10.0.0.0/8\"").is_err());
    }
}
