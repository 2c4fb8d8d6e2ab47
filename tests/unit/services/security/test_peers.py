"""The credentials with which an instance calls the others. Covers: services/security/peers."""

import threading

from harness.http_stub import Reply, Request, http_stub
from ottla.services.security.peers import Peers
from ottla.services.security.settings import SecuritySettings

THREADS = 4


def test_threads_share_the_token_of_a_service_that_logs_in_with_oauthbearer() -> None:
    started, headers = threading.Barrier(THREADS + 1), list[str | None]()

    def issue(_: Request) -> Reply:
        started.wait(30)  # The other threads ask while this request is open.
        return Reply(200, {"access_token": "abc", "expires_in": 600})

    with http_stub(issue) as issuer:
        login = {"token.endpoint.url": issuer.url, "client.id": "service", "client.secret": "secret"}
        clients = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER"}
        clients |= {f"sasl.oauthbearer.{key}": value for key, value in login.items()}
        peers, only_basic = (Peers(SecuritySettings(methods=(method,)), clients) for method in ("bearer", "basic"))
        assert (peers.can_authenticate, only_basic.can_authenticate, only_basic.authorization()) == (True, False, None)

        def ask(is_first: bool) -> None:
            if not is_first:
                started.wait(30)
            headers.append(peers.authorization())

        threads = [threading.Thread(target=ask, args=(not number,), daemon=True) for number in range(THREADS + 1)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join(10)
    assert (headers, len(issuer.requests)) == (["Bearer abc"] * len(threads), 1)
