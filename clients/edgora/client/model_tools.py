"""What a tool needs for models. Call `tools.require_libraries` first, because this needs the extra `models`."""

from edgora.client.models.arrays import Arrays, checked, pack, unpack
from edgora.client.models.asynchronous import AsyncModel
from edgora.client.models.graphs import ModelFile
from edgora.client.models.ready import Vectors, open_photo

__all__ = ["Arrays", "AsyncModel", "ModelFile", "Vectors", "checked", "open_photo", "pack", "unpack"]
