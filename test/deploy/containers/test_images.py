"""Uses the images as a new user does. run.sh provides the container engine."""

import os
import re
import subprocess
import sys
import time
from pathlib import Path

import pexpect
import pytest
from confluent_kafka import Consumer, Producer
from testcontainers.community.kafka import KafkaContainer

ROOT = Path(__file__).resolve().parents[3]
IMAGE = "chronik:local-kafka"
BOUND = 300  # seconds


def sh(script):
    """Returns the output of a script that must succeed."""
    done = subprocess.run(["bash", "-ec", script], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=BOUND)
    assert done.returncode == 0, f"{script}\n{done.stdout}"
    return done.stdout


def eventually(script):
    for _ in range(120):
        try:
            return sh(script)
        except AssertionError:
            time.sleep(0.5)
    return sh(script)


def blocks(page, heading):
    """Returns the code blocks in a section of the manual, for podman."""
    section = (ROOT / "docs" / page).read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return [code.replace("docker ", "podman ") for code in re.findall(r"```\w+\n(.*?)```", section, re.S)]


def console(path, port=9644):
    return eventually(f"curl -sS --noproxy '*' http://127.0.0.1:{port}{path}")


def compose_up(text, broker):
    Path("compose.yaml").write_text(text)
    sh(f"/usr/bin/docker-compose up -d {broker}")
    eventually(f"podman healthcheck run {container(broker)}")  # Without systemd, podman runs no checks by itself.
    sh("/usr/bin/docker-compose up -d --no-recreate")


def container(service):
    return sh(f"podman ps -aq --filter label=com.docker.compose.service={service}").strip()


def assert_carries_a_record(servers):
    producer = Producer({"bootstrap.servers": servers})
    producer.produce("greetings", "hello")
    assert producer.flush(BOUND) == 0
    consumer = Consumer({"bootstrap.servers": servers, "group.id": "test", "auto.offset.reset": "earliest"})
    consumer.subscribe(["greetings"])
    assert consumer.poll(BOUND).value() == b"hello"
    consumer.close()


@pytest.fixture(autouse=True)
def empty_engine(tmp_path, monkeypatch):
    assert os.environ["CONTAINERS_STORAGE_CONF"] == os.environ["WORK"] + "/storage.conf", "these tests remove all containers: use run.sh"
    monkeypatch.chdir(tmp_path)
    yield
    print(sh("for id in $(podman ps -aq); do podman logs --tail 15 $id; done; podman rm -afv -t 0"))


def test_kafkas_quickstart_at_a_terminal():
    start, commands = blocks("compose.md", "Run Kafka's quickstart")
    start, enter = start.strip().rsplit("\n", 1)
    create, describe, produce, consume = commands.splitlines()
    sh(start.removeprefix("make image\n"))
    terminal = pexpect.spawn(enter, timeout=BOUND, encoding="utf-8", logfile=sys.stdout)
    ctrl_c = "\x03"
    for typed, answers in [
        ("", ["$ "]),
        (create + "\n", ["Created topic quickstart-events.", "$ "]),
        (describe + "\n", ["PartitionCount: ", "$ "]),
        (produce + "\n", [">"]),
        ("This is my first event\n", [">"]),
        ("This is my second event\n", [">"]),
        (ctrl_c, ["$ "]),
        (consume + "\n", ["This is my first event", "This is my second event"]),
        (ctrl_c, ["Processed a total of 2 messages", "$ "]),
        ("echo code $?\n", ["code 130"]),
    ]:
        terminal.send(typed)
        for answer in answers:
            terminal.expect_exact(answer)
    terminal.close()
    assert "quickstart-events" in console("/topics")


def test_the_plain_image():
    sh(blocks("install.md", "Containers")[0].removeprefix("make image\n"))
    assert_carries_a_record("127.0.0.1:9092")
    assert "greetings" in console("/topics")


def test_compose_with_the_plain_image():
    compose_up(blocks("clients.md", "Compose")[0], "chronik")
    assert_carries_a_record("127.0.0.1:9092")
    assert "greetings" in console("/topics")


def test_compose_with_kafkas_variables():
    compose_up(blocks("compose.md", "A complete Compose file")[0], "kafka")
    assert sh(f"podman wait {container('seed')}") == "0\n"
    tool = f"podman exec {container('kafka')} kafka-%s --bootstrap-server localhost:9092"
    assert "PartitionCount: 3" in sh(tool % "topics --describe --topic orders")
    assert "cleanup.policy=compact" in sh(tool % "configs --describe --topic prices")
    assert "two apples" in sh(tool % "console-consumer --topic orders --from-beginning --max-messages 1")
    assert_carries_a_record("127.0.0.1:9092")
    assert "prices" in console("/topics")


def test_an_init_script_and_the_closed_console():
    Path("topics.txt").write_text("alpha:2\nbeta:1\n")
    Path("init.sh").write_text("""
        cp $(ls /data/*.txt) list
        awk -F: '{ system("kafka-topics --bootstrap-server localhost:9092 --create --topic " $1 " --partitions " $2) }' list
        rm list
        ls /opt/kafka/bin | grep console-producer.sh""")
    sh(f"podman run -d --name kafka -p 127.0.0.1:9644:9644 -v ./topics.txt:/data/topics.txt -v ./init.sh:/data/init.sh {IMAGE}")
    assert "Created topic alpha.\nCreated topic beta.\nkafka-console-producer.sh\n" in sh("podman exec kafka sh -e /data/init.sh")
    assert "CHRONIK_CONSOLE_ACCESS=everyone" in console("/")


def test_static_programs_resolve_names():
    sh(f"podman network create names; podman run -d --name kafka --network names {IMAGE}")
    eventually("podman exec kafka sh -ec 'nc -z localhost 9092; </dev/tcp/localhost/9092; </dev/tcp/$(hostname -i)/9092'")
    checks = "nc -z kafka 9092; </dev/tcp/kafka/9092; busybox nc kafka 9092 </dev/null; whoami"
    assert sh(f"podman run --rm --network names {IMAGE} sh -ec '{checks}'") == "appuser\n"
    assert sh("podman exec kafka cat /proc/1/comm") == "chronik-server\n"


@pytest.mark.parametrize("options, script", [
    ("", "/etc/confluent/docker/run; echo ended"),
    ("--init", "/etc/confluent/docker/run & tail -f /dev/null"),
    ("", "exec /etc/confluent/docker/run"),
    ("", '/run.sh & trap "kill $!; wait" TERM; wait'),
    ("", '/run.sh & trap "kill $!" TERM; wait'),
    ("", 'trap "echo ended" TERM; /run.sh'),
])
def test_a_scripts_server_stops_gracefully(options, script):
    sh(f"podman run -d --name kafka {options} {IMAGE} sh -c '{script}'")
    eventually("podman exec kafka chronik ready")
    sh("podman stop -t 60 kafka")
    assert sh("podman wait kafka") in ("0\n", "143\n")
    assert "stopped" in sh("podman logs --tail 1 kafka")


def test_sed_edits_a_mounted_file(tmp_path):
    mounted = tmp_path / "file"
    mounted.write_text("old\n")
    mounted.chmod(0o666)
    sh(f"podman run --rm -v {mounted}:/file {IMAGE} sed -i s/old/new/ /file")
    assert mounted.read_text() == "new\n"


def test_only_the_kafka_image_has_programs_under_the_gpl():
    plain = sh("podman export $(podman create chronik:local) | tar -t")
    kafka = sh(f"podman export $(podman create {IMAGE}) | tar -t")
    for name in ("bin/bash", "bin/busybox", "/GPL-2", "/GPL-3", "/LGPL-2.1", "doc/SOURCES"):
        assert name in kafka
        assert name not in plain


def test_two_brokers_on_the_host_network():
    for i in (1, 2):
        sh(f"""podman run -d --name k{i} --network host -e KAFKA_NODE_ID={i} -e KAFKA_CREATE_TOPICS=wide:1:2 \
            -e KAFKA_CONTROLLER_QUORUM_VOTERS=1@localhost:19093,2@localhost:29093 \
            -e KAFKA_LISTENERS=PLAINTEXT://localhost:{i}9092,CONTROLLER://localhost:{i}9093 {IMAGE}""")
    for port in (9644, 9645):
        eventually(f"podman exec k1 chronik ready --admin-addr localhost:{port}")
    assert "ReplicationFactor: 2" in eventually("podman exec k1 kafka-topics --bootstrap-server localhost:29092 --describe --topic wide")
    assert sum("0.0.0.0:9645" in sh(f"podman exec k{i} chronik ready --help") for i in (1, 2)) == 1


def test_the_kafka_module_of_testcontainers():
    with KafkaContainer(IMAGE) as kafka:
        assert_carries_a_record(kafka.get_bootstrap_server())


def test_a_generic_container_of_testcontainers():
    Path("test_orders.py").write_text(blocks("clients.md", "Testcontainers")[0])
    sh(f"{sys.executable} -m pytest test_orders.py")


def test_the_archive_loads_by_dockers_manifest():
    assert "chronik" in sh(f"podman run --rm docker-archive:{ROOT}/bin/chronik-kafka-image.tar chronik version")
