"""Compares the successful requests behind Oncegate and nginx while the upstream partly fails.

See tests/bench/README.md."""

import argparse
import asyncio
import collections
import contextlib
import os
import random
import tempfile
import time
import uuid

from tests.bench.report import Figure, print_figures
from tests.harness.client import Response, keyed
from tests.harness.http import request_bytes
from tests.harness.programs import Nginx, PortPrintingServer
from tests.harness.proxy_command import ProxyCommand

RATE = 30  # Requests per second.
DELAY_MS = 400  # Twelve requests are in progress at a time.

# The request selects its failure, so that each proxy receives the same failures.
UPSTREAM = f"""
const server = require("node:http").createServer((request, response) => request.resume().on("end", () => {{
  const result = request.headers["x-result"];
  setTimeout(() => result === "reset" ? response.destroy() : response.writeHead(Number(result)).end(), {DELAY_MS});
}}));
server.listen(0, "127.0.0.1", () => console.log(String(server.address().port)));
"""

Request = collections.namedtuple("Request", "result path caller", defaults=("201", "/orders", "customer"))


def random_failures(percent):
    return lambda number: Request("502" if random.Random(number).random() < percent / 100 else "201")


# Each case maps the number of a request to that request.
CASES = {
    "one_server_of_ten": lambda number: Request("502" if number % 10 == 0 else "201"),
    "one_endpoint": lambda number: Request() if number % 3 else Request("502", f"/shops/{'x' * (number % 50)}s/exports"),
    "one_caller": lambda number: Request() if number % 3 else Request("reset", caller="attacker"),
    "one_crash": lambda number: Request("reset" if RATE <= number < RATE + 12 else "201"),
    **{f"random_{percent}": random_failures(percent) for percent in (5, 20, 70)},
}


async def succeeds(port, request):
    fields = [("X-Result", request.result), ("Authorization", f"Bearer {request.caller}"), ("Connection", "close")]
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    with contextlib.closing(writer):
        writer.write(request_bytes("POST", request.path, keyed(uuid.uuid4(), fields), b"{}"))
        return Response(await reader.readuntil(b"\r\n\r\n")).status == 201


async def count_successes(port, case, seconds):
    start, tasks = time.monotonic(), []
    for number in range(round(seconds * RATE)):
        await asyncio.sleep(start + number / RATE - time.monotonic())
        tasks.append(asyncio.create_task(succeeds(port, case(number))))
    return sum(await asyncio.gather(*tasks))


def start_proxies(stack, url):
    """Yields the ports of nginx and of Oncegate with its defaults."""
    directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="oncegate-bench-"))
    nginx = Nginx(directory, f"server {{ listen 127.0.0.1:{{port}}; location / {{ proxy_pass {url}; }} }}")
    stack.callback(nginx.stop)
    yield nginx.port
    proxy = ProxyCommand(directory, ["--to", url], {}).start()
    stack.callback(proxy.kill)
    yield proxy.port


async def measure(ports, seconds):
    """Runs all cases at the same time. Returns the successes at each port of each case."""
    return await asyncio.gather(*(asyncio.gather(*(count_successes(port, CASES[name], seconds) for port in ports[name]))
                                  for name in ports))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="path to oncegate")
    parser.add_argument("--only", nargs="+", choices=CASES, default=list(CASES), help="cases to run")
    parser.add_argument("--seconds", type=float, default=60, help="duration of the load")
    options = parser.parse_args()
    os.environ["ONCEGATE_BIN"] = os.path.abspath(options.binary)
    with contextlib.ExitStack() as stack:
        upstream = PortPrintingServer(["node", "-e", UPSTREAM])
        stack.callback(upstream.stop)
        ports = {name: list(start_proxies(stack, f"http://127.0.0.1:{upstream.port}")) for name in options.only}
        results = asyncio.run(measure(ports, options.seconds))
    for name, (nginx, default) in zip(ports, results):
        print_figures(name, [options.binary], [[
            Figure("Successes behind nginx", nginx),
            Figure("Default settings, relative to nginx", default / nginx, at_least=0.95)]])


if __name__ == "__main__":
    main()
