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

__all__ = [
    "MAX_INSTANCE_CHARS",
    "MAX_REPORTED",
    "Account",
    "Advert",
    "Allocation",
    "AllocationPage",
    "Alternative",
    "Audit",
    "AuditPage",
    "Batch",
    "BatchPage",
    "Block",
    "BlockPage",
    "BlockPhases",
    "BlockSummary",
    "CancelOrder",
    "ChainTx",
    "Checkpoint",
    "CheckpointList",
    "Choice",
    "ConsensusParams",
    "Consortium",
    "Contract",
    "ContractCall",
    "ContractEvent",
    "ContractMoney",
    "ContractUse",
    "Credit",
    "Credits",
    "Decision",
    "DecisionInstance",
    "DecisionPage",
    "EpochInfo",
    "Event",
    "EvidenceItem",
    "EvidenceList",
    "Exit",
    "ExitOrder",
    "FaucetOrder",
    "FaucetReceipt",
    "FleetReport",
    "FollowedChoice",
    "FunctionUse",
    "Grant",
    "GrantsProposal",
    "Header",
    "HeaderList",
    "Health",
    "HeldEvidence",
    "Hex",
    "Hex20",
    "Hex32",
    "Hex65",
    "Info",
    "InputUpload",
    "Installation",
    "Joining",
    "JweEnvelope",
    "JweRecipient",
    "JweRecipientHeader",
    "Kernel",
    "KernelPage",
    "KeyDocument",
    "Lane",
    "LedgerLevel",
    "LieOrder",
    "Limits",
    "LongOfferPart",
    "MarketParams",
    "Match",
    "Matches",
    "Membership",
    "Miner",
    "Module",
    "MoveOrder",
    "NextValidators",
    "OfferBody",
    "OfferFile",
    "OwnModel",
    "Pair",
    "Paper",
    "PaperPage",
    "PaperPart",
    "Payment",
    "Payments",
    "Permit",
    "PhaseMark",
    "Placement",
    "Position",
    "PositionList",
    "PositionReport",
    "Preference",
    "Problem",
    "Proof",
    "Proposal",
    "ReasonBody",
    "Receipt",
    "RefuteOrder",
    "Reputation",
    "Result",
    "Rules",
    "Runtime",
    "SealedResult",
    "SellerPermit",
    "Server",
    "ServerList",
    "SkippedRound",
    "StateValue",
    "Status",
    "StoredFile",
    "StoredInput",
    "Tally",
    "TallyPoint",
    "TariffTerm",
    "Task",
    "TaskAccepted",
    "TaskDelivery",
    "TaskEvidence",
    "TaskLimits",
    "TaskPage",
    "TaskProgress",
    "TaskProofs",
    "TaskStateName",
    "TaskSubmission",
    "Terms",
    "Tolerance",
    "Totals",
    "Transfer",
    "TransferPage",
    "Tx",
    "TxOrder",
    "TxOrders",
    "TxOutcome",
    "TxOutcomes",
    "TxStatus",
    "Upgrade",
    "Validator",
    "ViewHistory",
    "ViewStep",
    "Voter",
    "Voucher",
    "VoucherBody",
    "WaitLevel",
    "WalletPermit",
    "Wei",
    "Why",
    "WorkPage",
    "WorkRound",
    "evidence_body",
    "limits_body",
    "offer_body",
    "offer_of",
    "terms_body",
    "terms_of",
    "tolerance_of",
]

if TYPE_CHECKING:
    from edgora.wire.rest.consortium import Consortium, Permit, Preference, SellerPermit, WalletPermit
    from edgora.wire.rest.contract import Contract, TaskEvidence, evidence_body
    from edgora.wire.rest.development import (
        FaucetOrder,
        FaucetReceipt,
        LieOrder,
        PaperPart,
        Position,
        PositionList,
        PositionReport,
    )
    from edgora.wire.rest.explorer import (
        Audit,
        AuditPage,
        ChainTx,
        ContractCall,
        ContractEvent,
        ContractMoney,
        ContractUse,
        FunctionUse,
        Match,
        Matches,
        Payment,
        Payments,
        Totals,
        Transfer,
        TransferPage,
    )
    from edgora.wire.rest.files import StoredFile
    from edgora.wire.rest.joining import Joining
    from edgora.wire.rest.kernels import Kernel, KernelPage
    from edgora.wire.rest.ledger import (
        Block,
        BlockPage,
        BlockPhases,
        BlockSummary,
        Checkpoint,
        CheckpointList,
        EpochInfo,
        EvidenceItem,
        EvidenceList,
        Header,
        HeaderList,
        Health,
        HeldEvidence,
        PhaseMark,
        Proof,
        Receipt,
        StateValue,
        Status,
        Tx,
        TxOrder,
        TxOrders,
        TxOutcome,
        TxOutcomes,
        TxStatus,
        ViewHistory,
        ViewStep,
        Voter,
    )
    from edgora.wire.rest.market import (
        Allocation,
        AllocationPage,
        Alternative,
        Batch,
        BatchPage,
        Choice,
        Event,
        Pair,
        Proposal,
        SkippedRound,
    )
    from edgora.wire.rest.offers import limits_body, offer_body, offer_of, terms_body, terms_of
    from edgora.wire.rest.papers import (
        MAX_INSTANCE_CHARS,
        MAX_REPORTED,
        Credit,
        Credits,
        Decision,
        DecisionInstance,
        DecisionPage,
        FleetReport,
        FollowedChoice,
        Paper,
        PaperPage,
        Placement,
        Tally,
        TallyPoint,
    )
    from edgora.wire.rest.platform import (
        Account,
        Advert,
        ConsensusParams,
        Exit,
        ExitOrder,
        Info,
        Installation,
        KeyDocument,
        Lane,
        Limits,
        MarketParams,
        Membership,
        MoveOrder,
        NextValidators,
        OwnModel,
        Reputation,
        Rules,
        Runtime,
        Server,
        ServerList,
        TariffTerm,
        TaskLimits,
        Terms,
        Upgrade,
        Validator,
        Voucher,
    )
    from edgora.wire.rest.shapes import (
        Hex,
        Hex20,
        Hex32,
        Hex65,
        JweEnvelope,
        JweRecipient,
        JweRecipientHeader,
        LedgerLevel,
        LongOfferPart,
        OfferBody,
        OfferFile,
        Problem,
        ReasonBody,
        TaskStateName,
        VoucherBody,
        WaitLevel,
        Wei,
    )
    from edgora.wire.rest.tasks import (
        CancelOrder,
        InputUpload,
        Module,
        RefuteOrder,
        Result,
        SealedResult,
        StoredInput,
        Task,
        TaskAccepted,
        TaskDelivery,
        TaskPage,
        TaskProgress,
        TaskProofs,
        TaskSubmission,
        Why,
    )
    from edgora.wire.rest.tolerance import Tolerance, tolerance_of
    from edgora.wire.rest.work import Grant, GrantsProposal, Miner, WorkPage, WorkRound
else:
    __getattr__, __dir__ = lazy_exports(globals())
