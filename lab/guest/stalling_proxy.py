"""A TCP proxy that stalls: stalling_proxy.py PORT TARGET_PORT SECONDS

Prints `ready`, and forwards connections to the target port on loopback. After SECONDS, the connections that are open carry nothing
any more, although they stay open and everything is acknowledged. Later connections work.
"""

import asyncio
import contextlib
import sys
import time


async def main() -> None:
    port, target, stalls_at = int(sys.argv[1]), int(sys.argv[2]), time.monotonic() + float(sys.argv[3])
    # A stalled connection is never closed, not even by the garbage collector.
    stalled: list[asyncio.StreamWriter] = []

    async def carry(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, opened: float) -> None:
        def is_stalled() -> bool:
            return opened < stalls_at <= time.monotonic()

        with contextlib.suppress(OSError):
            while data := await reader.read(1 << 16):
                if not is_stalled():
                    writer.write(data)
                    await writer.drain()
        if is_stalled():
            stalled.append(writer)
        else:
            writer.close()

    async def join(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        opened = time.monotonic()
        try:
            target_reader, target_writer = await asyncio.open_connection("127.0.0.1", target)
        except OSError:
            writer.close()
            return
        await asyncio.gather(carry(reader, target_writer, opened), carry(target_reader, writer, opened))

    server = await asyncio.start_server(join, "0.0.0.0", port)
    print("ready", flush=True)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(main())
