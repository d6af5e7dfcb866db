"""Files between the user's disk and the servers: reading and uploading them, fetching large results, saving output."""

from edgora.client.files.download import download_result
from edgora.client.files.local import Entry, LocalFile
from edgora.client.files.saving import save_files
from edgora.client.files.upload import Uploaded, find_source, upload_files

__all__ = ["Entry", "LocalFile", "Uploaded", "download_result", "find_source", "save_files", "upload_files"]
