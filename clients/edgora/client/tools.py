"""What a tool around the SDK needs beside a client: keys, pins, amounts, inputs, tiles and proofs."""

from typing import TYPE_CHECKING

from edgora.foundation.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from edgora.client.account.budget import NamedBill
    from edgora.client.account.exits import other_region_address
    from edgora.client.account.fees import Payment, look_up_payments
    from edgora.client.account.orders import Price, exact_limit, exact_price
    from edgora.client.account.sellers import advertisers, live_sellers
    from edgora.client.account.session import require_quorum
    from edgora.client.amounts import format_bytes, format_cost, format_money, format_ms, parse_bytes
    from edgora.client.files import LocalFile, save_files
    from edgora.client.functions.scripts import script_program
    from edgora.client.kernels import from_kernel_output, to_kernel_output
    from edgora.client.keys.home import Pins, edgora_home, is_loopback_url, journal_path, open_key, pin_name
    from edgora.client.keys.keystore import export_wallet, import_wallet, load_signing_key, stored_passphrase
    from edgora.client.keys.trust import hex0x, unhex
    from edgora.client.limits import LIMITS, Limits, in_runtime, require_runtime
    from edgora.client.maps.arguments import NamedProof, budget_of
    from edgora.client.maps.kernels import KernelInput, KernelWork, check_file, largest_file
    from edgora.client.maps.proof import Header, Part, check_map_proof, is_map_proof, outputs_of
    from edgora.client.maps.resuming import is_dropped
    from edgora.client.models import require_libraries
    from edgora.client.models.cards import CARD, DEFAULTS, purpose_of, read_card
    from edgora.client.models.results import Found, Photo
    from edgora.client.models.sources import locate, ready_folder
    from edgora.client.network.nodes import SILENCE_MESSAGE
    from edgora.client.network.steps import OpenLock
    from edgora.client.network.urls import node_urls
    from edgora.client.programs.environments import SANDBOX
    from edgora.client.programs.findings import RECORD
    from edgora.client.programs.program import MAX_MODULE_FILE, read_file
    from edgora.client.proofs import Check, ProofDocument, check_document, document_of, read_documents, with_payment
    from edgora.client.sharing.signed import bills_with_tasks
    from edgora.client.tasks.lies import look_for_lies
    from edgora.client.tasks.stored.database import DiskFull
    from edgora.client.tasks.stored.handover import forget_results
    from edgora.client.tasks.ticket import ticket_of
    from edgora.client.tiles import TilePosition, TileResults, rebuild_outputs
else:
    __getattr__, __dir__ = lazy_exports(globals())

__all__ = [
    "CARD",
    "DEFAULTS",
    "LIMITS",
    "MAX_MODULE_FILE",
    "RECORD",
    "SANDBOX",
    "SILENCE_MESSAGE",
    "Check",
    "DiskFull",
    "Found",
    "Header",
    "KernelInput",
    "KernelWork",
    "Limits",
    "LocalFile",
    "NamedBill",
    "NamedProof",
    "OpenLock",
    "Part",
    "Payment",
    "Photo",
    "Pins",
    "Price",
    "ProofDocument",
    "TilePosition",
    "TileResults",
    "advertisers",
    "bills_with_tasks",
    "budget_of",
    "check_document",
    "check_file",
    "check_map_proof",
    "document_of",
    "edgora_home",
    "exact_limit",
    "exact_price",
    "export_wallet",
    "forget_results",
    "format_bytes",
    "format_cost",
    "format_money",
    "format_ms",
    "from_kernel_output",
    "hex0x",
    "import_wallet",
    "in_runtime",
    "is_dropped",
    "is_loopback_url",
    "is_map_proof",
    "journal_path",
    "largest_file",
    "live_sellers",
    "load_signing_key",
    "locate",
    "look_for_lies",
    "look_up_payments",
    "node_urls",
    "open_key",
    "other_region_address",
    "outputs_of",
    "parse_bytes",
    "pin_name",
    "purpose_of",
    "read_card",
    "read_documents",
    "read_file",
    "ready_folder",
    "rebuild_outputs",
    "require_libraries",
    "require_quorum",
    "require_runtime",
    "save_files",
    "script_program",
    "stored_passphrase",
    "ticket_of",
    "to_kernel_output",
    "unhex",
    "with_payment",
]
