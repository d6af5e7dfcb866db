"""An auditor's run of a channel's pack."""

from contextlib import closing, suppress
from dataclasses import replace

from edgora.compute.limits import RunResult
from edgora.crypto.channels import MessageSeal
from edgora.crypto.seal import Opened, SealError, result_digest
from edgora.crypto.sign import recover
from edgora.market.duties import AuditDuty
from edgora.node.data.bulk import Bulk
from edgora.node.data.records import InputRecord
from edgora.node.runs.channels.calls import PackRun
from edgora.node.runs.control import AuditControl
from edgora.node.runs.task_run import TaskRunner
from edgora.node.view.member import Member
from edgora.ports.runner import Job, Runner
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import Unavailable, WireError
from edgora.wire.market.channels import ANSWER_CODES, Called, CallsRecord, Transcript
from edgora.wire.market.transactions import SEALED_CODES, STOPPED_CODES, ResultCode
from edgora.wire.tasks.packs import ChannelInput


class PackAudit(AuditControl):
    def __init__(self, duty: AuditDuty, member: Member, bulk: Bulk, runner: TaskRunner) -> None:
        super().__init__(duty)
        self._member, self._bulk, self._runner, self.budget_ms = member, bulk, runner, duty.budget_ms

    async def prepare(self, record: InputRecord) -> None:
        duty = self._duty
        with suppress(SealError):  # the run finds that too, and files it
            opened = await self._runner.open(record)
            self._take_calls(opened, await self._bulk.sealed_calls(duty.offer_id, duty.offer, duty.executor))

    def _take_calls(self, opened: Opened, sealed: bytes) -> None:
        """Raises Unavailable unless they are the calls that were filed. With others, honest auditors would disagree."""
        duty, task = self._duty, self._member.market.task(self._duty.offer_id)
        wrong = Unavailable(f"server {duty.executor} sent calls that it has not filed, or that the user has not signed")
        try:
            given = ChannelInput.unpack(opened.plaintext)
            record = decode(MessageSeal(given.key, duty.offer_id, "record").open(sealed), CallsRecord)
        except SealError, WireError:
            raise wrong from None
        transcript, output = Transcript(duty.offer, duty.engine, given), record.output
        for call in record.calls:
            if not transcript.fits(len(call)):
                raise wrong
            transcript.add_call(call)
        signed = Called(duty.offer_id, output.calls, output.received).digest(self._member.genesis.ledger_domain())
        if task is None or task.result is None or not record.calls or transcript.call_digests[-1] != output.calls:
            raise wrong
        filing = task.result.filing
        is_filed = result_digest(opened.key, filing.code, encode(output)) == filing.result_digest
        if not is_filed or recover(signed, record.signature) != given.signer:
            raise wrong
        self._transcript, self._received, self._is_resident = transcript, output.received, given.is_resident

    async def compute(self, runner: Runner, job: Job) -> RunResult:
        transcript = self._transcript
        with closing(PackRun(runner, job, transcript, lambda _: None, is_resident=self._is_resident)) as run:
            while (left := len(transcript.calls) - len(transcript.answers)) and not transcript.is_full:
                was_stopped = left == 1 and self._duty.stopped is not None
                result = await run.run_next(self.stop_fuel if was_stopped else None)
                if was_stopped and result.code in SEALED_CODES:
                    return await run.end(self._received, result)
                if result.code not in ANSWER_CODES:
                    self.out_of_budget = result.code in STOPPED_CODES
                    return RunResult(ResultCode.WALL if self.out_of_budget else result.code, reason=result.reason)
                run.record(result)
            return await run.end(self._received)

    def conclude(self, result: RunResult) -> RunResult:
        """A pack that was stopped still has its output."""
        return replace(super().conclude(result), output=result.output)
