"""A gRPC service, and the base class for tests that call it through the proxy."""

import collections
import concurrent.futures

import grpc
from grpc import StatusCode

from .cases import SystemCase
from .ports import free_port
from .waiting import DEFAULT_TIMEOUT, wait_until

PAY = "/test.Service/Pay"
KEYED = {"preset": "grpc", "scope": ["route"]}
Outcome = collections.namedtuple("Outcome", "code details message headers trailers replayed")


def outcome(call):
    """Waits for a unary call. The replay marker of a Trailers-Only response is part of the trailers."""
    message = None if call.exception() else call.result()
    headers, trailers = (list(metadata or ()) for metadata in (call.initial_metadata(), call.trailing_metadata()))
    marker = ("idempotent-replayed", "true")
    return Outcome(call.code(), call.details(), message, [tuple(item) for item in headers if item != marker],
                   [tuple(item) for item in trailers if item != marker], marker in headers + trailers)


class Service(grpc.GenericRpcHandler):
    """A gRPC server that passes every call to `handler(requests, context)`, which yields the response messages."""

    def __init__(self, handler, *options, credentials=None):
        self.handler, self.calls = handler, []
        self._threads = concurrent.futures.ThreadPoolExecutor(8)
        self._server = grpc.server(self._threads, [self], options=options)
        address = f"127.0.0.1:{free_port()}"
        self.port = (self._server.add_secure_port(address, credentials) if credentials
                     else self._server.add_insecure_port(address))
        self._server.start()

    def service(self, handler_call_details):
        self.calls.append(dict(handler_call_details.invocation_metadata))
        return grpc.stream_stream_rpc_method_handler(self.handler)

    def stop(self):
        self._server.stop(0).wait(DEFAULT_TIMEOUT)
        self._threads.shutdown(wait=False)


def paying(message=b"paid", before=None, after_headers=None):
    """Returns a handler that sends metadata, `message` and trailers. It waits for the two optional gates."""
    def handler(requests, context):
        list(requests)
        if before:
            before.wait(DEFAULT_TIMEOUT)
        context.send_initial_metadata([("x-header", "h")])
        if after_headers:
            after_headers.wait(DEFAULT_TIMEOUT)
        context.set_trailing_metadata([("x-b", "1"), ("x-a-bin", b"\0\xff"), ("x-b", "2")])
        yield message

    return handler


class GrpcCase(SystemCase):
    def start(self, handler, policy=None, upstream=None, **sections):
        self.service = Service(handler)
        self.addCleanup(self.service.stop)
        config = self.config(self.service, **sections)
        config["upstreams"]["app"].update({"protocol": "http2", **(upstream or {})})
        config["routes"][0].update(match={"path": PAY}, idempotency={**KEYED, **(policy or {})})
        config["routes"][1].update(match={"path": "/test.Service/**"})
        self.oncegate = self.proxy(config)
        self.channel = self.connect()

    def connect(self, *options):
        channel = grpc.insecure_channel(f"127.0.0.1:{self.oncegate.port}", [("grpc.enable_http_proxy", 0), *options])
        self.addCleanup(channel.close)
        return channel

    def begin(self, key, message=b"100", method=PAY, channel=None, timeout=DEFAULT_TIMEOUT, **options):
        metadata = [("idempotency-key", key)] if key else []
        return (channel or self.channel).unary_unary(method).future(message, timeout, metadata, **options)

    def call(self, *arguments, **options):
        return outcome(self.begin(*arguments, **options))

    def wait_for_record(self, state):
        def records():
            return self.oncegate.admin_request("GET", f"/v1/records?state={state}").json()["records"]

        return wait_until(records, f"a record is {state}")[0]

    def assert_paid(self, result, message=b"paid"):
        self.assertEqual((result.code, result.message), (StatusCode.OK, message), result.details)
        self.assertIn(("x-header", "h"), result.headers)
        self.assertEqual(result.trailers, [("x-b", "1"), ("x-a-bin", b"\0\xff"), ("x-b", "2")])

    def assert_replayed(self, first, retry):
        self.assertFalse(first.replayed)
        self.assertEqual(retry, first._replace(replayed=True))

    def assert_error(self, result, code, problem):
        self.assertEqual((result.code, result.details.partition(":")[0]), (code, problem), result.details)
