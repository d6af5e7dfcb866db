"""Values that a user's program keeps, made by calls that every release accepts.

values_COMMIT.pickle holds them as a release pickled them: `python pickles.py COMMIT`, with its folders in PYTHONPATH.
"""

import pickle
import sys
from dataclasses import MISSING, fields
from pathlib import Path


def numbered(cls):
    """An instance in which each required field holds its own name."""
    return cls(**{f.name: f.name for f in fields(cls) if f.default is MISSING and f.default_factory is MISSING})


def values():
    from edgora.allocator.baas.ddqn import Arguments
    from edgora.client import Delivery, Order, Quote, Ticket
    from edgora.ledger.config import Params
    from edgora.wire import rest
    from edgora.wire.market import OfferFlag, ResultCode

    records = (Delivery, Order, Quote, Ticket, rest.Task, rest.Status, rest.Info, rest.OfferBody)
    return [
        *map(numbered, records),
        Params(window=2),
        Arguments(slots=5, gamma=0.5),
        ResultCode.OK,
        OfferFlag.LOCK_LANE,
    ]


if __name__ == "__main__":
    Path(__file__).with_name(f"values_{sys.argv[1]}.pickle").write_bytes(pickle.dumps(values()))
