"""Builds the parts that store data and exchange it with other servers."""

from collections.abc import Mapping, Sequence

from edgora.node.data.attestations import Attestations
from edgora.node.data.bulk import Bulk
from edgora.node.data.call_backs import CallBacks
from edgora.node.data.content_keys import ContentKeys
from edgora.node.data.directory import Directory
from edgora.node.data.peer_answers import PeerAnswers
from edgora.node.data.peers import Peers
from edgora.node.data.records import NodeKeys
from edgora.node.data.storage import Storage
from edgora.node.data.task_files import TaskFiles
from edgora.node.host.settings import NodeSettings
from edgora.node.view.member import Member
from edgora.ports.blobs import Blobs, StorageArea
from edgora.ports.consensus import Consensus
from edgora.ports.files import ChunkStore, PeerApi
from edgora.wire.consortium.key_document import ServerMetadata
from edgora.wire.errors import Refused

_DISK_DIVISOR = 4
"""Files get at most a quarter of the disk by default. Then all default quotas and a ledger fit on a volume of 20 GiB."""


class DataParts:
    def __init__(
        self,
        member: Member,
        keys: NodeKeys,
        settings: NodeSettings,
        consensus: Consensus,
        blobs: Blobs,
        shares: Mapping[StorageArea, int],
        chunks: ChunkStore,
        peer_api: PeerApi,
    ) -> None:
        """The disk is divided among the storage areas in the proportions of `shares`.

        Raises Refused if none of this server's key documents is certified.
        """
        documents = keys.documents(settings.network_url, settings.public_url)
        _check_documents(documents, member)
        self.document_hash = documents[0].hash
        """The hash of this server's newest key document."""
        self.peer_api = peer_api
        self.peers = peers = Peers(consensus)
        self.directory = Directory(member.index, documents, settings.advert.position_mm, member.follower, peers)
        self.content_keys = ContentKeys(keys.sealing, keys.retired)
        total = sum(shares.values())
        quota = {area: share * settings.limits.disk_octets // total for area, share in shares.items()}
        self.storage = Storage(member, blobs, quota, chunks.free_bytes)
        file_quota = settings.limits.file_bytes or min(
            settings.limits.disk_octets, chunks.total_bytes() // _DISK_DIVISOR
        )
        self.files = TaskFiles(member, self.directory, chunks, peer_api, file_quota, settings.delays_ms)
        self.bulk = Bulk(member, self.storage, peers, self.files, self.content_keys)
        call_backs = CallBacks(member.genesis.id, self.directory, peer_api)
        self.peer_answers = PeerAnswers(
            member, self.directory, self.bulk, self.content_keys, consensus, call_backs, documents
        )
        self.attestations = Attestations(member, peers)
        self.peer_answers.take_attestation = self.attestations.take


def _check_documents(documents: Sequence[ServerMetadata], member: Member) -> None:
    """Check that the genesis document or the ledger certifies one of this server's key documents.

    A joining server passes the check, because it has no certified document until it is registered.
    """
    certified = [server.meta_hash for server in member.genesis.servers if server.id == member.index]
    if member.own_record is not None:
        certified.append(member.own_record.meta_hash)
    if certified and not any(document.hash in certified for document in documents):
        raise Refused(
            f"the key document of server {member.index} hashes to 0x{documents[0].hash.hex()}, certified is "
            f"0x{certified[0].hex()}",
            field="public_url",
            fix="use the keys and URLs that the genesis document or the registration was made from; "
            "then change the URLs with `edgora keys move`",
        )
