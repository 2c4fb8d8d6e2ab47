"""The jobs of one user share that user's byte rates, on a simulated clock."""

from random import Random

import pytest

from harness import seeds
from ottla.security.quotas.accounts import BURST_SECONDS, Account, Accounts
from ottla.security.quotas.entities import QuotaEntity
from ottla.security.quotas.keys import CONSUMER_BYTE_RATE
from ottla.services.http_errors import HttpError
from ottla.services.quotas import user_quota
from ottla.services.quotas.meter import Allowance, Usage
from ottla.services.quotas.user_quota import READS, WRITES, UserQuota

RATE = 1000


class Service:
    def __init__(self) -> None:
        self.now = 0.0
        self.quotas = {QuotaEntity.of({"user": None}): {CONSUMER_BYTE_RATE: float(RATE)}}
        self._accounts = Accounts()

    def job(self, user: str, keys: tuple[str, ...] = READS) -> UserQuota:
        async def find(key: str) -> Account | None:
            return self._accounts.find(self.quotas, key, user=user, client_id="ottla-sql")

        return UserQuota(user, keys, find)


@pytest.fixture
def service(monkeypatch: pytest.MonkeyPatch) -> Service:
    service = Service()
    monkeypatch.setattr(user_quota, "monotonic", lambda: service.now)
    return service


@pytest.mark.parametrize("count", [1, 5])
async def test_jobs_reach_the_rate_together_and_take_turns(service: Service, count: int) -> None:
    random = Random(seeds.seed())
    jobs = [service.job("ann") for _ in range(count)]
    due = [(await job.settle(Usage())).pause_seconds for job in jobs]
    read = [0] * count
    while min(due) < 1000:
        service.now = min(due)
        turn = due.index(service.now)
        size = random.randint(1, 2 * RATE)
        read[turn] += size
        due[turn] += (await jobs[turn].settle(Usage(read=size))).pause_seconds + 0.001
    assert sum(read) == pytest.approx(RATE * (1000 + BURST_SECONDS), rel=0.02)
    assert min(read) > 0.7 * max(read)


async def test_a_debt_delays_only_the_same_work_of_the_same_user(service: Service) -> None:
    job = service.job("ann")
    await job.admit()
    await job.record(read=100 * RATE)
    with pytest.raises(HttpError, match="consumer_byte_rate of user ann, 1,000 bytes/s: retry in 90 s"):
        await service.job("ann").admit()
    assert await service.job("bob").settle(Usage()) == Allowance(fetch_bytes_max=RATE)
    assert await service.job("ann", WRITES).settle(Usage()) == Allowance()


async def test_a_changed_quota_ends_a_pause(service: Service) -> None:
    job = service.job("ann")
    await job.admit()
    await job.record(read=100 * RATE)
    assert job.throttled
    service.quotas = {QuotaEntity.of({"user": "ann"}): {CONSUMER_BYTE_RATE: 2.0 * RATE}}
    assert await job.settle(Usage()) == Allowance(fetch_bytes_max=2 * RATE)
