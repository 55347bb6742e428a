"""A service that commits what a client sends, and that client.

    commit_service.py serve PORT COMMITS
    commit_service.py ask WAY PORT ACKS [NAME_SERVER]

The service appends `WAY NUMBER SITE TOKEN` to COMMITS and sends the same line back. The client appends each reply to ACKS, with the
time. WAY is a host, which the client looks up at NAME_SERVER for each commit if one is given.
"""

import os
import socket
import subprocess
import sys
import time

EVERY_S = 0.05
PATIENCE_S = 0.5


def append(path: str, line: str) -> None:
    with open(path, "a") as file:
        file.write(f"{line}\n")


def serve(port: str, commits: str) -> None:
    listener = socket.create_server(("", int(port)))
    while True:
        connection, _ = listener.accept()
        with connection:
            connection.settimeout(PATIENCE_S)
            try:
                if request := connection.makefile().readline().strip():
                    line = f"{request} {os.environ['SITEGATE_SITE']} {os.environ['SITEGATE_TOKEN']}"
                    append(commits, line)
                    connection.sendall(f"{line}\n".encode())
            except OSError:
                continue


def resolve(name: str, server: str) -> str:
    dig = ["dig", f"@{server}", "+short", "+time=1", "+tries=1", name]
    return subprocess.run(dig, capture_output=True, text=True, check=False).stdout.strip()


def ask(way: str, port: str, acks: str, name_server: str = "") -> None:
    while True:
        time.sleep(EVERY_S)
        try:
            host = resolve(way, name_server) if name_server else way
            socket.inet_aton(host)
            with socket.create_connection((host, int(port)), PATIENCE_S) as connection:
                connection.sendall(f"{way} {time.monotonic_ns()}\n".encode())
                if (reply := connection.makefile().readline()).endswith("\n"):
                    append(acks, f"{reply.strip()} {time.monotonic()}")
        except OSError:
            continue


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        serve(*sys.argv[2:])
    else:
        ask(*sys.argv[2:])
