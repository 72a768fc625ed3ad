"""@node-idempotency/nestjs with its Redis adapter."""

from tests.peers.node_layer import NodeLayer


class Definition(NodeLayer):
    name = layer = "@node-idempotency/nestjs"
    description = "idempotency interceptor for NestJS"
    notes = {
        "two callers with the same key get separate responses": "records are identified by method, path and key",
        "after a crash in mid-request, the in-flight state ends within 10 s":
            "the record expires after one day by default",
    }
    application = "node_idempotency.cjs"
    # The library's peer dependencies exclude later versions of NestJS, and NestJS 10 uses Express 4.
    npm = {"@nestjs/common": "10.4.22", "@nestjs/core": "10.4.22", "@nestjs/platform-express": "10.4.22",
           "@node-idempotency/nestjs": "1.0.4", "@node-idempotency/storage-adapter-redis": "1.0.2",
           "express": "4.22.3", "reflect-metadata": "0.2.2", "rxjs": "7.8.2"}
