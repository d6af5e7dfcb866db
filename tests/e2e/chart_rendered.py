"""Prints what Helm makes of the chart, as JSON, after the published schemas of Kubernetes have accepted it.

Runs in an environment of its own, which has Helm's library: test_chart.py starts it. Arguments: the chart, values as JSON.
"""

import json
import sys

import helm_python
import kubernetes_validate
import yaml

chart, values = sys.argv[1], json.loads(sys.argv[2])
found = helm_python.lint(chart, values, strict=True)
if complaints := [message for message in found["messages"] if message["severity"] > 1]:
    sys.exit(f"lint: {complaints}")
with helm_python.Chart.load(chart) as loaded:
    made = loaded.render(values, name="edgora", namespace="market")
parts = [part for name, text in made.items() if name.endswith(".yaml") for part in yaml.safe_load_all(text) if part]
for part in parts:
    if part["apiVersion"] == "monitoring.coreos.com/v1":  # the Prometheus Operator's, which has no schema here
        continue
    for version in ("1.27", "1.37"):  # the oldest that Chart.yaml admits, and the newest
        kubernetes_validate.validate(part, version, strict=True)
json.dump(parts, sys.stdout)
