"""Old names of the command line."""

from types import ModuleType

from edgora.compat.patches import adds


@adds("edgora.cli.allocate:registry_for")
def _registry_for(verb: str) -> ModuleType:
    """Return the registry, or exit with a message that names what to install."""
    from edgora.cli.output import missing_extra

    try:
        from edgora.allocator import registry
    except ImportError as error:
        missing_extra(verb, "solve", error)
    return registry
