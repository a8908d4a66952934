"""Gives Testcontainers a stand-in for Docker, whose container is a process of chronik-server."""
import os
import pathlib
import subprocess
import types

from testcontainers.core import config, container

LOG = pathlib.Path("container.log")


class Container:
    id = short_id = "stand-in"
    status = "running"

    def __init__(self, environment):
        with LOG.open("wb") as log:
            self.process = subprocess.Popen(["chronik-server"], env=environment, stdout=log, stderr=log)

    def reload(self):
        if self.process.poll() is not None:
            self.status = "exited"

    def logs(self, **_):
        return LOG.read_bytes()

    def remove(self, **_):
        self.process.kill()
        self.process.wait()


class Docker:
    client = types.SimpleNamespace(close=lambda: None)

    def create(self, image, environment, ports, **_):
        # Nothing forwards the published port, so the node listens on it.
        published = ports[os.environ["CHRONIK_KAFKA_ADDR"].rpartition(":")[2]]
        return Container({**os.environ, **environment, "CHRONIK_KAFKA_ADDR": f"127.0.0.1:{published}"})

    def start(self, _):
        pass


config.testcontainers_config.ryuk_disabled = True
container.DockerClient = Docker
