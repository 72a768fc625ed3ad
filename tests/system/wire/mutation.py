"""Generates single-byte mutations of a message."""

import random

SPECIAL_BYTES = b"\x00\t\n\r !\"%,-/0:;=x\x7f\x80\xff"
SEED = 20


def mutations(base):
    """Yields (name, bytes) for each deletion, replacement and insertion of one byte in `base`."""
    for offset in range(len(base)):
        yield f"without-{offset}", base[:offset] + base[offset + 1:]
        for byte in SPECIAL_BYTES:
            yield f"{byte:02x}-at-{offset}", base[:offset] + bytes([byte]) + base[offset + 1:]
            yield f"{byte:02x}-before-{offset}", base[:offset] + bytes([byte]) + base[offset:]


def all_mutations(bases):
    return [(f"{base}-{name}", data) for base, original in bases.items() for name, data in mutations(original)]


def sample_mutations(bases, fraction, salt=""):
    """Returns a deterministic sample of the mutations, because running all of them takes about a minute.
    The selection depends on the mutation names and on `salt`."""
    return [(name, data) for name, data in all_mutations(bases)
            if random.Random(f"{SEED} {salt}{name}").random() < fraction]
