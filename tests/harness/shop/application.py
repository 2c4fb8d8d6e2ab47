"""The files of examples/shop at work on a secured cluster: what its script `run` starts, each with its own login."""

import base64
import json
import shutil
import ssl
import subprocess
from collections.abc import Collection, Iterator
from contextlib import closing, contextmanager
from http.client import HTTPSConnection
from pathlib import Path

from harness.postgres import Postgres, postgres_server
from harness.shop.cluster import HOST, Cluster
from harness.shop.health import Health
from harness.shop.logins import password_of
from harness.shop.program import OTTLA, Program

EXAMPLE = Path(__file__).resolve().parents[3] / "examples" / "shop"
PERMISSIONS = Path(__file__).with_name("permissions.toml")
HANDLERS = {"receipts": "send_receipt", "cashback": "pay_cashback"}
"""By share group."""
REQUEST_SECONDS = 180.0


class Shop:
    def __init__(self, home: Path, database: Postgres, cluster: Cluster) -> None:
        self.home = home
        self.database = database
        self.cluster = cluster
        self.health = Health(cluster.admin, self.check_alive)
        self.outbox = home / "outbox"
        self.backup_location = home / "backup"
        self.files = home / "example"
        """A copy of the example, whose queries a fault edits."""
        self.workers = [self._worker(group) for group in HANDLERS]
        follow = [*OTTLA, "backup", "create", str(self.backup_location), "--follow"]
        self.backup = Program("backup", follow, home, cluster.logins["backup"].environment)
        self._tls = ssl.create_default_context(cafile=cluster.ca_file)
        shutil.copytree(EXAMPLE, self.files)

    @property
    def programs(self) -> list[Program]:
        return [*self.cluster.nodes.values(), *self.workers, self.backup]

    def apply(self, *options: str) -> str:
        return self.cluster.admin.run("apply", self.files / "shop.toml", *options)

    def check_alive(self) -> None:
        """Fail if a program has ended although no fault has killed it."""
        for program in self.programs:
            assert not program.has_exited(), program.describe_exit()

    def request(self, user: str, url: str, path: str, body: object = None) -> tuple[int, str]:
        """Return the status and the body of a response. Raises `OSError` and `HTTPException`."""
        credentials = base64.b64encode(f"{user}:{password_of(user)}".encode()).decode()
        headers = {"Authorization": f"Basic {credentials}", "Content-Type": "application/json"}
        address = url.removeprefix("https://")
        with closing(HTTPSConnection(address, timeout=REQUEST_SECONDS, context=self._tls)) as connection:
            if body is None:
                connection.request("GET", path, headers=headers)
            else:
                connection.request("POST", path, json.dumps(body), headers)
            response = connection.getresponse()
            return response.status, response.read().decode()

    def kill(self) -> None:
        for program in reversed(self.programs):
            program.kill()

    def _worker(self, group: str) -> Program:
        login = self.cluster.logins["shop"]
        handler = f"{self.files / 'workers.py'}:{HANDLERS[group]}"
        options = ("--topic", "shop.payments", "--group", group, "--dead-letter-topic", f"dlq.{group}")
        environment = login.environment | {"SHOP_KAFKA_SETTINGS": json.dumps(login.client)}
        return Program(group, [*OTTLA, "work", handler, *options], self.home, environment)


@contextmanager
def new_database(postgres: Path) -> Iterator[Postgres]:
    """Yield a server with the example's tables. `postgres` has its programs."""
    with postgres_server(postgres) as database:
        script = ("--quiet", "--set", "ON_ERROR_STOP=1", "--file", str(EXAMPLE / "shop.sql"), "postgres")
        subprocess.run([postgres / "psql", *script], env=_libpq(database), check=True)
        yield database


@contextmanager
def new_shop(home: Path, database: Postgres, *, voters: int, service_nodes: Collection[int]) -> Iterator[Shop]:
    """Yield a shop of which only the database runs."""
    shop = Shop(home, database, Cluster(home, voters=voters, service_nodes=service_nodes, environment=_libpq(database)))
    try:
        yield shop
    finally:
        shop.kill()


def _libpq(database: Postgres) -> dict[str, str]:
    return {"PGHOST": HOST, "PGPORT": str(database.port), "PGUSER": "test", "PGPASSWORD": "unused"}
