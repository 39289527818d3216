//! Gives the errors of the libraries their codes.

use mingle::error::MetaError;
use mingle::join::NotJoined;
use mingle::serf::MessageError;
use mingle_council::Error as CouncilError;
use mingle_store::{HoldError, WriteError};

use super::{Code, Error};

impl From<NotJoined> for Error {
    fn from(error: NotJoined) -> Self {
        Self::new(Code::NotJoined, error.to_string())
    }
}

impl From<MessageError> for Error {
    fn from(error: MessageError) -> Self {
        let code =
            if error == MessageError::Stopped { Code::Conflict } else { Code::InvalidRequest };
        Self::new(code, error.to_string())
    }
}

impl From<WriteError> for Error {
    fn from(error: WriteError) -> Self {
        let code = match error {
            WriteError::Full(_) => Code::StoreFull,
            WriteError::Unconfirmed(HoldError::Disk { .. }) => Code::DiskFailed,
            WriteError::Unconfirmed(_) => Code::Unconfirmed,
            WriteError::Closed => Code::Stopping,
            _ => Code::InvalidRequest,
        };
        Self::new(code, error.to_string())
    }
}

impl From<mingle_services::Error> for Error {
    fn from(error: mingle_services::Error) -> Self {
        match error {
            mingle_services::Error::Tag(MetaError::OpaqueMeta) => Self::new(
                Code::TagsDisabled,
                "services are announced in a tag; restart the agent without --delegate none",
            ),
            mingle_services::Error::Tag(MetaError::Stopped | MetaError::Request(_)) => {
                Self::new(Code::Stopping, error.to_string())
            }
            mingle_services::Error::NoAddress(_) => {
                Self::invalid(format!("{error} with address=IP"))
            }
            _ => Self::invalid(error.to_string()),
        }
    }
}

impl From<CouncilError> for Error {
    fn from(error: CouncilError) -> Self {
        let code = match error {
            CouncilError::Ttl(_)
            | CouncilError::Period(_)
            | CouncilError::Length
            | CouncilError::Voters { .. } => Code::InvalidRequest,
            CouncilError::Busy(_) => Code::LockHeld,
            CouncilError::Lost => Code::LeaseLost,
            CouncilError::NotInGroup { .. } => Code::NotInGroup,
            CouncilError::Exists { .. } => Code::CouncilExists,
            CouncilError::Member { .. } => Code::VoterRefused,
            CouncilError::WouldLoseMajority { .. } => Code::WouldLoseMajority,
            CouncilError::NotJoined => Code::NotJoined,
            CouncilError::MembersMissing { .. } => Code::Conflict,
            CouncilError::Closed => Code::Stopping,
            CouncilError::NoCouncil => Code::NoCouncil,
            CouncilError::NoMajority { .. } => Code::NoMajority,
            CouncilError::TimedOut | CouncilError::Unfinished(_) => Code::Undecided,
            CouncilError::SeveralCouncils { .. } => Code::SeveralCouncils,
            CouncilError::Outdated { .. }
            | CouncilError::NoCalendars { .. }
            | CouncilError::NeedsUpgrade { .. } => Code::VoterOutdated,
            CouncilError::OtherZone { .. } => Code::OtherTimeZone,
            CouncilError::ClocksDisagree { .. } => Code::ClocksDisagree,
            CouncilError::Full | CouncilError::TooManyJobs => Code::CouncilFull,
            _ => Code::Unavailable,
        };
        Self::new(code, error.to_string())
    }
}
