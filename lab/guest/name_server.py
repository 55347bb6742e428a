"""The lab's name servers: name_server.py ADDRESS,ADDRESS NAME=ADDRESS...

Answers on port 53 of each address, and prints `ready` once it does. Nothing may be cached (RFC 1035: a TTL of zero).
"""

import select
import socket
import struct
import sys

HEADER_BYTES = 12
TYPE_A, CLASS_IN = 1, 1
ANSWERED, NO_SUCH_NAME = 0x8580, 0x8583


def answer(query: bytes, names: dict[str, str]) -> bytes:
    at, labels = HEADER_BYTES, []
    while length := query[at]:
        labels.append(query[at + 1:at + 1 + length].decode())
        at += 1 + length
    (kind,) = struct.unpack_from(">H", query, at + 1)
    address = names.get(".".join(labels).lower())
    record = b""
    if address and kind == TYPE_A:
        # The name is a pointer to the question.
        record = struct.pack(">HHHIH", 0xC000 | HEADER_BYTES, TYPE_A, CLASS_IN, 0, 4) + socket.inet_aton(address)
    counts = struct.pack(">5H", ANSWERED if address else NO_SUCH_NAME, 1, bool(record), 0, 0)
    return query[:2] + counts + query[HEADER_BYTES:at + 5] + record


def main() -> None:
    names = dict(word.split("=") for word in sys.argv[2:])
    servers = []
    for address in sys.argv[1].split(","):
        servers.append(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
        servers[-1].bind((address, 53))
    print("ready", flush=True)
    while True:
        for server in select.select(servers, [], [])[0]:
            query, client = server.recvfrom(512)
            try:
                server.sendto(answer(query, names), client)
            except (IndexError, ValueError, struct.error, OSError):
                continue  # forged, or the client is gone


if __name__ == "__main__":
    main()
