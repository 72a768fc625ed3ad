"""Checks that the lists of names which decide operation IDs and guard IDs are those of version 1.5.0."""

import hashlib
import re
import unittest

from tests.harness.paths import ROOT

# Never change a digest. A retry would miss the receipt or the guard of its first attempt, and execute again.
DIGESTS = {
    "varying_headers": "3c2ca8acbef6ab55",
    "secret_headers": "bd013d785a36834f",
    "identifier_headers": "5328b66f73bac18c",
    "tenant_headers": "6651ea66c49877df",
    "secret_parameters": "6026d1833c68dbed",
    "signing_parameters": "e1f31c53a3471514",
    "varying_cookies": "cde9c8a7eea2096e",
    "secret_cookies": "65456042d827e5d9",
    "identifier_cookies": "4955c94506f5e365",
    "incidental_headers": "9b26af1db762b77c",
    "preview_headers": "ae56a543b98bb8b9",
    "proof_headers": "3364a7388f17618c",
}


def list_digests(source):
    """Returns a digest of the patterns and options of each NameList in the C++ text `source`."""
    code = re.sub(r"//.*", "", source)
    return {name: hashlib.sha256(" ".join(re.findall(r'"[^"]*"|BareWords::\w+', body)).encode()).hexdigest()[:16]
            for name, body in re.findall(r"constexpr NameList (\w+)\((.*?);", code, re.DOTALL)}


class IdNames(unittest.TestCase):
    def test_the_lists_are_unchanged(self):
        source = (ROOT / "src/core/credentials/id_names.hpp").read_text(encoding="utf-8")
        self.assertEqual(list_digests(source), DIGESTS, "add the name to a list in names.cpp instead")
