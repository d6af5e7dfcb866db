"""Routes for files (protocol.md 3). Clients upload through them, and servers and clients download.

Whoever knows an id may read the file as it is stored. A private file is ciphertext, and the id of a result is only in
its envelope, which is withheld if the result is.
"""

from typing import Annotated, Any

from fastapi import APIRouter, Path, Query, Request, Response

from edgora.node.api.middleware.uploaders import UPLOADER_PARAMETERS, uploader_of
from edgora.node.api.routes.lazy import lazy_router
from edgora.node.data.files import Files, KeptFile
from edgora.node.view.resources import hex_of, unhex
from edgora.web.parameters import Hash
from edgora.web.problems import errors
from edgora.wire.rest.files import StoredFile
from edgora.wire.tasks.files import MAX_CHUNKS, MAX_RUN_CHUNKS, MEDIA_TYPE, Manifest

_CONTENT = {MEDIA_TYPE: {"schema": {"type": "string", "format": "binary"}}}
_BODY: dict[str, Any] = {"requestBody": {"required": True, "content": _CONTENT}}
_BYTES: dict[int | str, dict[str, Any]] = {200: {"description": "the bytes", "content": _CONTENT}}
_NO_SNIFFING = {"X-Content-Type-Options": "nosniff"}  # a public file may look like a web page
_Index = Annotated[int, Path(ge=0, lt=MAX_CHUNKS, description="the chunk's number, from 0")]
_Count = Annotated[int, Query(ge=1, le=MAX_RUN_CHUNKS, description="the most consecutive chunks to send")]


def router(files: Files) -> APIRouter:
    routes = lazy_router(prefix="/v1/files", tags=["files"])

    @routes.put(
        "/{id}", openapi_extra=_BODY | {"parameters": [UPLOADER_PARAMETERS["signature"]]}, responses=errors(413, 507)
    )
    async def put_file(id: Hash, request: Request) -> StoredFile:
        """Begin or continue an upload with the file's manifest. The answer lists the chunks to send."""
        manifest = Manifest.unpack(await request.body(), unhex(id, "id"))
        return _resource(await files.begin_upload(manifest, uploader_of(request.scope).owner_of(manifest.id)))

    @routes.get("/{id}", responses=errors(404, 507))
    async def get_file(id: Hash) -> StoredFile:
        """What this node has of a file."""
        return _resource(await files.get(unhex(id, "id")))

    @routes.get("/{id}/manifest", responses=_BYTES | errors(404, 507), response_class=Response)
    async def get_manifest(id: Hash) -> Response:
        """The list of a file's chunks. Its SHA-256 is the id."""
        file = await files.get(unhex(id, "id"))
        return Response(file.manifest.packed, media_type=MEDIA_TYPE, headers=_NO_SNIFFING)

    @routes.put("/{id}/chunks/{index}", status_code=204, openapi_extra=_BODY, responses=errors(404, 413, 507))
    async def put_chunk(id: Hash, index: _Index, request: Request) -> None:
        """Upload a chunk, or several in a row. No signature is needed: only the bytes that the manifest lists are taken."""
        await files.upload_chunk(unhex(id, "id"), index, await request.body())

    @routes.get("/{id}/chunks/{index}", responses=_BYTES | errors(404, 409, 507), response_class=Response)
    async def get_chunk(id: Hash, index: _Index, count: _Count = 1) -> Response:
        """Download a chunk, or several in a row. The status is 409 if this node has the file without the first."""
        run = await files.read_chunk(unhex(id, "id"), index, count)
        return Response(run, media_type=MEDIA_TYPE, headers=_NO_SNIFFING)

    return routes


def _resource(file: KeptFile) -> StoredFile:
    manifest = file.manifest
    return StoredFile(
        id=hex_of(manifest.id),
        size=manifest.size,
        chunks=manifest.chunks,
        missing=sorted(file.missing),
        run_chunks=MAX_RUN_CHUNKS,
    )
