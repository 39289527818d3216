import asyncio
import subprocess
import sys

import pytest
from conftest import held, outcomes, until

from mingle_client import AsyncClient, LeaseLost, LockHeld, errors

YEAR = 366 * 86400


def never(_):
    pytest.fail("the job has run")


def test_a_job_runs_until_it_has_succeeded(mingle_agent, client):
    zone, leases = {"time_zone": "Europe/Berlin"}, []
    with pytest.raises(ZeroDivisionError):
        client.once_per("job", "month", lambda _: 1 / 0, **zone)
    assert (outcomes(mingle_agent), held(mingle_agent)) == (["failed"], [])
    assert client.once_per("job", "month", leases.append, **zone) is True
    assert client.once_per("job", "month", never, **zone) is False
    assert (len(leases), outcomes(mingle_agent), held(mingle_agent)) == (1, ["succeeded"], [])
    with pytest.raises(errors.OtherTimeZone):
        client.once_per("job", "month", never, time_zone="Asia/Tokyo")
    with pytest.raises(errors.InvalidRequest, match="Nowhere"):
        client.once_per("job", "month", never, time_zone="Nowhere")


def test_one_of_many_callers_runs_the_job_and_logs_the_warning(mingle_agent, caplog):
    async def main():
        async def job(_):
            await until(lambda: held(mingle_agent)[0]["waiters"])
            with pytest.raises(LockHeld):
                await client.once_per("job", 30 * 86400, never, timeout=0)

        async with AsyncClient() as client:
            return await asyncio.gather(*(client.once_per("job", 30 * 86400, job) for _ in range(10)))

    assert sum(asyncio.run(main())) == 1
    assert [record.levelname for record in caplog.records] == ["WARNING"]
    assert mingle_agent.run("lock", "job", "--once-per", "30d", "--", "echo", "again") == ""


def test_an_unrecorded_success_is_an_error(mingle_agent, mingle):
    def job(_):
        mingle_agent.kill()
        mingle._connection.timeout = 0.1

    with pytest.raises(errors.Unrecorded, match="may be repeated"):
        mingle.once_per("job", YEAR, job, ttl=4)


def test_a_job_that_stops_for_a_lost_lease_has_not_succeeded(mingle_agent, client):
    def job(lease):
        mingle_agent.run("council", "release", "job")
        return lease.wait()

    with pytest.raises(LeaseLost):
        client.once_per("job", YEAR, job, ttl=4)
    assert outcomes(mingle_agent) == ["lost"]


def test_mistakes_do_not_count_as_a_success(mingle_agent, mingle):
    for job in (None, asyncio.sleep, lambda _: (yield)):
        with pytest.raises(TypeError, match="the job"):
            mingle.once_per("job", YEAR, job)
    for period, zone in [("1h", None), (3600, "UTC")]:
        with pytest.raises(ValueError, match="period"):
            mingle.once_per("job", period, never, time_zone=zone)
    assert outcomes(mingle_agent) == ["failed"]


@pytest.mark.parametrize(
    "detail", ['period "day": expected number at 0; write it as 250ms or 2s', '"time_zone" is not a parameter; use period']
)
def test_the_refusals_of_mingle_0_3_are_explained(mingle, monkeypatch, detail):
    def refuse(*_):
        raise errors.Refused.of(detail, 400, "invalid_request")

    monkeypatch.setattr(mingle._connection, "json", refuse)
    with pytest.raises(errors.InvalidRequest, match="too old"):
        mingle.once_per("job", "day", never)


FORKED = """
import mingle_client, os, sys
def job(lease):
    if os.fork():
        sys.exit(os.wait()[1])
mingle_client.Client().once_per("job", 60, job)
"""


def test_a_forked_child_records_no_result(mingle_agent):
    subprocess.run([sys.executable, "-c", FORKED], check=True)
    assert outcomes(mingle_agent) == ["failed"]
