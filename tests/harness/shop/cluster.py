"""Nodes with the final settings of docs/security/secure-a-cluster.md: TLS, SCRAM for clients, and ACLs.

Apart from addresses, security and the balancer, which docs/operate/run-a-cluster.md turns on, all settings are the
defaults.
"""

from collections.abc import Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path

from harness.processes import free_port
from harness.shop.logins import Login, password_of
from harness.shop.program import OTTLA, Program
from ottla.runtime.tls.authority import CA_FILE, CA_KEY_STORE, NODE_KEY_STORE, ensure_certificates

HOST = "127.0.0.1"
SERVICES = ("registry", "connect", "sql", "rest")
USERS = ("admin", "services", "shop", "backup")
KEY_STORES = (CA_KEY_STORE, NODE_KEY_STORE)
"""A cluster uses these files if its directory has them already."""
SECURITY = {
    "listener.security.protocol.map": "CLIENTS:SASL_SSL,BROKERS:SSL,QUORUM:SSL",
    "inter.broker.listener.name": "BROKERS",
    "controller.listener.names": "QUORUM",
    "listener.name.brokers.ssl.client.auth": "required",
    "listener.name.quorum.ssl.client.auth": "required",
    "sasl.enabled.mechanisms": "SCRAM-SHA-512",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:CN=node;User:admin;User:services",
    "confluent.basic.auth.user.info": f"services:{password_of('services')}",
}
SERVICE_SETTINGS = {
    "ottla.services.client.sasl.mechanism": "SCRAM-SHA-512",
    "ottla.services.client.sasl.username": "services",
    "ottla.services.client.sasl.password": password_of("services"),
    "connect.config.providers": "env",
    "connect.config.providers.env.class": "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
    "connect.config.providers.env.param.allowlist.pattern": "PG.*",
}


class Cluster:
    """The nodes 1 to `voters` are the quorum. `environment` is that of the nodes, and so of the connectors."""

    def __init__(
        self, home: Path, *, voters: int, service_nodes: Collection[int], environment: Mapping[str, str]
    ) -> None:
        self.home = home
        self.nodes: dict[int, Program] = {}
        self.service_nodes = service_nodes
        self.ca_file = str(home / CA_FILE)
        self._environment = environment
        self._voters = range(1, voters + 1)
        self._ports = {number: _listener_ports(is_voter=True) for number in self._voters}
        self._service_ports = {number: {name: free_port() for name in SERVICES} for number in service_nodes}
        home.mkdir(parents=True, exist_ok=True)
        ensure_certificates(home, (), datetime.now(UTC))
        self.logins = {user: self._login(user) for user in USERS}
        self.admin = self.logins["admin"]

    def data(self, number: int) -> Path:
        return self.home / f"node-{number}"

    def url(self, service: str, number: int) -> str:
        return f"https://{HOST}:{self._service_ports[number][service]}"

    def urls(self, service: str) -> list[str]:
        return [self.url(service, number) for number in self.service_nodes]

    def start(self, launchers: Mapping[int, Sequence[str]] | None = None) -> None:
        """Start the voters, and create the users with a node's certificate. `launchers` replace `ottla`."""
        for number in self._voters:
            self.add_node(number, (launchers or {}).get(number, OTTLA))
        for node in self.nodes.values():
            node.wait_for_output("ready bootstrap=")
        settings = {"bootstrap.servers": f"{HOST}:{self._ports[1]['BROKERS']}", "security.protocol": "SSL"}
        as_node = Login(self.home / "users" / "node", settings | self._stores(), {})
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda user: as_node.run("user", "create", user, stdin=password_of(user)), USERS))

    def add_node(self, number: int, launcher: Sequence[str] = OTTLA) -> Program:
        """Start a node for the first time, and do not wait for it."""
        if number not in self._voters:
            self._ports[number] = _listener_ports(is_voter=False)
        file = self.home / f"node-{number}.properties"
        file.write_text("".join(f"{key}={value}\n" for key, value in self._settings(number).items()))
        services = ",".join(f"{name}:{port}" for name, port in self._service_ports.get(number, {}).items())
        options = ("--config", str(file), "--data", str(self.data(number)), "--services", services or "none")
        node = self.nodes[number] = Program(
            f"node-{number}", [*launcher, "start", *options], self.home, self._environment
        )
        node.start()
        return node

    def kill(self) -> None:
        for node in self.nodes.values():
            node.kill()

    def _settings(self, number: int) -> dict[str, str]:
        voters = (f"{voter}@{HOST}:{self._ports[voter]['QUORUM']}" for voter in self._voters)
        return {
            "node.id": str(number),
            "process.roles": "broker,controller" if number in self._voters else "broker",
            "listeners": ",".join(f"{name}://{HOST}:{port}" for name, port in self._ports[number].items()),
            "controller.quorum.voters": ",".join(voters),
            "confluent.balancer.enable": "true",
            "confluent.schema.registry.url": ",".join(self.urls("registry")),
            "confluent.ssl.truststore.location": self.ca_file,
            **self._stores(),
            **SECURITY,
            **(SERVICE_SETTINGS if number in self.service_nodes else {}),
        }

    def _stores(self) -> dict[str, str]:
        return {"ssl.keystore.location": str(self.home / NODE_KEY_STORE), "ssl.truststore.location": self.ca_file}

    def _login(self, user: str) -> Login:
        client = {
            "bootstrap.servers": ",".join(f"{HOST}:{ports['CLIENTS']}" for ports in self._ports.values()),
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": user,
            "sasl.password": password_of(user),
            "ssl.ca.location": self.ca_file,
        }
        urls = {
            "schema.registry.url": ",".join(self.urls("registry")),
            "ottla.connect.url": self.urls("connect")[0],
            "ottla.sql.url": self.urls("sql")[0],
        }
        return Login(self.home / "users" / user, client, urls)


def _listener_ports(*, is_voter: bool) -> dict[str, int]:
    names = ("CLIENTS", "BROKERS", "QUORUM") if is_voter else ("CLIENTS", "BROKERS")
    return {name: free_port() for name in names}
