"""A user of the wiki behind this host's load balancer.

    wiki_client.py SECONDS LOG NAME    edits and uploads in turn, and appends each request to LOG as a line of JSON
    wiki_client.py SECONDS LOG         prints the acknowledged edits and uploads of LOG that the wiki no longer has

It gives a request up after SECONDS. The user Slow only edits, with requests that keep the server busy for 5 s, and rests while
the file `resting` is beside LOG.
"""

import hashlib
import http.client
import itertools
import json
import socket
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

API = "http://127.0.0.1/mediawiki/api.php"
EVERY_S, LIFE_S = 1, 4 * 3600
BOUNDARY = "end-of-field"
# The CSRF token of anonymous users.
TOKEN = "+\\"


def call(**fields: str) -> Any:
    lines = []
    for key, value in {"format": "json", **fields}.items():
        filename = '; filename="upload"' if key == "file" else ""
        lines += [f"--{BOUNDARY}", f'Content-Disposition: form-data; name="{key}"{filename}', "", value]
    body = "\r\n".join([*lines, f"--{BOUNDARY}--", ""]).encode()
    request = urllib.request.Request(API, body, {"Content-Type": f"multipart/form-data; boundary={BOUNDARY}"})
    with urllib.request.urlopen(request) as response:
        return json.load(response)


def change(action: str, **fields: str) -> str:
    """Returns the error, which is empty if the wiki has acknowledged the change."""
    try:
        answer = call(action=action, **fields, token=TOKEN)
    except (OSError, ValueError, http.client.HTTPException) as error:
        return repr(error)
    return "" if answer.get(action, {}).get("result") == "Success" else json.dumps(answer)


def folder_of(name: str) -> str:
    return hashlib.md5(name.encode(), usedforsecurity=False).hexdigest()[0]


def upload_name(user: str, number: int) -> str:
    """Keeps each user in a hashed folder of their own. Of two simultaneous uploads into one, MediaWiki may fail one over its lock file."""
    names = (f"{user}-{number}-{attempt}.txt" for attempt in itertools.count())
    return next(name for name in names if folder_of(name) == folder_of(user))


def work(log: Path, user: str) -> None:
    end, number = time.monotonic() + LIFE_S, 0
    while (sent := time.monotonic()) < end:
        number += 1
        if user == "Slow":
            if log.with_name("resting").exists():
                time.sleep(EVERY_S)
                continue
            name = f"{user}-{number}"
            error = change("edit", title=user, text=name, summary=name, slow="1")
        elif number % 2:
            name = f"{user}-{number}"
            error = change("edit", title=user, text=name, summary=name)
        else:
            name = upload_name(user, number)
            error = change("upload", filename=name, file=name, ignorewarnings="1")
        with log.open("a") as file:
            file.write(json.dumps([name, sent, time.monotonic(), error[:200]]) + "\n")
        time.sleep(max(0, sent + EVERY_S - time.monotonic()))


def listed(kind: str, **fields: str) -> Iterator[Any]:
    position = {"continue": ""}
    while position:
        answer = call(action="query", list=kind, **fields, **position)
        yield from answer["query"][kind]
        position = answer.get("continue")


def content(url: str) -> str | None:
    try:
        with urllib.request.urlopen(url) as response:
            return str(response.read().decode())
    except urllib.error.HTTPError as error:
        if error.code != 404:
            raise
        return None


def audit(log: Path) -> None:
    acknowledged = {name for name, _, _, error in map(json.loads, log.read_text().split("\n")[:-1]) if not error}
    pages = listed("allrevisions", arvprop="comment", arvnamespace="0", arvlimit="max")
    edits = {revision["comment"] for page in pages for revision in page["revisions"]}
    urls = {file["name"]: file["url"] for file in listed("allimages", aiprop="url", ailimit="max")}
    # One by one, thousands of uploads would take minutes from a distant site.
    with ThreadPoolExecutor(8) as pool:
        uploads = {name for name, text in zip(urls, pool.map(content, urls.values()), strict=True) if text == name}
    print(*acknowledged - edits - uploads)


if __name__ == "__main__":
    socket.setdefaulttimeout(float(sys.argv[1]))
    if sys.argv[3:]:
        work(Path(sys.argv[2]), sys.argv[3])
    else:
        audit(Path(sys.argv[2]))
