"""The client from which RabbitMQ is judged: rabbitmq_client.py publish|drain HOST QUEUE

`publish` prints each message once it is confirmed, and `drain` each that the queue has.
"""

import sys
import time
from contextlib import suppress
from typing import Any

import pika  # type: ignore[import-untyped, import-not-found, unused-ignore]

action, host, queue = sys.argv[1:]


def connect() -> Any:
    channel = pika.BlockingConnection(pika.ConnectionParameters(host, heartbeat=0, socket_timeout=3, stack_timeout=10)).channel()
    channel.queue_declare(queue, durable=True)
    return channel


if action == "drain":
    reader = connect()
    while (found := reader.basic_get(queue, auto_ack=True))[0]:
        print(found[2].decode())
while action == "publish":
    with suppress(pika.exceptions.AMQPError, OSError):
        writer = connect()
        writer.confirm_delivery()
        while True:
            body = f"{host} {time.monotonic()}"
            writer.basic_publish("", queue, body, pika.BasicProperties(delivery_mode=2), mandatory=True)
            # Two publishers share the file, and an unbuffered `print` writes the line's end separately.
            print(f"{body}\n", end="", flush=True)
            time.sleep(0.2)
    time.sleep(1)
