# What the consortium does as a whole. Every node counts every event of the ledger, so figures are taken from the node
# that has followed furthest (max), never added up over nodes.
groups:
  - name: edgora.recorded
    rules:
      - record: edgora:nodes_up:count
        expr: sum(up{job="node"})
      - record: edgora:quorum:votes # its own last value stays: it is wanted most when nobody can be asked
        expr: max(max_over_time(edgora_quorum[1h])) or edgora:quorum:votes
      - record: edgora:committed_height:max
        expr: max(edgora_committed_height)
      - record: edgora:tasks_settled:rate5m
        expr: max(rate(edgora_tasks_ended_total{state="SETTLED"}[5m]))
      - record: edgora:rounds_won_by_greedy:ratio5m
        expr: max(rate(edgora_rounds_total{policy="greedy"}[5m])) / max(sum by (instance) (rate(edgora_rounds_total[5m])))
      - record: edgora:proposals_refused:rate5m
        expr: max(sum by (instance) (rate(edgora_proposals_refused_total[5m])))
      - record: edgora:task_stage_seconds:p95_5m
        expr: histogram_quantile(0.95, max by (stage, le) (rate(edgora_task_stage_seconds_bucket[5m])))
      - record: edgora:disk_free:ratio
        expr: edgora_disk_free_octets / edgora_disk_octets or edgora:disk_free:ratio and on (instance) up{job="node"} == 0
