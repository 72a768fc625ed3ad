"""Tests which requests the default fingerprint treats as equal, with real clients and compressors."""

import gzip
import os
import pathlib
import subprocess
import zlib

import pytest

from tests.harness.cases import SystemCase
from tests.harness.proxy import is_sanitized_build

BODY = b'{"id":"a","amount":100,"note":"%s"}' % (b"0123456789" * 10_000)
JSON = ("Content-Type", "application/json")
FORM = ("Content-Type", "application/x-www-form-urlencoded")
GZIP = ("Content-Encoding", "gzip")

SEND_FORM_DATA = """
for (const name of ['a.bin', 'a.bin', 'b.bin']) {
  const body = new FormData();
  body.append('amount', '100');
  body.append('file', new Blob([Buffer.alloc(300000, 1)]), name);
  const response = await fetch(process.argv[1], { method: 'POST', headers: { 'Idempotency-Key': 'k' }, body });
  await response.arrayBuffer();
  console.log(`${response.status}`);
}
"""


def run(*command, data=b""):
    return subprocess.run(command, input=data, stdout=subprocess.PIPE, check=True, timeout=60).stdout


class EquivalenceCase(SystemCase):
    def start(self, **policy):
        self.app, self.oncegate = self.setup_pair(policy=policy)
        self.url = f"http://127.0.0.1:{self.oncegate.port}/pay"

    def post(self, body, *fields, key="k", target="/pay"):
        return self.oncegate.request("POST", target, [("Idempotency-Key", key), *fields], body)


class Multipart(EquivalenceCase):
    def curl(self, key, *arguments):
        return int(run("curl", "-s", "-o", os.devnull, "-w", "%{http_code}",
                       "-H", f"Idempotency-Key: {key}", *arguments, self.url))

    def test_curl(self):
        """Covers bodies in memory and in a temporary file."""
        self.start()
        file = pathlib.Path(self.directory, "upload")
        for subtype in ("form-data", "mixed", "related"):
            for size in (10, 3 << 20):
                with self.subTest(subtype=subtype, size=size):
                    content = os.urandom(size)
                    file.write_bytes(content + b"1")
                    command = (f"{subtype}{size}", "-H", f"Content-Type: multipart/{subtype}", "-F", "a=1", "-F")
                    self.assertEqual([self.curl(*command, f"f=@{file}") for _ in range(2)], [201, 201])
                    for change in ("filename=other", "type=text/html", 'headers="Content-ID: 1"'):
                        self.assertEqual(self.curl(*command, f"f=@{file};{change}"), 422)
                    file.write_bytes(content + b"2")
                    self.assertEqual(self.curl(*command, f"f=@{file}"), 422)
        self.assertEqual(self.app.hits(), 6)

    def test_many_parts_with_json_comparison(self):
        self.start(fingerprint={"body": "json"})
        self.assertEqual([self.curl("k", *["-Fa=1"] * 1500) for _ in range(2)], [201, 201])
        self.assertEqual(self.app.hits(), 1)

    @pytest.mark.needs("node")
    def test_node_form_data(self):
        self.start()
        self.assertEqual(run("node", "--input-type=module", "-e", SEND_FORM_DATA, self.url), b"201\n201\n422\n")
        self.assertEqual(self.app.hits(), 1)


class Compression(EquivalenceCase):
    def test_content_is_compared_and_the_original_bytes_are_forwarded(self):
        self.start()
        original = gzip.compress(BODY, mtime=1)
        first = self.post(original, JSON, GZIP)
        for coding, body in (("gzip", gzip.compress(BODY, 1, mtime=2)), ("X-GZIP", original), ("identity", BODY),
                             ("gzip", gzip.compress(BODY[:9]) + gzip.compress(BODY[9:])),
                             ("deflate", zlib.compress(BODY))):
            with self.subTest(coding):
                self.assert_replay_of(first, self.post(body, JSON, ("Content-Encoding", coding)))
        for body in (gzip.compress(BODY + b" "), original + gzip.compress(b" "), original + b"x", original[:-1], BODY):
            self.assert_problem(self.post(body, JSON, GZIP), "key-reused")
        self.assert_problem(self.post(original, JSON), "key-reused")
        self.assertEqual([request.body for request in self.app.requests], [original])

    @pytest.mark.needs("node")
    def test_brotli_is_compared_as_bytes(self):
        self.start()
        script = "process.stdout.write(zlib.brotliCompressSync(fs.readFileSync(0)))"
        body, other = (run("node", "-e", script, data=data) for data in (BODY, BODY + b" "))
        brotli = ("Content-Encoding", "br")
        self.assert_replay_of(self.post(body, JSON, brotli), self.post(body, JSON, brotli))
        self.assert_problem(self.post(other, JSON, brotli), "key-reused")
        self.post(BODY, JSON, key="plain")
        self.assert_problem(self.post(body, JSON, brotli, key="plain"), "not-replayable")
        self.assertEqual([request.body for request in self.app.requests], [body, BODY])

    @pytest.mark.needs("node")
    def test_opaque_retry_finds_the_record_of_a_key_that_is_also_in_the_body(self):
        self.start(scope=["route", "caller?"])
        key = "8e03978e-40d5-43e8-bc93-6894a57f9324"
        body = b'{"id":"%s"}' % key.encode()
        caller = ("Authorization", "Bearer " + "a" * 30)
        self.post(body, JSON, caller, key=key)
        compressed = run("node", "-e", "process.stdout.write(zlib.brotliCompressSync(fs.readFileSync(0)))", data=body + b" " * 999)
        self.assert_problem(self.post(compressed, JSON, caller, ("Content-Encoding", "br"), key=key), "not-replayable")
        self.assertEqual(self.app.hits(), 1)

    def test_content_is_compared_up_to_1_mib(self):
        self.start()
        for size, status in (((1 << 20) - 100, 201), (1 << 20, 422)):
            content = os.urandom(size)
            responses = [
                self.post(gzip.compress(b"--%d\r\n\r\n%s\r\n--%d--" % (boundary, content, boundary), 1), GZIP,
                          ("Content-Type", f"multipart/mixed; boundary={boundary}"), key=str(size))
                for boundary in (1, 2)]
            self.assertEqual([response.status for response in responses], [201, status])
        self.assertEqual(self.app.hits(), 2)

    def test_json_comparison(self):
        self.start(fingerprint={"body": "json", "ignore": ["/t"]})
        first = self.post(gzip.compress(b'{"a":1,"t":1}'), JSON, GZIP)
        self.assert_replay_of(first, self.post(gzip.compress(b'{"t":2, "a":1}'), JSON, GZIP))
        self.assert_problem(self.post(gzip.compress(b'{"a":2,"a":1}'), JSON, GZIP), "key-reused")

    def test_body_that_expands_to_2_gib_is_compared_as_bytes(self):
        self.start()
        bomb = gzip.compress(bytes(1 << 20)) * 2048
        memory = self.oncegate.memory_peak_bytes()
        self.assert_replay_of(self.post(bomb, JSON, GZIP), self.post(bomb, JSON, GZIP))
        self.assert_problem(self.post(bomb + gzip.compress(b"x"), JSON, GZIP), "key-reused")
        if not is_sanitized_build():
            self.assertLess(self.oncegate.memory_peak_bytes() - memory, 48 << 20)

    def test_optional_key_in_the_body_is_not_bypassed(self):
        """The key is read from a compressed body. A body that cannot be decompressed is rejected."""
        for source, content_type, body in (("json:/id", JSON, BODY), ("form:id", FORM, b"id=a&b=")):
            with self.subTest(source):
                self.start(key={"from": source, "syntax": "bare", "required": False})
                first = self.post(gzip.compress(body, mtime=1), content_type, GZIP)
                self.assert_replay_of(first, self.post(gzip.compress(body, mtime=2), content_type, GZIP))
                for coding, data in (("gzip", gzip.compress(body) + b"x"),
                                     ("gzip", gzip.compress(body + b" " * (1 << 20))),
                                     ("gzip, gzip", gzip.compress(gzip.compress(body)))):
                    self.assert_problem(self.post(data, content_type, ("Content-Encoding", coding)), "key-invalid")
                self.assertEqual(self.app.hits(), 1)

    def test_order_is_read_from_the_content(self):
        self.start(delivery="async", unknown_outcome="retry", order={"entity": "json:/id", "sequence": "json:/n"})
        for number, result in ((2, "delivered"), (1, "superseded")):
            self.post(gzip.compress(b'{"id":"a","n":%d}' % number), JSON, GZIP, key=result)
            self.assert_metric(self.oncegate, 1, "oncegate_deliveries_total", route="pay", result=result)
        self.assertEqual(self.app.hits(), 1)


class Heads(EquivalenceCase):
    def test_equivalent_spellings(self):
        self.start()
        first = self.post(b"{}", ("Content-Type", "Application/JSON;charset=UTF-8"), target="/pay/%7ea?q=b%20c")
        retry = self.post(b"{}", ("Content-Type", "application/json; charset=utf-8"), target="/pay/~a?q=b+c")
        self.assert_replay_of(first, retry)

    def test_different_operations(self):
        self.start()
        for name in ("X-HTTP-Method-Override", "X-Amz-Target", "SOAPAction", "Content-Range", "Content-Encoding"):
            with self.subTest(name):
                first = self.post(b"{}", (name, "POST"), key=name)
                self.assert_replay_of(first, self.post(b"{}", (name, "POST"), key=name))
                self.assert_problem(self.post(b"{}", (name, "PATCH"), key=name), "key-reused")
                self.assert_problem(self.post(b"{}", key=name), "key-reused")

    def test_different_documents_labelled_as_forms(self):
        self.start()
        for key, body in (("object", b'{"a":"1+2"}'), ("array", b'["1+2"]'), ("xml", b"<a>1+2</a>")):
            with self.subTest(key):
                self.assert_replay_of(self.post(body, FORM, key=key), self.post(body, FORM, key=key))
                self.assert_problem(self.post(body.replace(b"+", b" "), FORM, key=key), "key-reused")

    def test_retry_through_another_instance(self):
        self.start()
        first = self.post(b"{}", target="http://127.0.0.1:8080/pay")
        for host in ("127.0.0.1:8081", "localhost", "localhost.", "[::1]:8080", "10.0.0.2", "oncegate-2:8080"):
            with self.subTest(host):
                self.assert_replay_of(first, self.post(b"{}", target=f"http://{host}/pay"))

    def test_different_hosts(self):
        self.start()
        self.assertEqual(self.post(b"{}", target="http://a.example/pay").status, 201)
        self.assert_problem(self.post(b"{}", target="http://b.example/pay"), "key-reused")
