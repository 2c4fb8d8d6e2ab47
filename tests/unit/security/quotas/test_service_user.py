"""A quota that lets one user slow a service for all is reported, with a command that removes the cause."""

import shlex
from itertools import combinations

import pytest

from ottla.security.quotas.entities import QuotaEntity, Quotas, find_limit, matching_entities
from ottla.security.quotas.keys import PRODUCER_BYTE_RATE
from ottla.security.quotas.service_user import UNLIMITED, ServiceLogin, interference

OWN = "ottla-services"
DEFAULT_USER = {QuotaEntity.of({"user": None}): {PRODUCER_BYTE_RATE: 1000.0}}


def remedied(quotas: Quotas, warning: str) -> Quotas:
    *options, setting = shlex.split(warning.split("`")[1])[3:]
    names = {option.removeprefix("--"): name for option, name in zip(options[::2], options[1::2], strict=True)}
    key, value = setting.split("=")
    return {**quotas, QuotaEntity.of(names): {key: float(value)}}


@pytest.mark.parametrize("user", ["service", "ANONYMOUS"])
def test_after_the_remedy_no_other_client_shares_a_quota_with_the_own_topics(user: str) -> None:
    login = ServiceLogin(user=user, own_client_id=OWN)
    for entities in combinations(matching_entities(user=user, client_id=OWN), 2):
        quotas: Quotas = {entity: {PRODUCER_BYTE_RATE: 1000.0} for entity in entities}
        for warning in interference(quotas, login):
            quotas = remedied(quotas, warning)
        assert interference(quotas, login) == []
        limit = find_limit(quotas, PRODUCER_BYTE_RATE, user=user, client_id=OWN)
        assert limit is not None
        assert limit.value == UNLIMITED or limit.scope[1] == OWN


def test_the_remedy_without_a_login_keeps_the_quota_of_other_clients() -> None:
    (warning,) = interference(DEFAULT_USER, ServiceLogin(user="ANONYMOUS", own_client_id=OWN))
    assert f"--user ANONYMOUS --client-id {OWN} " in warning


def test_an_exempt_user_needs_no_remedy() -> None:
    assert interference(DEFAULT_USER, ServiceLogin(user="node", own_client_id=OWN, is_exempt=True)) == []


def test_an_unknown_user_is_taken_to_be_one_without_limits() -> None:
    login = ServiceLogin(user=None, own_client_id=OWN)
    (warning,) = interference(DEFAULT_USER, login)
    assert interference(remedied(DEFAULT_USER, warning.replace("SERVICE_USER", "CN=sql")), login) == []
