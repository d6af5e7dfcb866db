"""Lets all applications of a process share the validators of their routes' parameters and answers.

FastAPI builds them twice for each node, which is a third of the work of a test in virtual time.
"""

import inspect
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

    locate, places = routing._extract_endpoint_context, {}

    def locate_once(endpoint):
        """For its error messages, FastAPI parses a route's source at its first request, on each node and in each fork."""
        code = getattr(inspect.unwrap(endpoint), "__code__", endpoint)
        if code not in places:
            places[code] = locate(endpoint)
        return places[code]

    utils.analyze_param, routing._extract_endpoint_context = analyze_once, locate_once
    routing.create_model_field = cache(routing.create_model_field)
