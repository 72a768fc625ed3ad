"""express-idempotency with its Redis adapter."""

from tests.peers.node_layer import NodeLayer


class Definition(NodeLayer):
    name = layer = "express-idempotency"
    description = "idempotency middleware for Express"
    notes = {
        "a retry gets the same 402": "only 2xx responses are stored by default",
        "a retry gets the same 500": "only 2xx responses are stored by default",
        "two callers with the same key get separate responses": "records are identified by the key alone",
        "after a crash in mid-request, the in-flight state ends within 10 s":
            "the record expires after one day by default",
        "a retry after an upstream disconnect is not executed":
            "the application reports the error as documented, which releases the key",
    }
    application = "express_idempotency.cjs"
    npm = {"express": "5.3.0", "express-idempotency": "1.0.6", "express-idempotency-redis-adapter": "1.0.8"}
