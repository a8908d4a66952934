"""Writes with Python's client for Strimzi's bridge. Arguments: the gateway's URL, and keys."""
import sys

from kafka_bridge_client import KafkaBridgeProducer, Message

producer = KafkaBridgeProducer(sys.argv[1], timeout=60)
producer.sends("json", [Message(key=key, value={"from": "python"}) for key in sys.argv[2:]])
producer.sends("binary", [Message(key=key, value=b"\xff") for key in sys.argv[2:]], binary=True)
