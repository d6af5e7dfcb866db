"""Keeps the module names of earlier releases importable: importing an old name returns the current module.

Each entry of `RENAMED` is one alias. The alias of a package also covers its submodules, unless a more specific entry
exists. A package that took the name of a module offers that module's names as well (`TAKEN_BY_ROOMS`).
"""

import importlib
import importlib.abc
import importlib.util
import sys
from collections.abc import Mapping, Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import CodeType, ModuleType

__all__ = ["RENAMED", "TAKEN_BY_ROOMS", "install"]

RENAMED = {
    "edgora.adapters.anvil_chain": "edgora.adapters.chain.anvil_chain",
    "edgora.adapters.archive_db": "edgora.adapters.disk.archive_db",
    "edgora.adapters.blob_files": "edgora.adapters.disk.blob_files",
    "edgora.adapters.chain_deploy": "edgora.adapters.chain.chain_deploy",
    "edgora.adapters.chain_region": "edgora.adapters.chain.chain_region",
    "edgora.adapters.contract_abi": "edgora.adapters.chain.contract_abi",
    "edgora.adapters.contract_chain": "edgora.adapters.chain.contract_chain",
    "edgora.adapters.dial": "edgora.adapters.net.dial",
    "edgora.adapters.docker_faults": "edgora.adapters.faults.docker_faults",
    "edgora.adapters.durable": "edgora.adapters.disk.durable",
    "edgora.adapters.evm_chain": "edgora.adapters.chain.evm_chain",
    "edgora.adapters.http_connections": "edgora.adapters.net.http_connections",
    "edgora.adapters.http_faults": "edgora.adapters.faults.http_faults",
    "edgora.adapters.http_relay": "edgora.adapters.net.http_relay",
    "edgora.adapters.journal_db": "edgora.adapters.disk.journal_db",
    "edgora.adapters.json_rpc": "edgora.adapters.chain.json_rpc",
    "edgora.adapters.link_frames": "edgora.adapters.links.frames",
    "edgora.adapters.link_handshake": "edgora.adapters.links.handshake",
    "edgora.adapters.link_peer": "edgora.adapters.links.peer",
    "edgora.adapters.link_relay": "edgora.adapters.links.relay",
    "edgora.adapters.loopback": "edgora.adapters.net.loopback",
    "edgora.adapters.memory_bus": "edgora.adapters.bus.memory_bus",
    "edgora.adapters.memory_links": "edgora.adapters.links.memory_links",
    "edgora.adapters.node_db": "edgora.adapters.disk.journal_db",
    "edgora.adapters.payments": "edgora.adapters.chain.payments",
    "edgora.adapters.pool_runner": "edgora.adapters.workers.pool_runner",
    "edgora.adapters.process_workers": "edgora.adapters.workers.process_workers",
    "edgora.adapters.ray_workers": "edgora.adapters.workers.ray_workers",
    "edgora.adapters.redis_bus": "edgora.adapters.bus.redis_bus",
    "edgora.adapters.rpc_chain": "edgora.adapters.chain.rpc_chain",
    "edgora.adapters.sqlite_store": "edgora.adapters.disk.sqlite_store",
    "edgora.adapters.tls_links": "edgora.adapters.links.tls_links",
    "edgora.adapters.tx_sender": "edgora.adapters.chain.tx_sender",
    "edgora.adapters.wal_files": "edgora.adapters.disk.wal_files",
    "edgora.allocator.allocd.jobs_files": "edgora.allocator.allocd.jobs.requests",
    "edgora.allocator.allocd.jobs_folder": "edgora.allocator.allocd.jobs.folder",
    "edgora.allocator.allocd.jobs_routes": "edgora.allocator.allocd.jobs.routes",
    "edgora.allocator.arrays": "edgora.allocator.formats.arrays",
    "edgora.allocator.baas.baselines": "edgora.allocator.baas.solvers",
    "edgora.allocator.baas.batch": "edgora.allocator.baas.instance",
    "edgora.allocator.baas.evaluate": "edgora.allocator.baas.learning",
    "edgora.allocator.baas.exact": "edgora.allocator.baas.solvers",
    "edgora.allocator.baas.ga": "edgora.allocator.baas.solvers",
    "edgora.allocator.baas.grants": "edgora.allocator.baas.rounds",
    "edgora.allocator.baas.learned": "edgora.allocator.baas.policies",
    "edgora.allocator.baas.matching": "edgora.allocator.baas.solvers",
    "edgora.allocator.baas.memory": "edgora.allocator.baas.training",
    "edgora.allocator.baas.params": "edgora.allocator.baas.model",
    "edgora.allocator.baas.stream": "edgora.allocator.baas.instance",
    "edgora.allocator.baas_rounds": "edgora.allocator.baas.rounds",
    "edgora.allocator.dpe.baselines": "edgora.allocator.dpe.solvers",
    "edgora.allocator.dpe.exact": "edgora.allocator.dpe.solvers",
    "edgora.allocator.dpe.fp": "edgora.allocator.dpe.fractional",
    "edgora.allocator.dpe.listing": "edgora.allocator.dpe.priced",
    "edgora.allocator.dpe.market": "edgora.allocator.dpe.dual",
    "edgora.allocator.dpe.params": "edgora.allocator.dpe.model",
    "edgora.allocator.dpe.reproduction.rank": "edgora.allocator.dpe.reproduction.relaxation",
    "edgora.allocator.dpe.reproduction.rounding": "edgora.allocator.dpe.reproduction.relaxation",
    "edgora.allocator.dpe.reproduction.sweeps": "edgora.allocator.dpe.reproduction.comparison",
    "edgora.allocator.experiment.plan": "edgora.allocator.experiment.pieces",
    "edgora.allocator.experiment.training": "edgora.allocator.experiment.problem",
    "edgora.allocator.files": "edgora.allocator.formats.files",
    "edgora.allocator.growth": "edgora.allocator.goals.growth",
    "edgora.allocator.learn.run": "edgora.allocator.learn.training",
    "edgora.allocator.learn.schedules": "edgora.allocator.learn.training",
    "edgora.allocator.learn.weights": "edgora.allocator.learn.network",
    "edgora.allocator.live_grants": "edgora.allocator.live",
    "edgora.allocator.measured_objective": "edgora.allocator.fleet.measured_objective",
    "edgora.allocator.mining": "edgora.allocator.fleet.mining",
    "edgora.allocator.mta.dive": "edgora.allocator.mta.lagrange",
    "edgora.allocator.mta.diving": "edgora.allocator.mta.lagrange",
    "edgora.allocator.mta.learner": "edgora.allocator.mta.solvers.qlearning",
    "edgora.allocator.mta.params": "edgora.allocator.mta.model",
    "edgora.allocator.mta.rebuild": "edgora.allocator.mta.ruin_recreate",
    "edgora.allocator.mta.selection": "edgora.allocator.mta.branch_and_bound",
    "edgora.allocator.mta.set_packing": "edgora.allocator.mta.lagrange",
    "edgora.allocator.mta.solvers.associated": "edgora.allocator.greedy",
    "edgora.allocator.mta.solvers.greedy": "edgora.allocator.mta.solvers.baselines",
    "edgora.allocator.mta.solvers.greedy_global": "edgora.allocator.greedy",
    "edgora.allocator.mta.solvers.greedy_naive": "edgora.allocator.mta.solvers.baselines",
    "edgora.allocator.mta.solvers.qlearning_paper": "edgora.allocator.mta.solvers.qlearning",
    "edgora.allocator.mta.solvers.random_feasible": "edgora.allocator.mta.solvers.baselines",
    "edgora.allocator.mta.solvers.random_naive": "edgora.allocator.mta.solvers.baselines",
    "edgora.allocator.mta.table": "edgora.allocator.table",
    "edgora.allocator.plan_arrays": "edgora.allocator.fleet.plan_arrays",
    "edgora.allocator.plan_files": "edgora.allocator.fleet.plan_messages",
    "edgora.allocator.plan_messages": "edgora.allocator.fleet.plan_messages",
    "edgora.allocator.privacy.cmdp": "edgora.allocator.privacy.qlearning",
    "edgora.allocator.privacy.coupling": "edgora.allocator.privacy.policies",
    "edgora.allocator.privacy.ddqn_vec": "edgora.allocator.privacy.deep_q",
    "edgora.allocator.privacy.drlo": "edgora.allocator.privacy.deep_q",
    "edgora.allocator.privacy.features": "edgora.allocator.privacy.trained",
    "edgora.allocator.privacy.instance": "edgora.allocator.privacy.model",
    "edgora.allocator.privacy.planning": "edgora.allocator.privacy.policies",
    "edgora.allocator.privacy.rl_privacy": "edgora.allocator.privacy.qlearning",
    "edgora.allocator.privacy.rlo": "edgora.allocator.privacy.qlearning",
    "edgora.allocator.privacy.simulation": "edgora.allocator.privacy.evaluation",
    "edgora.allocator.radio_plan": "edgora.allocator.fleet.radio_plan",
    "edgora.allocator.reproduce.plots": "edgora.allocator.reproduce.item",
    "edgora.allocator.search": "edgora.allocator.solvers",
    "edgora.allocator.spreadsheets": "edgora.allocator.formats.spreadsheets",
    "edgora.allocator.tcr.aauco": "edgora.allocator.tcr.dashf",
    "edgora.allocator.tcr.baselines": "edgora.allocator.tcr.solvers",
    "edgora.allocator.tcr.climb": "edgora.allocator.tcr.local_search",
    "edgora.allocator.tcr.closed": "edgora.allocator.tcr.closed_form",
    "edgora.allocator.tcr.exact": "edgora.allocator.tcr.solvers",
    "edgora.allocator.tcr.gucro": "edgora.allocator.tcr.dashf",
    "edgora.allocator.tcr.params": "edgora.allocator.tcr.model",
    "edgora.allocator.tcr.priced": "edgora.allocator.tcr.solvers",
    "edgora.allocator.tcr.reproduction.layout": "edgora.allocator.tcr.reproduction.comparison",
    "edgora.allocator.tcr.reproduction.sweeps": "edgora.allocator.tcr.reproduction.comparison",
    "edgora.allocator.traces": "edgora.allocator.formats.traces",
    "edgora.cli.allocate": "edgora.cli.research.allocate",
    "edgora.cli.bench": "edgora.cli.measure.bench",
    "edgora.cli.board": "edgora.cli.observe.board",
    "edgora.cli.chaos": "edgora.cli.measure.chaos",
    "edgora.cli.consortium": "edgora.cli.operate.consortium",
    "edgora.cli.demo": "edgora.cli.operate.demo",
    "edgora.cli.experiment": "edgora.cli.research.experiment",
    "edgora.cli.faults": "edgora.cli.operate.faults",
    "edgora.cli.fleet": "edgora.cli.operate.fleet",
    "edgora.cli.health": "edgora.cli.observe.health",
    "edgora.cli.jobs": "edgora.cli.research.jobs",
    "edgora.cli.kernel": "edgora.cli.use.kernel",
    "edgora.cli.keys": "edgora.cli.operate.keys",
    "edgora.cli.laboratory": "edgora.cli.operate.demo",
    "edgora.cli.learning": "edgora.cli.research.learning",
    "edgora.cli.ledger": "edgora.cli.observe.ledger",
    "edgora.cli.ledger_model": "edgora.cli.observe.ledger_model",
    "edgora.cli.node": "edgora.cli.operate.node",
    "edgora.cli.operations": "edgora.cli.operate.operations",
    "edgora.cli.orders": "edgora.cli.use.orders",
    "edgora.cli.papers": "edgora.cli.research.papers",
    "edgora.cli.payments": "edgora.cli.use.payments",
    "edgora.cli.pins": "edgora.cli.use.pins",
    "edgora.cli.report": "edgora.cli.operate.report",
    "edgora.cli.server": "edgora.cli.operate.server",
    "edgora.cli.sim": "edgora.cli.measure.sim",
    "edgora.cli.submit": "edgora.cli.use.submit",
    "edgora.cli.tasks": "edgora.cli.use.tasks",
    "edgora.cli.top": "edgora.cli.observe.top",
    "edgora.cli.top_model": "edgora.cli.observe.top_model",
    "edgora.cli.top_screen": "edgora.cli.observe.top_screen",
    "edgora.cli.top_source": "edgora.cli.observe.top_source",
    "edgora.cli.ue_client": "edgora.cli.use.ue_client",
    "edgora.cli.wallet": "edgora.cli.use.wallet",
    "edgora.client.checks": "edgora.kernels.bundled",
    "edgora.client.connections": "edgora.client.network.connections",
    "edgora.client.delivery": "edgora.client.tasks.delivery",
    "edgora.client.exits": "edgora.client.account.exits",
    "edgora.client.flow": "edgora.client.tasks.flow",
    "edgora.client.funding": "edgora.client.account.funding",
    "edgora.client.hedging": "edgora.client.network.hedging",
    "edgora.client.images": "edgora.kernels.images",
    "edgora.client.inputs": "edgora.client.tasks.inputs",
    "edgora.client.journal": "edgora.client.tasks.journal",
    "edgora.client.kernel_checks": "edgora.kernels.bundled",
    "edgora.client.kernel_inputs": "edgora.kernels.bundled",
    "edgora.client.kernel_outputs": "edgora.kernels.bundled",
    "edgora.client.keystore": "edgora.client.keys.keystore",
    "edgora.client.nodes": "edgora.client.network.nodes",
    "edgora.client.offers": "edgora.client.tasks.offers",
    "edgora.client.orders": "edgora.client.account.orders",
    "edgora.client.session": "edgora.client.account.session",
    "edgora.client.steps": "edgora.client.network.steps",
    "edgora.client.ticket": "edgora.client.tasks.ticket",
    "edgora.client.transactions": "edgora.client.tasks.transactions",
    "edgora.client.trust": "edgora.client.keys.trust",
    "edgora.client.wallet": "edgora.client.keys.wallet",
    "edgora.client.watch": "edgora.client.tasks.watch",
    "edgora.compute.kernels.recipe": "edgora.compute.kernels.builder",
    "edgora.compute.module": "edgora.wire.tasks.module",
    "edgora.deploy.addresses": "edgora.deploy.setup.addresses",
    "edgora.deploy.approvals": "edgora.deploy.operate.approvals",
    "edgora.deploy.chain": "edgora.deploy.setup.chain",
    "edgora.deploy.doctor": "edgora.deploy.operate.doctor",
    "edgora.deploy.embedded": "edgora.deploy.launch.embedded",
    "edgora.deploy.experiment": "edgora.deploy.experiments.sweep",
    "edgora.deploy.faults": "edgora.deploy.launch.faults",
    "edgora.deploy.folder_lock": "edgora.deploy.launch.folder_lock",
    "edgora.deploy.founding": "edgora.deploy.setup.founding",
    "edgora.deploy.link_relays": "edgora.deploy.launch.link_relays",
    "edgora.deploy.live_figures": "edgora.deploy.experiments.live_figures",
    "edgora.deploy.live_points": "edgora.deploy.experiments.live_points",
    "edgora.deploy.membership": "edgora.deploy.operate.membership",
    "edgora.deploy.phones": "edgora.deploy.launch.phones",
    "edgora.deploy.processes": "edgora.deploy.launch.processes",
    "edgora.deploy.run_folder": "edgora.deploy.setup.run_folder",
    "edgora.deploy.stakes": "edgora.deploy.setup.stakes",
    "edgora.deploy.supervise": "edgora.deploy.launch.supervise",
    "edgora.deploy.upgrade": "edgora.deploy.operate.upgrade",
    "edgora.deploy.web_server": "edgora.deploy.launch.web_server",
    "edgora.lab": "edgora.deploy",
    "edgora.lab.backup": "edgora.node.host.backup",
    "edgora.lab.bench": "edgora.deploy.benchmarks.spine",
    "edgora.lab.bench_env": "edgora.allocator.learn.bench",
    "edgora.lab.certified": "edgora.gas.certified",
    "edgora.lab.cluster": "edgora.deploy.launch.embedded",
    "edgora.lab.gas": "edgora.gas.measure",
    "edgora.lab.goals": "edgora.allocator.goals",
    "edgora.lab.goals.baas": "edgora.allocator.baas.goals",
    "edgora.lab.goals.dpe": "edgora.allocator.dpe.goals",
    "edgora.lab.goals.mta": "edgora.allocator.mta.goals",
    "edgora.lab.goals.privacy": "edgora.allocator.privacy.goals",
    "edgora.lab.goals.tcr": "edgora.allocator.tcr.goals",
    "edgora.lab.ground": "edgora.deploy.setup.run_folder",
    "edgora.lab.market_actors": "edgora.simulation.market.actors",
    "edgora.lab.market_load": "edgora.simulation.market.load",
    "edgora.lab.paper_trading": "edgora.gas.paper_trading",
    "edgora.lab.plans": "edgora.deploy.reports.plans",
    "edgora.lab.report": "edgora.deploy.reports.run",
    "edgora.lab.reproduce": "edgora.allocator.reproduce",
    "edgora.lab.reproduce.baas": "edgora.allocator.baas.reproduction",
    "edgora.lab.reproduce.dpe": "edgora.allocator.dpe.reproduction",
    "edgora.lab.reproduce.mta": "edgora.allocator.mta.reproduction",
    "edgora.lab.reproduce.privacy": "edgora.allocator.privacy.reproduction",
    "edgora.lab.reproduce.tcr": "edgora.allocator.tcr.reproduction",
    "edgora.lab.sim": "edgora.simulation",
    "edgora.lab.sim.conduct": "edgora.simulation.machines.message_checks",
    "edgora.lab.sim.misfortunes": "edgora.simulation.machines.fault_injection",
    "edgora.lab.sim.options": "edgora.simulation.schedules",
    "edgora.lab.sim.post": "edgora.simulation.machines.transport",
    "edgora.lab.sim.proofs": "edgora.simulation.workload.history",
    "edgora.lab.sim.registry": "edgora.simulation.signatures",
    "edgora.ledger.blocks": "edgora.ledger.model.blocks",
    "edgora.ledger.boot": "edgora.ledger.recovery.boot",
    "edgora.ledger.chain": "edgora.ledger.agreement.chain",
    "edgora.ledger.checkpoints": "edgora.ledger.agreement.checkpoints",
    "edgora.ledger.crc32c": "edgora.ledger.storage.crc32c",
    "edgora.ledger.epochs": "edgora.ledger.agreement.epochs",
    "edgora.ledger.evidence": "edgora.ledger.agreement.evidence",
    "edgora.ledger.executor": "edgora.ledger.execution.executor",
    "edgora.ledger.first_start": "edgora.ledger.recovery.first_start",
    "edgora.ledger.gossip": "edgora.ledger.agreement.gossip",
    "edgora.ledger.members": "edgora.ledger.execution.members",
    "edgora.ledger.mirror": "edgora.ledger.execution.mirror",
    "edgora.ledger.normal": "edgora.ledger.agreement.normal_case",
    "edgora.ledger.normal_case": "edgora.ledger.agreement.normal_case",
    "edgora.ledger.other_epochs": "edgora.ledger.recovery.other_epochs",
    "edgora.ledger.pool": "edgora.ledger.model.pool",
    "edgora.ledger.proofs": "edgora.ledger.execution.proofs",
    "edgora.ledger.proposing": "edgora.ledger.agreement.proposing",
    "edgora.ledger.quorum": "edgora.ledger.model.quorum",
    "edgora.ledger.snapshot": "edgora.ledger.storage.snapshot",
    "edgora.ledger.state": "edgora.ledger.model.state",
    "edgora.ledger.state_tree": "edgora.ledger.execution.state_tree",
    "edgora.ledger.status": "edgora.ledger.progress.status",
    "edgora.ledger.sync": "edgora.ledger.recovery.sync",
    "edgora.ledger.timers": "edgora.ledger.progress.timers",
    "edgora.ledger.transfer": "edgora.ledger.recovery.transfer",
    "edgora.ledger.tree": "edgora.ledger.execution.state_tree",
    "edgora.ledger.upgrades": "edgora.ledger.execution.upgrades",
    "edgora.ledger.views": "edgora.ledger.agreement.views",
    "edgora.ledger.waiting": "edgora.ledger.progress.waiting",
    "edgora.ledger.wal": "edgora.ledger.storage.wal",
    "edgora.market.absence": "edgora.market.tasks.absence",
    "edgora.market.audit": "edgora.market.audits.audit",
    "edgora.market.auditors": "edgora.market.audits.auditors",
    "edgora.market.checks": "edgora.market.tasks.checks",
    "edgora.market.core": "edgora.market.model.execution",
    "edgora.market.costs": "edgora.market.model.costs",
    "edgora.market.draws": "edgora.market.audits.draws",
    "edgora.market.execution": "edgora.market.model.execution",
    "edgora.market.facts": "edgora.market.payments.facts",
    "edgora.market.gas": "edgora.market.model.gas",
    "edgora.market.grants": "edgora.market.mining.grants",
    "edgora.market.invariants": "edgora.simulation.market.invariants",
    "edgora.market.lifecycle": "edgora.market.tasks.lifecycle",
    "edgora.market.offer_checks": "edgora.market.tasks.checks",
    "edgora.market.receipts": "edgora.market.model.costs",
    "edgora.market.records": "edgora.market.model.records",
    "edgora.market.reference_rules": "edgora.simulation.market.reference_rules",
    "edgora.market.reputation": "edgora.market.mining.reputation",
    "edgora.market.rewards": "edgora.market.mining.rewards",
    "edgora.market.rounds": "edgora.market.tasks.rounds",
    "edgora.market.rules": "edgora.market.model.rules",
    "edgora.market.settlement": "edgora.market.payments.settlement",
    "edgora.market.stakes": "edgora.market.payments.stakes",
    "edgora.market.state": "edgora.market.model.state",
    "edgora.market.tables": "edgora.market.model.tables",
    "edgora.market.timers": "edgora.market.model.timers",
    "edgora.market.verdicts": "edgora.market.audits.verdicts",
    "edgora.market.work_records": "edgora.market.model.work_records",
    "edgora.market.work_rounds": "edgora.market.mining.work_rounds",
    "edgora.node.api.bulk": "edgora.node.api.routes.bulk",
    "edgora.node.api.cors": "edgora.node.api.middleware.cors",
    "edgora.node.api.edge": "edgora.node.api.middleware.ingress",
    "edgora.node.api.events": "edgora.node.api.routes.events",
    "edgora.node.api.http_methods": "edgora.node.api.middleware.http_methods",
    "edgora.node.api.ingress": "edgora.node.api.middleware.ingress",
    "edgora.node.api.ledger": "edgora.node.api.routes.ledger",
    "edgora.node.api.market": "edgora.node.api.routes.market",
    "edgora.node.api.node": "edgora.node.api.routes.parameters",
    "edgora.node.api.operations": "edgora.node.api.routes.operations",
    "edgora.node.api.pages": "edgora.node.api.middleware.cors",
    "edgora.node.api.parameters": "edgora.node.api.routes.parameters",
    "edgora.node.api.problems": "edgora.node.api.middleware.problems",
    "edgora.node.api.tasks": "edgora.node.api.routes.tasks",
    "edgora.node.api.traffic": "edgora.node.api.middleware.traffic",
    "edgora.node.api.tx": "edgora.node.api.routes.tx",
    "edgora.node.api.uploaders": "edgora.node.api.middleware.uploaders",
    "edgora.node.api.work": "edgora.node.api.routes.work",
    "edgora.node.archive": "edgora.node.view.archive",
    "edgora.node.archive_records": "edgora.node.view.archive_records",
    "edgora.node.audit_chain": "edgora.node.duties.audit_chain",
    "edgora.node.backup": "edgora.node.host.backup",
    "edgora.node.bounded_map": "edgora.node.limits.bounded_map",
    "edgora.node.bulk": "edgora.node.data.bulk",
    "edgora.node.chain_memory": "edgora.node.chain.memory",
    "edgora.node.chain_rollback": "edgora.node.chain.rollback",
    "edgora.node.consensus.__main__": "edgora.node.consensus_app",
    "edgora.node.consensus_link": "edgora.node.consensus.link",
    "edgora.node.consensus_node": "edgora.node.consensus.assembly",
    "edgora.node.content_keys": "edgora.node.data.content_keys",
    "edgora.node.deliveries": "edgora.node.data.deliveries",
    "edgora.node.development": "edgora.node.serving.development",
    "edgora.node.directory": "edgora.node.data.directory",
    "edgora.node.driver": "edgora.node.consensus.driver",
    "edgora.node.driver_threads": "edgora.node.consensus.driver_threads",
    "edgora.node.duties.audits": "edgora.node.runs.audits",
    "edgora.node.duties.chain_facts": "edgora.node.chain.facts",
    "edgora.node.duties.epochs": "edgora.node.chain.epochs",
    "edgora.node.duties.evidence": "edgora.node.chain.evidence",
    "edgora.node.duties.holds": "edgora.node.data.peer_answers",
    "edgora.node.duties.pacing": "edgora.node.runs.pacing",
    "edgora.node.duties.post": "edgora.node.duties.duty",
    "edgora.node.duties.registration": "edgora.node.chain.registration",
    "edgora.node.duties.reward_pool": "edgora.node.chain.reward_pool",
    "edgora.node.duties.runs": "edgora.node.runs.runs",
    "edgora.node.duties.settle": "edgora.node.chain.settling",
    "edgora.node.exits": "edgora.node.chain.exits",
    "edgora.node.fair_share": "edgora.node.limits.fair_share",
    "edgora.node.faucet": "edgora.node.serving.development",
    "edgora.node.follower": "edgora.node.view.follower",
    "edgora.node.gateway": "edgora.node.serving.gateway",
    "edgora.node.gc_tuning": "edgora.node.host.gc_tuning",
    "edgora.node.health": "edgora.node.serving.health",
    "edgora.node.inbox": "edgora.node.consensus.inbox",
    "edgora.node.lanes": "edgora.node.view.outbox",
    "edgora.node.load_shedding": "edgora.node.limits.load_shedding",
    "edgora.node.local_consensus": "edgora.node.consensus.local_consensus",
    "edgora.node.member": "edgora.node.view.member",
    "edgora.node.membership": "edgora.node.serving.membership",
    "edgora.node.outbox": "edgora.node.view.outbox",
    "edgora.node.peer_answers": "edgora.node.data.peer_answers",
    "edgora.node.peers": "edgora.node.data.peers",
    "edgora.node.positions": "edgora.node.serving.development",
    "edgora.node.process": "edgora.node.host.process",
    "edgora.node.proofs": "edgora.node.view.proofs",
    "edgora.node.queries": "edgora.node.view.queries",
    "edgora.node.quota": "edgora.node.data.quota",
    "edgora.node.rate_limits": "edgora.node.limits.rate_limits",
    "edgora.node.recent_blocks": "edgora.node.view.recent_blocks",
    "edgora.node.records": "edgora.node.data.records",
    "edgora.node.records_by_key": "edgora.node.view.records_by_key",
    "edgora.node.resources": "edgora.node.view.resources",
    "edgora.node.service": "edgora.node.serving.submissions",
    "edgora.node.settings": "edgora.node.host.settings",
    "edgora.node.standing": "edgora.node.serving.health",
    "edgora.node.storage": "edgora.node.data.storage",
    "edgora.node.stream": "edgora.node.serving.stream",
    "edgora.node.submissions": "edgora.node.serving.submissions",
    "edgora.node.task_run": "edgora.node.runs.task_run",
    "edgora.node.threads": "edgora.node.limits.threads",
    "edgora.node.uploads": "edgora.node.data.uploads",
    "edgora.node.views": "edgora.node.view.resources",
    "edgora.node.why": "edgora.node.view.queries",
    "edgora.node.workbench": "edgora.node.runs.task_run",
    "edgora.simulation.agreement": "edgora.simulation.machines.agreement",
    "edgora.simulation.byzantine": "edgora.simulation.machines.byzantine",
    "edgora.simulation.counter": "edgora.simulation.workload.counter",
    "edgora.simulation.disk": "edgora.simulation.machines.disk",
    "edgora.simulation.environment": "edgora.simulation.machines.environment",
    "edgora.simulation.fault_injection": "edgora.simulation.machines.fault_injection",
    "edgora.simulation.history": "edgora.simulation.workload.history",
    "edgora.simulation.host": "edgora.simulation.machines.host",
    "edgora.simulation.liveness": "edgora.simulation.workload.liveness",
    "edgora.simulation.load": "edgora.simulation.workload.load",
    "edgora.simulation.market_actors": "edgora.simulation.market.actors",
    "edgora.simulation.market_load": "edgora.simulation.market.load",
    "edgora.simulation.membership": "edgora.simulation.workload.membership",
    "edgora.simulation.message_checks": "edgora.simulation.machines.message_checks",
    "edgora.simulation.network": "edgora.simulation.machines.network",
    "edgora.simulation.performance_load": "edgora.simulation.performance.load",
    "edgora.simulation.processors": "edgora.simulation.performance.processors",
    "edgora.simulation.reference": "edgora.simulation.machines.reference",
    "edgora.simulation.reputation": "edgora.simulation.market.reputation",
    "edgora.simulation.strategies": "edgora.simulation.market.strategies",
    "edgora.simulation.timed_host": "edgora.simulation.performance.timed_host",
    "edgora.simulation.transport": "edgora.simulation.machines.transport",
    "edgora.simulation.work_rounds": "edgora.simulation.market.work_rounds",
    "edgora.ue.follow": "edgora.ue.offloading",
    "edgora.ue.waves": "edgora.ue.replanning",
    "edgora.ue.work": "edgora.ue.workload",
    "edgora.wire.application": "edgora.wire.ledger.application",
    "edgora.wire.codec": "edgora.wire.encoding.codec",
    "edgora.wire.coins": "edgora.wire.chain.coins",
    "edgora.wire.contract_calls": "edgora.wire.chain.settlement",
    "edgora.wire.eip712": "edgora.wire.encoding.eip712",
    "edgora.wire.evidence": "edgora.wire.ledger.pbft",
    "edgora.wire.facts": "edgora.wire.chain.facts",
    "edgora.wire.gas": "edgora.wire.market.gas",
    "edgora.wire.genesis": "edgora.wire.consortium.genesis",
    "edgora.wire.hashing": "edgora.wire.encoding.hashing",
    "edgora.wire.inputs": "edgora.wire.tasks.inputs",
    "edgora.wire.kernels": "edgora.kernels",
    "edgora.wire.key_document": "edgora.wire.consortium.key_document",
    "edgora.wire.market_codes": "edgora.wire.codes",
    "edgora.wire.market_events": "edgora.wire.market.events",
    "edgora.wire.market_params": "edgora.wire.market.transactions",
    "edgora.wire.member_document": "edgora.wire.consortium.member_document",
    "edgora.wire.members": "edgora.wire.ledger.members",
    "edgora.wire.metadata": "edgora.wire.consortium.key_document",
    "edgora.wire.module": "edgora.wire.tasks.module",
    "edgora.wire.pbft": "edgora.wire.ledger.pbft",
    "edgora.wire.peer": "edgora.wire.tasks.peer",
    "edgora.wire.region": "edgora.wire.chain.region",
    "edgora.wire.round_events": "edgora.wire.market.events",
    "edgora.wire.round_instance": "edgora.wire.market.transactions",
    "edgora.wire.settlement": "edgora.wire.chain.settlement",
    "edgora.wire.state_proof": "edgora.wire.ledger.state_proof",
    "edgora.wire.state_records": "edgora.wire.market.state_records",
    "edgora.wire.transfer": "edgora.wire.ledger.pbft",
    "edgora.wire.view_change": "edgora.wire.ledger.pbft",
    "edgora.wire.wal_records": "edgora.wire.ledger.pbft",
    "edgora.wire.wasi": "edgora.wire.tasks.wasi",
    "edgora.wire.work": "edgora.wire.market.work",
}
"""Maps each module name of an earlier release to its current name."""

TAKEN_BY_ROOMS = {
    "edgora.adapters.links": "edgora.adapters.links.transport",
    "edgora.adapters.workers": "edgora.adapters.workers.selection",
    "edgora.node.consensus": "edgora.node.consensus_app",
    "edgora.simulation.market": "edgora.simulation.market.on_ledger",
    "edgora.simulation.performance": "edgora.simulation.performance.simulator",
    "edgora.wire.ledger": "edgora.wire.ledger.blocks",
    "edgora.wire.market": "edgora.wire.market.transactions",
}
"""Maps each package that has the name of a released module to the module whose names it still offers."""


def _resolve(name: str, aliases: Mapping[str, str]) -> str | None:
    prefix = name
    while prefix:
        if prefix in aliases:
            return aliases[prefix] + name[len(prefix) :]
        prefix = prefix.rpartition(".")[0]
    return None


def _in_current_package(name: str) -> str:
    package, _, module = name.rpartition(".")
    return f"{_resolve(package, RENAMED) or package}.{module}"


_ALIASES = RENAMED | {_in_current_package(old): new for old, new in RENAMED.items()}
"""`RENAMED`, plus each old module name under the current name of its package.

The extra entries serve `from edgora.lab import gas`: Python reads the package's `__name__` and then imports
`edgora.deploy.gas`.
"""


def today(name: str) -> str | None:
    """Return the current name of a module from an earlier release, or None if it never moved."""
    moved = _resolve(name, _ALIASES)
    return moved and (today(moved) or moved)  # a module may have moved on within its renamed package


class _AliasLoader(importlib.abc.InspectLoader):
    """Loads a module under its old name. Both names refer to one module object, so classes and state exist once."""

    def __init__(self, target: str) -> None:
        self._target = target

    def exec_module(self, module: ModuleType) -> None:
        """Register the target under the old name, along with its submodules that are already loaded.

        Otherwise Python would import such a submodule again under its old name and assign it to the package attribute
        of the same name. That could overwrite a function, such as `table2` from the module `table2`.
        """
        old_name = module.__name__
        sys.modules[old_name] = importlib.import_module(self._target)
        for name, submodule in list(sys.modules.items()):
            alias = old_name + name.removeprefix(self._target)
            if name.startswith(self._target + ".") and today(alias) == name:
                sys.modules.setdefault(alias, submodule)

    def get_code(self, fullname: str) -> CodeType | None:  # noqa: ARG002 - `python -m` asks for it
        spec = importlib.util.find_spec(self._target)
        loader = spec.loader if spec else None
        return loader.get_code(self._target) if isinstance(loader, importlib.abc.InspectLoader) else None

    def get_source(self, fullname: str) -> str | None:  # noqa: ARG002
        return None

    def is_package(self, fullname: str) -> bool:  # noqa: ARG002
        spec = importlib.util.find_spec(self._target)
        return spec is not None and spec.submodule_search_locations is not None


class _RoomLoader(SourceFileLoader):
    """Loads a package of `TAKEN_BY_ROOMS`. The module that had its name is imported when a program asks for a name."""

    def exec_module(self, module: ModuleType) -> None:
        room = module.__name__

        def released_name(name: str) -> object:
            # `from room import submodule` asks for the attribute first, and tools probe for special names.
            is_special = name.startswith("__") and name != "__all__"
            if is_special or PathFinder.find_spec(f"{room}.{name}", module.__path__):
                raise AttributeError(f"module {room!r} has no attribute {name!r}")
            return getattr(importlib.import_module(TAKEN_BY_ROOMS[room]), name)

        vars(module)["__getattr__"] = released_name
        super().exec_module(module)


class _AliasFinder(importlib.abc.MetaPathFinder):
    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        del target
        if not fullname.startswith("edgora."):
            return None
        if fullname in TAKEN_BY_ROOMS:
            spec = PathFinder.find_spec(fullname, path)
            if spec is not None and spec.origin is not None:
                spec.loader = _RoomLoader(fullname, spec.origin)
            return spec
        name = today(fullname)
        if name is None or importlib.util.find_spec(name) is None:
            return None
        return importlib.util.spec_from_loader(fullname, _AliasLoader(name))


def install() -> None:
    """Make the old names importable.

    The finder goes first in `sys.meta_path`, because the standard finder would load the submodules of an aliased
    package a second time.
    """
    if not any(isinstance(finder, _AliasFinder) for finder in sys.meta_path):
        sys.meta_path.insert(0, _AliasFinder())
