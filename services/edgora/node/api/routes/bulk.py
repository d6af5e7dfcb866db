"""Routes for bulk data: inputs, WASM modules, results and logs. All but the modules are sealed (encrypted).

An upload is charged to its owner: the account that signed its digest, or else the sender's network address.
"""

import re
from collections.abc import Callable, Coroutine
from typing import Annotated, Any

import msgspec
from fastapi import APIRouter, Query, Request, Response

from edgora.node.api.middleware.uploaders import UPLOADER_PARAMETERS, uploader_of
from edgora.node.api.routes.lazy import LazyRoute, lazy_router
from edgora.node.data.bulk import Bulk, no_module
from edgora.node.data.deliveries import Deliveries
from edgora.node.data.records import InputRecord
from edgora.node.data.uploads import Uploads, read_json, read_raw
from edgora.node.limits.threads import to_thread_if_large
from edgora.node.view import resources
from edgora.node.view.archive import Archive
from edgora.ports.blobs import StorageArea
from edgora.ports.runner import Runner
from edgora.web.disconnects import unless_disconnected
from edgora.web.parameters import DEFAULT_TIMEOUT_MS, Hash, TimeoutMs
from edgora.web.problems import errors, extra_response
from edgora.wire import rest
from edgora.wire.encoding.codec import encode
from edgora.wire.encoding.hashing import keccak_large
from edgora.wire.errors import NotFound, Refused, TooLarge
from edgora.wire.rest.lean import RAW, RawBody
from edgora.wire.tasks.files import CHUNK_BYTES
from edgora.wire.tasks.runtimes import CLASSIC, RUNTIMES, WASI
from edgora.wire.tasks.snippets import HEADER

WASM_MEDIA_TYPE = "application/wasm"
_BINARY = {"schema": {"type": "string", "format": "binary"}}
_BYTES_CONTENT = {"application/octet-stream": _BINARY}  # generators of clients know no other type of raw bytes
WASM_CONTENT = {WASM_MEDIA_TYPE: _BINARY, **_BYTES_CONTENT}
_WASM_BODY: dict[str, Any] = {
    "requestBody": {"required": True, "description": f"also as {WASM_MEDIA_TYPE}", "content": _BYTES_CONTENT}
}
_WASM_RESPONSES: dict[int | str, dict[str, Any]] = {
    200: {"description": "the module", "content": WASM_CONTENT},
    206: {"description": "up to 1 MiB of the module, for a request with a Range", "content": WASM_CONTENT},
    304: {"description": "the client has it already"},
}
_Runtime = Annotated[str, Query(max_length=64, description="the runtime that the module is for")]
_Task = Annotated[str | None, Query(pattern="^0x[0-9a-f]{64}$", description="the task that a server needs it for")]
_Signature = Annotated[
    str | None,
    Query(
        pattern="^0x[0-9a-f]{130}$",
        description="that server's signature of Download(bytes32 task,uint16 holder) in the ledger's domain",
    ),
]
_Account = Annotated[rest.Hex20 | None, Query(description="the account that wants to run it")]
_RANGE = re.compile("bytes=([0-9]{1,12})-([0-9]{1,12})")


def inputs_router(uploads: Uploads) -> APIRouter:
    async def store(request: Request, upload: InputRecord) -> Response:
        snippets, stated_id = request.headers.get(HEADER, ""), request.query_params.get("offer", "")
        digest, owner_of = request.path_params["digest"], uploader_of(request.scope).owner_of
        stored, is_new = await uploads.put(digest, upload, owner_of, snippets, stated_id)
        return Response(msgspec.json.encode(stored), 201 if is_new else 200, media_type="application/json")

    class InputRoute(LazyRoute):
        def handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
            handle_json = super().handler()

            async def handle(request: Request) -> Response:
                if request.headers.get("content-type") != RAW:
                    return await handle_json(request)
                return await store(request, read_raw(await request.body()))

            return handle

    routes = lazy_router(prefix="/v1", tags=["tasks"], route_class=InputRoute)

    @routes.put(
        "/inputs/{digest}",
        status_code=201,
        response_model=rest.StoredInput,
        openapi_extra={"parameters": [UPLOADER_PARAMETERS["offer"], UPLOADER_PARAMETERS["signature"]]},
        responses=extra_response(200, rest.StoredInput, "It was stored already") | errors(413, 422),
    )
    async def put_input(digest: Hash, upload: rest.InputUpload, request: Request) -> Response:  # noqa: ARG001 - it is validated
        """Upload a sealed input to its source server, which returns a signed `Stored` once the input is on disk.

        A body of the type application/msgpack carries the ciphertext as raw bytes; see the manual's protocol.
        """
        return await store(request, read_json(upload))

    return routes


def results_router(archive: Archive, deliveries: Deliveries, bulk: Bulk) -> APIRouter:
    routes = lazy_router(prefix="/v1", tags=["tasks"])

    @routes.get("/tasks/{id}/result", responses=errors(404, 409))
    async def get_result(id: Hash) -> rest.SealedResult:
        """The sealed result, from this node or another holder. Check its digest against the certified receipt."""
        return await deliveries.sealed_result(archive.task(resources.unhex(id, "id")))

    @routes.get("/tasks/{id}/delivery", response_model=rest.TaskDelivery, responses=errors(404))
    async def get_delivery(
        id: Hash, request: Request, timeout_ms: TimeoutMs = DEFAULT_TIMEOUT_MS, *, attested: bool = False
    ) -> Response:
        """The task, its proofs and its sealed result in one response.

        The request waits until the result is certified, the task ends without a result, or the timeout expires.
        With `attested`, a quorum's signatures over the receipt may take the place of a later block, which is quicker.
        With `Accept: application/msgpack`, a large result comes as raw bytes; see the manual's protocol.
        """
        offer_id = resources.unhex(id, "id")
        # A client may ask several nodes for the same delivery, and leave once one has answered.
        apart = list[bytes]() if RAW in request.headers.get("accept", "") else None
        waiting = deliveries.wait_for_delivery(offer_id, timeout_ms, attested=attested, apart=apart)
        delivery = msgspec.json.encode(await unless_disconnected(waiting, request.receive))
        if apart:
            return Response(encode(RawBody(delivery, apart[0])), media_type=RAW)
        return Response(delivery, media_type="application/json")

    @routes.get(
        "/tasks/{id}/log",
        response_model=rest.JweEnvelope,
        responses={204: {"description": "with `relay`: the executor says that the run left no log"}, **errors(404)},
    )
    async def get_log(id: Hash, *, relay: bool = False) -> rest.JweEnvelope | Response:
        """The log of the task's run, sealed to the task's owner: end reason, exit status and stderr.

        The executor and the holders of the result have it. With `relay`, any other node fetches it from them.
        A holder's copy has no wrapped key, and opens only with the key that follows from the input's.
        """
        offer_id = resources.unhex(id, "id")
        if (log := await bulk.read_log(offer_id)) is not None:
            return log.to_jwe()
        if not relay:
            raise NotFound("this server has no log of this task", field="id", fix="ask with relay=true")
        return await deliveries.relayed_log(archive.task(offer_id)) or Response(status_code=204)

    return routes


def module_uploads_router(bulk: Bulk, runner: Runner) -> APIRouter:
    routes = lazy_router(prefix="/v1", tags=["tasks"])

    @routes.put(
        "/modules/{digest}",
        status_code=201,
        response_model=rest.Module,
        openapi_extra=_WASM_BODY | {"parameters": [UPLOADER_PARAMETERS["signature"]]},
        responses=extra_response(200, rest.Module, "It was stored already") | errors(413, 422),
    )
    async def put_module(
        digest: Hash, request: Request, response: Response, runtime: _Runtime = CLASSIC
    ) -> rest.Module:
        """Upload a WASM module. The node validates and stores it, and compiles it if a known account signed.

        A module for a named runtime is not compiled here, because that may take minutes.
        Only the account that signs can run it, unless it is a kernel.
        """
        wasm = await request.body()
        expected = resources.unhex(digest, "digest")
        uploader = uploader_of(request.scope)
        owner = uploader.owner_of(expected)
        _check_runtime(runtime, len(wasm))
        if (actual := await to_thread_if_large(len(wasm), keccak_large, wasm)) != expected:
            raise Refused(
                f"the body hashes to 0x{actual.hex()}, the path names {digest}",
                field="digest",
                fix="put to /v1/modules/{keccak-256 of the body}",
            )
        try:
            if runtime != CLASSIC:
                info = await runner.check(wasm, runtime)
            else:  # an owner that is not bytes is a stranger's network address
                info = await (runner.prepare(wasm) if isinstance(owner, bytes) else runner.check(wasm))
        except Refused as error:
            error.field = error.field or "body"
            raise
        is_new = await bulk.store_upload(StorageArea.MODULES, expected, wasm, owner)
        if (signer := uploader.signer_of(expected)) is not None:
            await bulk.module_access.grant(expected, signer, owner)
        response.status_code = 201 if is_new else 200
        return resources.build(rest.Module, info, digest=digest)

    return routes


def _check_runtime(runtime: str, size: int) -> None:
    if runtime not in RUNTIMES:
        fix = f"leave it out, or name {WASI}"
        raise Refused(f"this consortium has no runtime {runtime!r}", field="query.runtime", fix=fix)
    limit = RUNTIMES[runtime].module_bytes
    if size > limit:
        raise TooLarge(
            f"the body has more than {limit} bytes", field="body", fix=f"send at most {limit} bytes to this path"
        )


def module_downloads_router(bulk: Bulk) -> APIRouter:
    routes = lazy_router(prefix="/v1", tags=["tasks"])

    @routes.get("/modules/{digest}", responses=_WASM_RESPONSES | errors(404), response_class=Response)
    async def get_module(digest: Hash, request: Request, task: _Task = None, signature: _Signature = None) -> Response:
        """Download a kernel or a runtime. A user's own module goes only to a server that has a duty for its task.

        Modules never change, so a request with the digest in If-None-Match gets a 304.
        """
        key, offer_id, server = resources.unhex(digest, "digest"), None, None
        if task is not None and signature is not None:
            offer_id = resources.unhex(task, "task")
            server = bulk.module_access.downloader(offer_id, resources.unhex(signature, "signature"))
        await bulk.check_module_reader(key, server, offer_id)
        if digest in request.headers.get("if-none-match", "") and bulk.has(StorageArea.MODULES, key):
            return Response(status_code=304, headers={"ETag": f'"{digest}"'})
        if span := _RANGE.fullmatch(request.headers.get("range", "")):  # any other form gets the whole module
            start, last = int(span[1]), int(span[2])
            size, part = await bulk.module_part(key, start, max(0, min(last + 1 - start, CHUNK_BYTES))) or (0, b"")
            if part:
                headers = {"ETag": f'"{digest}"', "Content-Range": f"bytes {start}-{start + len(part) - 1}/{size}"}
                return Response(part, 206, headers, WASM_MEDIA_TYPE)
        wasm = await bulk.get(StorageArea.MODULES, key)
        if wasm is None:
            raise no_module(key)
        return Response(wasm, media_type=WASM_MEDIA_TYPE, headers={"ETag": f'"{digest}"'})

    @routes.head("/modules/{digest}", responses={200: {"description": "stored"}, 404: {"description": "not stored"}})
    async def head_module(digest: Hash, account: _Account = None) -> Response:
        """Whether this node has a module that `account` may run, so that the account need not upload it."""
        key = resources.unhex(digest, "digest")
        may_use = bulk.module_access.may_use(key, resources.unhex(account, "account")) if account else False
        octets = bulk.size_of(StorageArea.MODULES, key)
        if octets is None or not (may_use or bulk.module_access.is_public(key)):
            raise no_module(key)
        return Response(media_type=WASM_MEDIA_TYPE, headers={"ETag": f'"{digest}"', "Content-Length": str(octets)})

    return routes
