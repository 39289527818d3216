"""All errors of the client. Each code of the agent's HTTP interface has a class."""

import re
from typing import ClassVar

from ._values import Receipt


class Error(Exception):
    """The base of all errors. The text says what is wrong, and what to change."""


class Misconfigured(Error):
    """The address, the token file or the certificate of the client cannot be used."""


class Unreachable(Error, ConnectionError):
    """No agent has answered. It may still carry out a change."""


class Undelivered(Error):
    """Some members did not confirm an event. The others have it."""

    def __init__(self, receipt: Receipt) -> None:
        super().__init__(receipt)
        self.receipt = receipt

    def __str__(self) -> str:
        return f"members did not confirm the event: {self.receipt.missing}"


class Unrecorded(Error):
    """A job has succeeded, but the council did not confirm its record. Another caller may repeat the job."""


class SyncWarning(RuntimeWarning):
    """A read may lack entries or return stale ones, because the agent has not finished its first sync."""


class Refused(Error):
    """The agent has refused a request. It has this class itself if the client does not know the code."""

    _by_code: ClassVar[dict[str, type["Refused"]]] = {}

    def __init__(self, detail: str, status: int, code: str | None) -> None:
        super().__init__(detail, status, code)
        self.detail, self.status, self.code = detail, status, code

    def __init_subclass__(cls) -> None:
        Refused._by_code.setdefault(re.sub("(?<!^)(?=[A-Z])", "_", cls.__name__).lower(), cls)

    def __str__(self) -> str:
        return self.detail

    @staticmethod
    def of(detail: str, status: int, code: str | None) -> "Refused":
        """Returns the error with the class of its code."""
        return Refused._by_code.get(code or "", Unavailable if status == 503 else Refused)(detail, status, code)


class Unavailable(Refused):
    """The base of all errors with the status 503. The same request may succeed later."""


class InvalidRequest(Refused):
    """A parameter, a header, a name or a value is invalid, or the request has `Content-Range`."""


class InvalidBody(Refused):
    """The body is incomplete, or is not the JSON that the path takes."""


class Unauthorized(Refused):
    """The token is missing or wrong."""


class MissingScope(Refused):
    """The scope of the token does not allow this request."""


class ForeignSite(Refused):
    """`Host`, `Origin` or `Sec-Fetch-Site` shows that the request comes from another site."""


class UnknownPath(Refused):
    """The agent has nothing at this path."""


class UnknownMember(Refused):
    """The agent knows no member with this name."""


class UnknownStore(Refused):
    """The agent has no store with this name."""


class UnknownKey(Refused):
    """The store has no such key."""


class UnknownService(Refused):
    """No member offers a service with this name, or this agent has no such service or check."""


class NoMatchingMember(Refused):
    """No member matches the filters of a query."""


class MethodNotAllowed(Refused):
    """The path needs another method."""


class Conflict(Refused):
    """The agent cannot do this in its present state, and no other code fits."""


class AlreadyLeaving(Refused):
    """The agent is leaving already."""


class TagsDisabled(Refused):
    """The agent runs with `--delegate none`."""


class QueryClosed(Refused):
    """The query has an answer already, or its time is over."""


class CouncilExists(Refused):
    """The cluster has a council already."""


class VoterRefused(Refused):
    """A member cannot be added or removed as a voter, or a voter does not answer."""


class WouldLoseMajority(Refused):
    """Too few of the new voters take part."""


class NotInGroup(Refused):
    """The agent lacks the tag that the candidates of an election need."""


class LeaseLost(Refused):
    """The lease has ended."""


class BodyTooLarge(Refused):
    """The body is too long."""


class UnsupportedMediaType(Refused):
    """A POST request has no `Content-Type: application/json`."""


class InvalidSetting(Refused):
    """An encryption key or a setting is invalid."""


class LockHeld(Refused):
    """Another client holds the lock."""


class DiskFailed(Refused):
    """The agent cannot write to its disk. The write stays in memory and spreads."""


class Unresponsive(Unavailable):
    """The thread that runs the protocol does not respond."""


class NotJoined(Unavailable):
    """The agent has seeds, but none has answered yet, and no member has joined it."""


class StoreBehind(Unavailable):
    """A store is behind, because it is still being pulled or other agents have far more data than fits here."""


class Resting(Unavailable):
    """The agent kept failing and returning, and stays out of the cluster until its network works."""


class AddressLost(Unavailable):
    """The machine no longer has the address that the agent advertises."""


class Stopping(Unavailable):
    """The agent is leaving or stopping."""


class TooManyRequests(Unavailable):
    """Too many requests or streams of this kind are in progress."""


class NoCouncil(Unavailable):
    """The agent knows no council."""


class NoMajority(Unavailable):
    """The agent reaches no majority of the voters."""


class Undecided(Unavailable):
    """The voters answer, but have not decided in time. The request may still take effect."""


class SeveralCouncils(Unavailable):
    """Clusters with separate councils have merged."""


class CouncilFull(Unavailable):
    """The council has too many holders and waiters, or too many jobs."""


class TimedOut(Refused):
    """The request took longer than 60 s."""


class Unconfirmed(Refused):
    """Too few members confirmed a write. It stays and spreads."""


class StoreFull(Refused):
    """The store has no room for the entry."""


class VoterOutdated(Refused):
    """A voter runs a version of mingle that does not know this request."""


class UnknownJob(Refused):
    """The council knows no job with this name."""


class OtherTimeZone(Refused):
    """The job has another time zone."""


class ClocksDisagree(Unavailable):
    """The clocks of the voters are too far apart to choose the slot of a job."""
