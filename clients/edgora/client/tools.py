"""What a tool around the SDK needs beside a client: keys, pins, amounts, inputs, tiles and proofs."""

from typing import TYPE_CHECKING

from edgora.foundation.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from edgora.client.account.budget import NamedBill as NamedBill
    from edgora.client.account.exits import other_region_address as other_region_address
    from edgora.client.account.fees import Payment as Payment
    from edgora.client.account.fees import look_up_payments as look_up_payments
    from edgora.client.account.orders import Price as Price
    from edgora.client.account.orders import exact_limit as exact_limit
    from edgora.client.account.orders import exact_price as exact_price
    from edgora.client.account.sellers import advertisers as advertisers
    from edgora.client.account.sellers import live_sellers as live_sellers
    from edgora.client.account.session import require_quorum as require_quorum
    from edgora.client.amounts import format_bytes as format_bytes
    from edgora.client.amounts import format_cost as format_cost
    from edgora.client.amounts import format_money as format_money
    from edgora.client.amounts import format_ms as format_ms
    from edgora.client.amounts import parse_bytes as parse_bytes
    from edgora.client.files import LocalFile as LocalFile
    from edgora.client.files import save_files as save_files
    from edgora.client.functions.scripts import script_program as script_program
    from edgora.client.kernels import from_kernel_output as from_kernel_output
    from edgora.client.kernels import to_kernel_output as to_kernel_output
    from edgora.client.keys.home import Pins as Pins
    from edgora.client.keys.home import edgora_home as edgora_home
    from edgora.client.keys.home import is_loopback_url as is_loopback_url
    from edgora.client.keys.home import journal_path as journal_path
    from edgora.client.keys.home import open_key as open_key
    from edgora.client.keys.home import pin_name as pin_name
    from edgora.client.keys.keystore import export_wallet as export_wallet
    from edgora.client.keys.keystore import import_wallet as import_wallet
    from edgora.client.keys.keystore import load_signing_key as load_signing_key
    from edgora.client.keys.keystore import stored_passphrase as stored_passphrase
    from edgora.client.keys.trust import hex0x as hex0x
    from edgora.client.keys.trust import unhex as unhex
    from edgora.client.limits import LIMITS as LIMITS
    from edgora.client.limits import Limits as Limits
    from edgora.client.limits import in_runtime as in_runtime
    from edgora.client.limits import require_runtime as require_runtime
    from edgora.client.maps.arguments import NamedProof as NamedProof
    from edgora.client.maps.arguments import budget_of as budget_of
    from edgora.client.maps.kernels import KernelInput as KernelInput
    from edgora.client.maps.kernels import KernelWork as KernelWork
    from edgora.client.maps.kernels import check_file as check_file
    from edgora.client.maps.kernels import largest_file as largest_file
    from edgora.client.maps.proof import Header as Header
    from edgora.client.maps.proof import Part as Part
    from edgora.client.maps.proof import check_map_proof as check_map_proof
    from edgora.client.maps.proof import is_map_proof as is_map_proof
    from edgora.client.maps.proof import outputs_of as outputs_of
    from edgora.client.maps.resuming import is_dropped as is_dropped
    from edgora.client.models import require_libraries as require_libraries
    from edgora.client.models.cards import CARD as CARD
    from edgora.client.models.cards import DEFAULTS as DEFAULTS
    from edgora.client.models.cards import purpose_of as purpose_of
    from edgora.client.models.cards import read_card as read_card
    from edgora.client.models.results import Found as Found
    from edgora.client.models.results import Photo as Photo
    from edgora.client.models.sources import locate as locate
    from edgora.client.models.sources import ready_folder as ready_folder
    from edgora.client.network.nodes import SILENCE_MESSAGE as SILENCE_MESSAGE
    from edgora.client.network.steps import OpenLock as OpenLock
    from edgora.client.network.urls import node_urls as node_urls
    from edgora.client.programs.environments import SANDBOX as SANDBOX
    from edgora.client.programs.findings import RECORD as RECORD
    from edgora.client.programs.program import MAX_MODULE_FILE as MAX_MODULE_FILE
    from edgora.client.programs.program import read_file as read_file
    from edgora.client.proofs import Check as Check
    from edgora.client.proofs import ProofDocument as ProofDocument
    from edgora.client.proofs import check_document as check_document
    from edgora.client.proofs import document_of as document_of
    from edgora.client.proofs import read_documents as read_documents
    from edgora.client.proofs import with_payment as with_payment
    from edgora.client.sharing.signed import bills_with_tasks as bills_with_tasks
    from edgora.client.tasks.lies import look_for_lies as look_for_lies
    from edgora.client.tasks.stored.database import DiskFull as DiskFull
    from edgora.client.tasks.stored.handover import forget_results as forget_results
    from edgora.client.tasks.ticket import ticket_of as ticket_of
    from edgora.client.tiles import TilePosition as TilePosition
    from edgora.client.tiles import TileResults as TileResults
    from edgora.client.tiles import rebuild_outputs as rebuild_outputs
else:
    __getattr__, __dir__ = lazy_exports(globals())
