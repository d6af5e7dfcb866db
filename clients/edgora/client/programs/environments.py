"""Chooses the native environment, and the class of it, in which a program runs (functions.md)."""

import logging
from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

from edgora.client.account.sellers import Seller, advertisers, auditors_among
from edgora.client.account.session import Listing, Session
from edgora.client.network.steps import Flow, Tell
from edgora.wire.errors import NoLiveRuntime, NoRuntime, Refused
from edgora.wire.ledger.blocks import max_faulty
from edgora.wire.market.terms import WHOLE_CORE
from edgora.wire.tasks.classes import short_name
from edgora.wire.tasks.environments import (
    MAX_CORES,
    NAME,
    SCIENCE,
    Environment,
    approved_environments,
    servers_to_verify,
)

SANDBOX, NATIVE = "sandbox", "native"
ONE_SERVERS_WORD = "a native result that is not verified rests on its server's word"
_IN_SCIENCE = frozenset(("numpy", "scipy", "pandas", "scikit-learn", "pillow", "pyarrow", "matplotlib"))
_OPERATORS_PAGE = "(docs/selling.md#native-environments)"
_log = logging.getLogger("edgora.runtime")


class Wanted(NamedTuple):
    """What a program asks of an environment."""

    name: str = NATIVE
    """Its name, or NATIVE for any."""
    required: frozenset[str] = frozenset()
    versions: tuple[tuple[str, str], ...] = ()
    """The user's own versions of the packages that the program uses."""
    cause: str = ""
    """Why the sandbox will not do."""
    is_optional: bool = False
    """Whether the sandbox will do after all, if no environment is offered or the user's limits rule one out."""


def checked_choice(runtime: object) -> str:
    """Raises Refused."""
    if not isinstance(runtime, str) or not NAME.fullmatch(runtime):
        fix = f'give "{SANDBOX}", "{NATIVE}", or the name of an environment, such as "{SCIENCE}"'
        raise Refused(f"runtime cannot be {runtime!r:.60}", field="runtime", fix=fix)
    return runtime


def checked_cores(cores: object, field: str = "cores") -> int:
    """Raises Refused."""
    if type(cores) is not int or not 1 <= cores <= MAX_CORES:
        raise Refused(f"cores cannot be {cores!r:.60}", field=field, fix=f"give a whole number from 1 to {MAX_CORES}")
    return cores


def choose_class(
    session: Session, platform: Listing, wanted: Wanted, *, verify: bool, cores: int = 1
) -> tuple[Environment, str]:
    """Return an environment, and the runtime for an offer. Raises NoRuntime, NoLiveRuntime or Refused."""
    validators = session.known()[0].validators
    engines = {runtime.name: runtime.engine for runtime in platform.info.runtimes if runtime.engine}
    fitting = _fitting(approved_environments(engines), wanted)
    sellers = [s for s in auditors_among(advertisers(platform.servers), validators) if s.server.live and s.terms.cores]
    needed = servers_to_verify(platform.rules, max_faulty(len(validators))) if verify else 1
    if cores > 1:
        sellers = _with_cores([s for s in sellers if any(_classes(each, [s]) for each in fitting)], cores)
    classes = [(each, name, count) for each in fitting for name, count in _classes(each, sellers) if name in engines]
    environment, runtime, count = min(
        classes,
        key=lambda found: (found[2] < needed, len(_differences(found[0], wanted)), -found[2], found[1]),
        default=(fitting[0], "", 0),
    )
    if count < needed:
        detail = f"no live server runs the environment {environment.name}"
        fix = f"ask the operators to run `edgora runtime serve {environment.name}`"
        if count:
            detail = f"to verify a result, {needed} servers must run {short_name(runtime)}, and {count} do"
            fix += " on more servers with alike processors, or take one server's word with verify=False"
        raise NoLiveRuntime(detail, field="runtime", fix=fix)
    return environment, runtime


def tell_class(session: Session, runtime: str, *, verify: bool) -> Flow[None]:
    """Tell the user where a program runs."""
    sentence = f"running natively in {short_name(runtime)}" + ("" if verify else f"; {ONE_SERVERS_WORD}")
    yield Tell("runtime", sentence)
    if not session.reports_progress and sentence not in session.told:
        session.told.add(sentence)
        _log.warning("edgora: %s", sentence)


def _with_cores(sellers: Sequence[Seller], cores: int) -> list[Seller]:
    large = [seller for seller in sellers if seller.terms.has_cores(cores)]
    if sellers and not large:
        most = max(seller.terms.cores for seller in sellers) / WHOLE_CORE
        fix = (
            "ask for fewer. The servers of `edgora up` divide your machine's cores, unless EDGORA_ADVERT__CORES is set"
        )
        raise Refused(f"cores is {cores}, and the largest server sells {most:g}", field="cores", fix=fix)
    return large


def _classes(environment: Environment, sellers: Sequence[Seller]) -> list[tuple[str, int]]:
    return Counter(name for s in sellers for name, _ in s.terms.runtimes if environment.has_class(name)).most_common()


def _differences(environment: Environment, wanted: Wanted) -> list[str]:
    theirs = environment.packages
    return [
        f"{name} {theirs[name]}, and you have {own}" for name, own in wanted.versions if theirs.get(name, own) != own
    ]


def _fitting(approved: Sequence[Environment], wanted: Wanted) -> list[Environment]:
    named = [each for each in approved if wanted.name in {NATIVE, each.name}]
    if fitting := [each for each in named if wanted.required <= each.packages.keys()]:
        return fitting
    lacks = [f"{each.name} lacks {', '.join(sorted(wanted.required - each.packages.keys()))}" for each in named]
    detail = f"the environment {' and '.join(lacks)}" if named else "the servers have no native environment"
    fix = f"ask the operators to run `edgora runtime install {SCIENCE}` and `edgora runtime serve {SCIENCE}`"
    fix += f" {_OPERATORS_PAGE}"
    if approved and not named:
        detail = f"the servers have no environment {wanted.name!r}"
        fix = f"name one of: {', '.join([SANDBOX, NATIVE, *(each.name for each in approved)])}"
    elif not wanted.required <= _IN_SCIENCE:
        options = " ".join(f"--with {name}" for name in sorted(wanted.required - _IN_SCIENCE))
        fix = (
            f"start your own platform with `edgora up {options}`, or ask the operators for a lock file with "
            f"{', '.join(sorted(wanted.required))}: `edgora runtime install FILE` {_OPERATORS_PAGE}"
        )
    raise NoRuntime(
        ", and ".join(filter(None, (wanted.cause, detail))), field="packages" if wanted.required else "runtime", fix=fix
    )
