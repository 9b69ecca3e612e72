"""Three nodes with TLS, logins and the schema registry, on this machine's loopback."""

import json
import os
import socket
import ssl
import subprocess
import tempfile
import time
import urllib.parse
import urllib.request
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

STELA = str(Path(__file__).resolve().parents[2] / "bin/stela")
PASSWORD = "correct-horse"
NODES = 3


def free_ports(count: int) -> int:
    """Returns the first of some free ports. They lie below those that Linux gives to outgoing connections."""
    for first in range(int(os.environ.get("STELA_TEST_PORT", "22000")), 32768 - count, count):
        try:
            with ExitStack() as stack:
                for port in range(first, first + count):
                    stack.enter_context(socket.create_server(("127.0.0.1", port)))
        except OSError:
            continue
        return first
    raise RuntimeError("there are no free ports")


def eventually[Result](call: Callable[[], Result]) -> Result:
    deadline = time.monotonic() + 90
    while True:
        try:
            return call()
        except (OSError, ValueError):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)


def run(*command: str | Path, stdin: str = "", **options: Any) -> str:
    result = subprocess.run(command, input=stdin, capture_output=True, encoding="utf-8", timeout=300, check=False, **options)
    assert result.returncode == 0, f"{command} exited with {result.returncode}:\n{result.stdout}{result.stderr}"
    return str(result.stdout)


class Cluster:
    """The nodes exit when the stack is closed."""

    def __init__(self, stack: ExitStack) -> None:
        self.work = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="stela-serializers-")))
        self.certs = self.work / "cluster/certs"
        self.ca = str(self.work / "ca.pem")  # A directory with only this file logs in no user.
        first = free_ports(3 * NODES)
        self.brokers = ",".join(f"127.0.0.1:{first + i}" for i in range(NODES))
        self.http = [f"127.0.0.1:{first + NODES + i}" for i in range(NODES)]
        ports = [f"--{name}-port={first + i * NODES}" for i, name in enumerate(("kafka", "http", "raft"))]
        command = [STELA, "cluster", "up", "--secure", f"--data={self.certs.parent}", *ports, "--", "--log-level=error"]
        process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL))
        stack.callback(process.terminate)
        for node in range(NODES):
            self.wait_for(node, "/v1/groups")
        Path(self.ca).write_bytes((self.certs / "ca.pem").read_bytes())
        self.stela("cluster", "config", "set", "schema.registry.enable=true")
        for node in range(NODES):
            self.wait_for(node, "/schema-registry/subjects")

    def wait_for(self, node: int, path: str) -> None:
        eventually(lambda: self.get(node, path))

    def only_record(self, node: int, topic: str, **query: str) -> Any:
        """Waits for the one record that a read finds, because a node may be a moment behind the leader."""

        def read() -> Any:
            (record,) = self.get(node, f"/v1/topics/{topic}/records", **query)["records"]
            return record

        return eventually(read)

    def registry(self, node: int) -> str:
        return f"https://{self.http[node]}/schema-registry"

    def get(self, node: int, path: str, **query: str) -> Any:
        """Calls the HTTP API as the administrator."""
        context = ssl.create_default_context(cafile=self.certs / "ca.pem")
        context.load_cert_chain(self.certs / "client.pem")
        url = f"https://{self.http[node]}{path}?{urllib.parse.urlencode(query)}"
        with urllib.request.urlopen(url, timeout=30, context=context) as response:
            return json.load(response)

    def stela(self, *arguments: str | Path, user: str = "", stdin: str = "") -> str:
        """Runs a command as a user, or else as the administrator."""
        login = [f"--certs={self.work}", f"--user={user}"] if user else [f"--certs={self.certs}"]
        addresses = ["-b", self.brokers, "--http", self.http[-1]]
        return run(STELA, *arguments, *addresses, *login, stdin=stdin, env={"STELA_PASSWORD": PASSWORD} if user else {})

    def add_user(self, name: str, *grants: str) -> None:
        self.stela("user", "set", name, stdin=PASSWORD)
        for grant in grants:
            self.stela("acl", "allow", name, *grant.split())

    def kafka_config(self, user: str) -> dict[str, Any]:
        return {
            "bootstrap.servers": self.brokers,
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": self.ca,
            "sasl.mechanism": "SCRAM-SHA-256",
            "sasl.username": user,
            "sasl.password": PASSWORD,
        }

    def registry_config(self, user: str, node: int) -> dict[str, Any]:
        return {"url": self.registry(node), "ssl.ca.location": self.ca, "basic.auth.user.info": f"{user}:{PASSWORD}"}
