# Generated. Change the file in ../_async, and run tools/blocking.py.
"""Runs a job that must succeed once in each period."""

import logging
from collections.abc import Callable

from .._clock import backoff, now, sleep
from .._http import Call
from .._values import Json
from .._waiting import complete, finish
from ..errors import Error, InvalidRequest, TooManyRequests, Unrecorded
from .lease import Lease

_LOG = logging.getLogger("mingle_client")
_TOO_OLD = ('"time_zone" is not a parameter', "expected number at 0; write it as 250ms or 2s")
"""The words with which mingle 0.3 refuses a calendar. Its code is the same as for a misspelled zone."""


class Job(Lease):
    """The lock of a job, whose holder reports its run."""

    def run(self, inquiry: Call, work: Callable[[Lease], object]) -> bool:
        job = self._inquire(inquiry)
        if job["done"]:
            return False
        self.__enter__()
        try:
            begun = self._report({"slot": job["slot"]})
            if begun["done"]:
                return False
            if job.get("warning"):
                _LOG.warning("%s", job["warning"])
            self._work(begun["slot"], work)
            return True
        finally:
            # Unlike the end of a block, this does not check the lease, because a recorded success counts.
            self._end()

    def _inquire(self, inquiry: Call) -> Json:
        end, pauses = now() + self._timeout, backoff()
        while True:
            try:
                return self._connection.json(inquiry)
            except InvalidRequest as error:
                if not any(words in error.detail for words in _TOO_OLD):
                    raise
                detail = "the agent is too old for periods of the calendar; update it to mingle 0.4, or give seconds"
                raise InvalidRequest(detail, error.status, error.code) from None
            except TooManyRequests:
                if (left := end - now()) <= 0:
                    raise
            sleep(min(next(pauses), left))

    def _work(self, slot: Json, work: Callable[[Lease], object]) -> None:
        self.check()
        try:
            complete(work(self))
        except BaseException:
            if not self.lost:
                finish(lambda: self._record(slot, succeeded=False))
            raise
        # The function may have returned early because it saw `lost`.
        self.check()
        if error := finish(lambda: self._record(slot, succeeded=True)):
            raise Unrecorded(f"the job has succeeded, but may be repeated because that was not recorded: {error}") from error

    def _record(self, slot: Json, *, succeeded: bool) -> Error | None:
        """Logs its error and returns it, so that it does not replace a cancellation or the error of the job."""
        try:
            if self._held.is_own:
                self._report({"slot": slot, "succeeded": succeeded})
        except Error as error:
            _LOG.warning("the result of the job was not recorded, so it may be repeated: %s", error)
            return error
        return None

    def _report(self, body: Json) -> Json:
        call = Call("POST", f"{self._path}/run", body=body)
        _, job = self._repeat(call, min(self._held.left(), self._connection.timeout))
        return job
