"""Lets all applications of a process share the validators of their routes' parameters and answers.

FastAPI builds them twice for each node, which is a third of the work of a test in virtual time.
"""

from functools import cache

from fastapi import routing
from fastapi.dependencies import utils


def share_route_fields() -> None:
    analyze, known = utils.analyze_param, {}

    def analyze_once(*, param_name, annotation, value, path_param_names):
        arguments = {"param_name": param_name, "annotation": annotation, "value": value}
        key = (param_name, annotation, type(value), value, param_name in path_param_names)
        try:
            details = known.get(key)
        except TypeError:  # a default that cannot be hashed
            return analyze(**arguments, path_param_names=path_param_names)
        details = details or analyze(**arguments, path_param_names=path_param_names)
        if details.depends is None:  # a dependency belongs to its node
            known[key] = details
        return details

    utils.analyze_param = analyze_once
    routing.create_model_field = cache(routing.create_model_field)
