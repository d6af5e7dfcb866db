"""The old names of arguments, and their old order."""

__all__ = ["KEYWORDS", "KEYWORDS_OF_MOVED_MODULES", "ORDERS"]

KEYWORDS: dict[str, dict[str, dict[str, str]]] = {
    "edgora.adapters.disk.blob_files": {
        "BlobFiles.all": {"room": "area"},
        "BlobFiles.delete": {"room": "area"},
        "BlobFiles.get": {"room": "area"},
        "BlobFiles.has": {"room": "area"},
        "BlobFiles.put": {"room": "area"},
        "BlobFiles.size_of": {"room": "area"},
    },
    "edgora.adapters.links.frames": {
        "EgressQueue.push": {"lane": "traffic"},
        "EgressQueue.take": {"lane": "traffic"},
        "parse_header": {"lane": "traffic"},
    },
    "edgora.adapters.links.transport": {"Links.send": {"lane": "traffic"}},
    "edgora.allocator.dpe.association": {
        "associate": {"kind": "lift", "how": "rounding", "tau": "tau_w", "rounds": "dc_rounds"}
    },
    "edgora.allocator.dpe.problem": {"Solver.solve": {"model": "given"}},
    "edgora.allocator.registry": {"PolicyRunner.__init__": {"room": "solvers"}},
    "edgora.allocator.tcr.association": {"PairResources.nominal": {"e": "inst"}},
    "edgora.allocator.tcr.problem": {"Solver.solve": {"instance": "given"}},
    "edgora.client.network.nodes": {
        "ask": {"session": "nodes"},
        "connect": {"session": "nodes"},
        "get": {"session": "nodes"},
        "is_reachable": {"session": "nodes"},
    },
    "edgora.compute.runtimes.classic.compiler": {"compile_bounded": {"wall_ms": "cpu_ms"}},
    "edgora.deploy.launch.processes": {"launch_configs": {"ground": "setup"}, "prepare_chain": {"ground": "setup"}},
    "edgora.deploy.setup.chain": {"open_chain": {"ground": "setup"}},
    "edgora.ledger.pool": {"Entry.__init__": {"tx_hash": "hash", "now": "gossiped_ms"}},
    "edgora.ledger.state": {"KnownBlock.__init__": {"block_hash": "hash"}},
    "edgora.node.consensus.driver": {"Driver.received": {"lane": "traffic"}},
    "edgora.node.inbox": {"Frame.__new__": {"lane": "traffic"}, "Inbox.put_frame": {"lane": "traffic"}},
    "edgora.node.lies": {"EquivocatingLinks.send": {"lane": "traffic"}},
    "edgora.ports.blobs": {
        "Blobs.all": {"room": "area"},
        "Blobs.delete": {"room": "area"},
        "Blobs.get": {"room": "area"},
        "Blobs.has": {"room": "area"},
        "Blobs.put": {"room": "area"},
        "Blobs.size_of": {"room": "area"},
    },
    "edgora.ports.transport": {"Receiver.received": {"lane": "traffic"}, "Transport.send": {"lane": "traffic"}},
    "edgora.lab.protocol_sim.workload.history": {"Operation.__init__": {"tx_hash": "hash"}},
    "edgora.ue.miner": {"mine": {"ready": "miner"}},
    "edgora.wire.pbft": {"encode_message": {"message": "value"}, "encode_record": {"record": "value"}},
    "edgora.wire.wal_records": {"encode_record": {"record": "value"}},
}
"""For each module and function, `{"old": "new"}`. Under an old module name, today's callers pass no wrapper."""

KEYWORDS_OF_MOVED_MODULES = {
    "ledger": {"core": "replica"},
    "market": {"book": "round_cache", "core": "execution", "outlook": "placements"},
}
"""For each package, the renamed arguments of all its functions. They are accepted under the old module names only."""

ORDERS: dict[str, dict[str, str]] = {
    "edgora.allocator.privacy.model": {
        "Params": "usage C B D1_lo D1_hi grid sigma lambda_ S gamma X F cores kappa P_M P_C r_1 r_0"
    },
    "edgora.cli.research.papers": {
        "bench_allocator": "only growth out as_json",
        "bench_env": "as_json",
        "reproduce": "item out quick as_json",
    },
    "edgora.client.account.session": {"Session": "nodes wallet pinned trust info inside headers"},
}
"""For each module and function or class, the arguments that it takes by position."""
