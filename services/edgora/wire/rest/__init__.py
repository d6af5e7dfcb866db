"""The request and response bodies of a node's REST API under /v1 (ledger.md 18).

They are frozen, slotted, keyword-only standard dataclasses. FastAPI builds validation and OpenAPI from them, and the
SDK decodes them with msgspec, so one definition serves both ends. The JSON follows these conventions:

- Bytes are lower-case 0x-hex strings, and money (wei) is a decimal string. Timestamps and durations are integer
  milliseconds unless the name ends in _s. A task is identified by its offer id, a server by its number.
  A request may also give an address in the mixed case of EIP-55.
- Requests with unknown fields or wrong types are refused (no coercion). Responses may gain fields, so readers must
  ignore unknown ones.
- Lists are paginated, with `items` and `cursor`. Pass `?cursor=` to get the next page. The last page has a null cursor.
- Every error is a `Problem` (RFC 9457, application/problem+json). Its `code` is stable; `rule` names the ledger's rule
  that refused a transaction, as a receipt code.

platform.py: parameters, servers and accounts

    GET    /v1/info                       Info
    GET    /v1/servers                    ServerList
    GET    /v1/servers/{id}               Server
    GET    /v1/accounts/{address}         Account
    GET    /v1/accounts/{address}/exit    Exit
    POST   /v1/accounts/{address}/exit    ExitOrder -> Exit; the node pays the gas
    POST   /v1/accounts/{address}/move    MoveOrder -> Exit; like exit, but into another region
    POST   /v1/accounts/{address}/withdraw    Exit; pays out the deposit once the exit delay is over

tasks.py: a task from its sealed input to its proofs

    PUT    /v1/inputs/{digest}            InputUpload -> StoredInput (201; 200 if already stored)
    POST   /v1/tasks                      TaskSubmission -> TaskAccepted (202); Idempotency-Key honoured
    GET    /v1/tasks                      TaskPage; ?cursor&limit&ue&state&executor&source&module_digest
    GET    /v1/tasks/{id}                 Task
    GET    /v1/tasks/{id}/why             Why (the reasons for the task's state)
    GET    /v1/tasks/{id}/progress        TaskProgress (how far its run is); from any node
    GET    /v1/tasks/{id}/events          text/event-stream of Event; Last-Event-ID resumes; ends with the task
    GET    /v1/tasks/{id}/result          SealedResult
    GET    /v1/tasks/{id}/log             JweEnvelope; from the executor and the result's holders
    GET    /v1/tasks/{id}/proof           TaskProofs
    GET    /v1/tasks/{id}/delivery        TaskDelivery; ?timeout_ms waits for the certified result
    POST   /v1/tasks/{id}/cancel          CancelOrder -> Task
    POST   /v1/tasks/{id}/dispute         CancelOrder -> Task
    POST   /v1/tasks/{id}/refute          RefuteOrder -> Task
    PUT    /v1/modules/{digest}           application/wasm -> Module (201; 200 if already stored)
    GET    /v1/modules/{digest}           application/wasm; HEAD and Range too. Only kernels and runtimes are public

kernels.py: the bundled kernels

    GET    /v1/kernels                    KernelPage
    GET    /v1/kernels/{name}             Kernel
    GET    /v1/kernels/{name}/module      application/wasm

files.py: files and large results, as raw bytes

    PUT    /v1/files/{id}                 the manifest -> StoredFile
    GET    /v1/files/{id}                 StoredFile
    GET    /v1/files/{id}/manifest        the manifest
    PUT    /v1/files/{id}/chunks/{index}  the chunk (204)
    GET    /v1/files/{id}/chunks/{index}  the chunk

ledger.py: transactions, blocks, proofs, state, status

    POST   /v1/tx?wait=&timeout_ms=       TxOrder, or application/msgpack canonical SignedTx -> TxOutcome
    POST   /v1/txs?wait=&timeout_ms=      TxOrders (<= 256), or msgpack array of SignedTx -> TxOutcomes
    GET    /v1/tx/{hash}                  TxStatus
    GET    /v1/tx/{hash}/proof            Proof (that the transaction is in a certified block)
    GET    /v1/receipt/{hash}/proof       Proof (of the transaction's receipt)
    GET    /v1/blocks                     BlockPage; ?cursor&limit, newest first
    GET    /v1/blocks/{height}            Block
    GET    /v1/blocks/{height}/phases     BlockPhases
    GET    /v1/headers                    HeaderList; ?from&to (<= 256)
    GET    /v1/epochs/{epoch}             EpochInfo
    GET    /v1/state/{key}                StateValue; ?read=local|certified|linear
    GET    /v1/evidence                   EvidenceList
    GET    /v1/views                      ViewHistory
    GET    /v1/checkpoints                CheckpointList
    GET    /v1/status                     Status
    GET    /v1/tolerance                  Tolerance
    GET    /healthz /readyz               Health; /metrics is Prometheus text, /openapi.json describes this API

market.py: rounds, batches, events

    GET    /v1/allocations                AllocationPage; newest first
    GET    /v1/allocations/{round}        Allocation
    GET    /v1/batches                    BatchPage; newest first
    GET    /v1/batches/{id}               Batch
    GET    /v1/events                     text/event-stream of Event; Last-Event-ID or ?after resumes

contract.py: for users of the contract

    GET    /v1/contract                   Contract
    GET    /v1/tasks/{id}/evidence        TaskEvidence

work.py: the race for the right to publish a batch

    GET    /v1/work                       WorkPage; newest first

explorer.py: totals, search, and money on the chain

    GET    /v1/totals                     Totals
    GET    /v1/search                     Matches
    GET    /v1/audits                     AuditPage; newest first
    GET    /v1/batches/{id}/tasks         TaskPage
    GET    /v1/batches/{id}/payments      Payments
    GET    /v1/contract/use               ContractUse
    GET    /v1/accounts/{address}/transfers  TransferPage; newest first
    GET    /v1/chain/tx/{hash}            ChainTx

papers.py: what the papers' algorithms have decided

    GET    /v1/papers                     PaperPage
    GET    /v1/papers/{paper}/decisions   DecisionPage; newest first
    POST   /v1/dev/decisions              FleetReport (204; development chains only)

consortium.py: who may sell, and the preferred policies

    GET    /v1/consortium                 Consortium

joining.py: what a new seller needs

    GET    /v1/joining                    Joining

development.py: resources for development chains

    GET    /v1/positions                  PositionList (simulated devices, and what each paper's method did for them;
                                          empty on production chains)
    PUT    /v1/dev/positions              PositionReport -> PositionList (development chains only)
    POST   /v1/dev/faucet?id=             FaucetOrder -> FaucetReceipt (development chains only)
    POST   /v1/dev/coins                  FaucetOrder (204; development chains only)
    PUT    /v1/dev/lie                    LieOrder (204; development chains whose scenario allows faults)

shapes.py has the shared types: hex, wei, envelopes, offers, problems, reasons. offers.py converts offers and terms.
cors.py says which requests a web page may send.

A new body goes into the module of its route, and is exported here. The names and docstrings of the classes are part of
the OpenAPI document (tests/api/openapi.json).
"""

from typing import TYPE_CHECKING

from edgora.foundation.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from edgora.wire.rest.consortium import Consortium as Consortium
    from edgora.wire.rest.consortium import Permit as Permit
    from edgora.wire.rest.consortium import Preference as Preference
    from edgora.wire.rest.consortium import SellerPermit as SellerPermit
    from edgora.wire.rest.consortium import WalletPermit as WalletPermit
    from edgora.wire.rest.contract import Contract as Contract
    from edgora.wire.rest.contract import TaskEvidence as TaskEvidence
    from edgora.wire.rest.contract import evidence_body as evidence_body
    from edgora.wire.rest.development import FaucetOrder as FaucetOrder
    from edgora.wire.rest.development import FaucetReceipt as FaucetReceipt
    from edgora.wire.rest.development import LieOrder as LieOrder
    from edgora.wire.rest.development import PaperPart as PaperPart
    from edgora.wire.rest.development import Position as Position
    from edgora.wire.rest.development import PositionList as PositionList
    from edgora.wire.rest.development import PositionReport as PositionReport
    from edgora.wire.rest.explorer import Audit as Audit
    from edgora.wire.rest.explorer import AuditPage as AuditPage
    from edgora.wire.rest.explorer import ChainTx as ChainTx
    from edgora.wire.rest.explorer import ContractCall as ContractCall
    from edgora.wire.rest.explorer import ContractEvent as ContractEvent
    from edgora.wire.rest.explorer import ContractMoney as ContractMoney
    from edgora.wire.rest.explorer import ContractUse as ContractUse
    from edgora.wire.rest.explorer import FunctionUse as FunctionUse
    from edgora.wire.rest.explorer import Match as Match
    from edgora.wire.rest.explorer import Matches as Matches
    from edgora.wire.rest.explorer import Payment as Payment
    from edgora.wire.rest.explorer import Payments as Payments
    from edgora.wire.rest.explorer import Totals as Totals
    from edgora.wire.rest.explorer import Transfer as Transfer
    from edgora.wire.rest.explorer import TransferPage as TransferPage
    from edgora.wire.rest.files import StoredFile as StoredFile
    from edgora.wire.rest.joining import Joining as Joining
    from edgora.wire.rest.kernels import Kernel as Kernel
    from edgora.wire.rest.kernels import KernelPage as KernelPage
    from edgora.wire.rest.ledger import Block as Block
    from edgora.wire.rest.ledger import BlockPage as BlockPage
    from edgora.wire.rest.ledger import BlockPhases as BlockPhases
    from edgora.wire.rest.ledger import BlockSummary as BlockSummary
    from edgora.wire.rest.ledger import Checkpoint as Checkpoint
    from edgora.wire.rest.ledger import CheckpointList as CheckpointList
    from edgora.wire.rest.ledger import EpochInfo as EpochInfo
    from edgora.wire.rest.ledger import EvidenceItem as EvidenceItem
    from edgora.wire.rest.ledger import EvidenceList as EvidenceList
    from edgora.wire.rest.ledger import Header as Header
    from edgora.wire.rest.ledger import HeaderList as HeaderList
    from edgora.wire.rest.ledger import Health as Health
    from edgora.wire.rest.ledger import HeldEvidence as HeldEvidence
    from edgora.wire.rest.ledger import PhaseMark as PhaseMark
    from edgora.wire.rest.ledger import Proof as Proof
    from edgora.wire.rest.ledger import Receipt as Receipt
    from edgora.wire.rest.ledger import StateValue as StateValue
    from edgora.wire.rest.ledger import Status as Status
    from edgora.wire.rest.ledger import Tx as Tx
    from edgora.wire.rest.ledger import TxOrder as TxOrder
    from edgora.wire.rest.ledger import TxOrders as TxOrders
    from edgora.wire.rest.ledger import TxOutcome as TxOutcome
    from edgora.wire.rest.ledger import TxOutcomes as TxOutcomes
    from edgora.wire.rest.ledger import TxStatus as TxStatus
    from edgora.wire.rest.ledger import ViewHistory as ViewHistory
    from edgora.wire.rest.ledger import ViewStep as ViewStep
    from edgora.wire.rest.ledger import Voter as Voter
    from edgora.wire.rest.market import Allocation as Allocation
    from edgora.wire.rest.market import AllocationPage as AllocationPage
    from edgora.wire.rest.market import Alternative as Alternative
    from edgora.wire.rest.market import Batch as Batch
    from edgora.wire.rest.market import BatchPage as BatchPage
    from edgora.wire.rest.market import Choice as Choice
    from edgora.wire.rest.market import Event as Event
    from edgora.wire.rest.market import Pair as Pair
    from edgora.wire.rest.market import Proposal as Proposal
    from edgora.wire.rest.market import SkippedRound as SkippedRound
    from edgora.wire.rest.offers import limits_body as limits_body
    from edgora.wire.rest.offers import offer_body as offer_body
    from edgora.wire.rest.offers import offer_of as offer_of
    from edgora.wire.rest.offers import terms_body as terms_body
    from edgora.wire.rest.offers import terms_of as terms_of
    from edgora.wire.rest.papers import MAX_INSTANCE_CHARS as MAX_INSTANCE_CHARS
    from edgora.wire.rest.papers import MAX_REPORTED as MAX_REPORTED
    from edgora.wire.rest.papers import Credit as Credit
    from edgora.wire.rest.papers import Credits as Credits
    from edgora.wire.rest.papers import Decision as Decision
    from edgora.wire.rest.papers import DecisionInstance as DecisionInstance
    from edgora.wire.rest.papers import DecisionPage as DecisionPage
    from edgora.wire.rest.papers import FleetReport as FleetReport
    from edgora.wire.rest.papers import FollowedChoice as FollowedChoice
    from edgora.wire.rest.papers import Paper as Paper
    from edgora.wire.rest.papers import PaperPage as PaperPage
    from edgora.wire.rest.papers import Placement as Placement
    from edgora.wire.rest.papers import Tally as Tally
    from edgora.wire.rest.papers import TallyPoint as TallyPoint
    from edgora.wire.rest.platform import Account as Account
    from edgora.wire.rest.platform import Advert as Advert
    from edgora.wire.rest.platform import ConsensusParams as ConsensusParams
    from edgora.wire.rest.platform import Exit as Exit
    from edgora.wire.rest.platform import ExitOrder as ExitOrder
    from edgora.wire.rest.platform import Info as Info
    from edgora.wire.rest.platform import Installation as Installation
    from edgora.wire.rest.platform import KeyDocument as KeyDocument
    from edgora.wire.rest.platform import Lane as Lane
    from edgora.wire.rest.platform import Limits as Limits
    from edgora.wire.rest.platform import MarketParams as MarketParams
    from edgora.wire.rest.platform import Membership as Membership
    from edgora.wire.rest.platform import MoveOrder as MoveOrder
    from edgora.wire.rest.platform import NextValidators as NextValidators
    from edgora.wire.rest.platform import OwnModel as OwnModel
    from edgora.wire.rest.platform import Reputation as Reputation
    from edgora.wire.rest.platform import Rules as Rules
    from edgora.wire.rest.platform import Runtime as Runtime
    from edgora.wire.rest.platform import Server as Server
    from edgora.wire.rest.platform import ServerList as ServerList
    from edgora.wire.rest.platform import TariffTerm as TariffTerm
    from edgora.wire.rest.platform import TaskLimits as TaskLimits
    from edgora.wire.rest.platform import Terms as Terms
    from edgora.wire.rest.platform import Upgrade as Upgrade
    from edgora.wire.rest.platform import Validator as Validator
    from edgora.wire.rest.platform import Voucher as Voucher
    from edgora.wire.rest.shapes import Hex as Hex
    from edgora.wire.rest.shapes import Hex20 as Hex20
    from edgora.wire.rest.shapes import Hex32 as Hex32
    from edgora.wire.rest.shapes import Hex65 as Hex65
    from edgora.wire.rest.shapes import JweEnvelope as JweEnvelope
    from edgora.wire.rest.shapes import JweRecipient as JweRecipient
    from edgora.wire.rest.shapes import JweRecipientHeader as JweRecipientHeader
    from edgora.wire.rest.shapes import LedgerLevel as LedgerLevel
    from edgora.wire.rest.shapes import LongOfferPart as LongOfferPart
    from edgora.wire.rest.shapes import OfferBody as OfferBody
    from edgora.wire.rest.shapes import OfferFile as OfferFile
    from edgora.wire.rest.shapes import Problem as Problem
    from edgora.wire.rest.shapes import ReasonBody as ReasonBody
    from edgora.wire.rest.shapes import TaskStateName as TaskStateName
    from edgora.wire.rest.shapes import VoucherBody as VoucherBody
    from edgora.wire.rest.shapes import WaitLevel as WaitLevel
    from edgora.wire.rest.shapes import Wei as Wei
    from edgora.wire.rest.tasks import CancelOrder as CancelOrder
    from edgora.wire.rest.tasks import InputUpload as InputUpload
    from edgora.wire.rest.tasks import Module as Module
    from edgora.wire.rest.tasks import RefuteOrder as RefuteOrder
    from edgora.wire.rest.tasks import Result as Result
    from edgora.wire.rest.tasks import SealedResult as SealedResult
    from edgora.wire.rest.tasks import StoredInput as StoredInput
    from edgora.wire.rest.tasks import Task as Task
    from edgora.wire.rest.tasks import TaskAccepted as TaskAccepted
    from edgora.wire.rest.tasks import TaskDelivery as TaskDelivery
    from edgora.wire.rest.tasks import TaskPage as TaskPage
    from edgora.wire.rest.tasks import TaskProgress as TaskProgress
    from edgora.wire.rest.tasks import TaskProofs as TaskProofs
    from edgora.wire.rest.tasks import TaskSubmission as TaskSubmission
    from edgora.wire.rest.tasks import Why as Why
    from edgora.wire.rest.tolerance import Tolerance as Tolerance
    from edgora.wire.rest.tolerance import tolerance_of as tolerance_of
    from edgora.wire.rest.work import Grant as Grant
    from edgora.wire.rest.work import GrantsProposal as GrantsProposal
    from edgora.wire.rest.work import Miner as Miner
    from edgora.wire.rest.work import WorkPage as WorkPage
    from edgora.wire.rest.work import WorkRound as WorkRound
else:
    __getattr__, __dir__ = lazy_exports(globals())
