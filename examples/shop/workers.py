"""The two jobs for each payment, which `ottla work` runs. A job can come twice, so both are safe to repeat."""

from dataclasses import dataclass
from functools import cache
from pathlib import Path
from threading import Lock
from uuid import uuid4

from wallets import Earned, Wallets, earn, open_wallets

OUTBOX = Path("outbox")
CASHBACK_PERCENT = 5

_connecting = Lock()


@dataclass
class Payment:
    order_id: int
    customer: str
    cents: int


def send_receipt(payment: Payment) -> None:
    """Put a receipt into the directory that stands in for a mail server.

    A repeated job replaces its own file. With a real mail service, pass the order's id as the idempotency key.
    """
    OUTBOX.mkdir(exist_ok=True)
    draft = OUTBOX / f".{uuid4()}"
    draft.write_text(f"{payment.customer} has paid {payment.cents} cents for order {payment.order_id}\n", "utf-8")
    draft.replace(OUTBOX / f"{payment.order_id}.txt")


def pay_cashback(payment: Payment) -> None:
    with _connecting:  # All threads share one store.
        wallets = _wallets()
    earn(wallets, payment.customer, Earned(payment.order_id, payment.cents * CASHBACK_PERCENT // 100))


@cache
def _wallets() -> Wallets:
    wallets = open_wallets()
    wallets.start()
    return wallets
