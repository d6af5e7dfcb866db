# Alerts, each with what to do in docs/observing.md under its name. tests.yml shows when each fires and when it does not.
# A node that is down tells nothing, and that must not end an alert: while no node answers, the last day's words hold.
groups:
  - name: edgora.alerts
    rules:
      - alert: EdgoraNoQuorum # too few nodes answer, or every node that answers says that it has too few
        expr: >-
          (edgora:nodes_up:count < edgora:quorum:votes)
          or (min(edgora_waiting{what="NO_QUORUM"}) == 1)
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: nothing can be ordered - fewer validators are there than a decision needs votes
          runbook: docs/observing.md#edgoranoquorum
      - alert: EdgoraNoSpareValidator # it is normal while one node restarts
        expr: min(edgora_spare_validators) < 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: the consortium can take no more failure
          runbook: docs/observing.md#edgoranosparevalidator
      - alert: EdgoraLostLog # a large consortium still has spare validators then
        expr: edgora_waiting{what="LOST_LOG"} == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} was restored, and does not vote yet"
          runbook: docs/observing.md#edgoralostlog
      - alert: EdgoraShortOfGas
        expr: edgora_gas_trouble == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is running out of ether for gas"
          runbook: docs/observing.md#edgorashortofgas
      - alert: EdgoraStalled # work waits, votes are there, and no block comes
        expr: >-
          (max(edgora_pool_txs) or max(last_over_time(edgora_pool_txs[1d]))) > 0
          unless changes(edgora:committed_height:max[1m]) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: transactions wait and no block was committed for a minute
          runbook: docs/observing.md#edgorastalled
      - alert: EdgoraStuckRound # min: a node that is merely behind sees an old round as open
        expr: (min(edgora_round_age_seconds) or min(last_over_time(edgora_round_age_seconds[1d]))) > 30
        for: 15s
        labels: { severity: warning }
        annotations:
          summary: a round of allocation has been open for {{ $value | humanizeDuration }}, it should close within a second
          runbook: docs/observing.md#edgorastuckround
      - alert: EdgoraNotSelling # it is normal while a node starts
        expr: edgora_sales_trouble == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not sell; `edgora doctor --node URL` names the cause"
          runbook: docs/observing.md#edgoranotselling
      - alert: EdgoraNotPaid
        expr: edgora_pay_trouble == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is not paid; `edgora doctor --node URL` names the cause"
          runbook: docs/observing.md#edgoranotpaid
      - alert: EdgoraSettlementBehind # on a slow chain five minutes are normal, and the nodes know that
        expr: >-
          (min(edgora_unsettled_age_seconds) or min(last_over_time(edgora_unsettled_age_seconds[1d]))) > 300
          unless max(edgora_pay_trouble) == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: a certified receipt has been unpaid for {{ $value | humanizeDuration }}
          runbook: docs/observing.md#edgorasettlementbehind
      - alert: EdgoraChainTrouble # reset, rolled back or swapped: nothing is paid until somebody acts
        expr: edgora_chain_trouble == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: the chain of {{ $labels.instance }} is not the one that the ledger knows
          runbook: docs/observing.md#edgorachaintrouble
      - alert: EdgoraChainUnseen # not edgora_chain_seen: validators of an idle market report no heads
        expr: edgora_chain_unseen == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot read the chain; unless a quorum can, no task is ordered or paid"
          runbook: docs/observing.md#edgorachainunseen
      - alert: EdgoraEngineTrouble # it is normal while a consortium moves to another engine, node by node
        expr: edgora_engine_trouble == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: an engine of {{ $labels.instance }} is not the consortium's, so it takes no tasks
          runbook: docs/observing.md#edgoraenginetrouble
      - alert: EdgoraDiskNearlyFull
        expr: edgora:disk_free:ratio < 0.1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its disk left; a full one stops its votes"
          runbook: docs/observing.md#edgoradisknearlyfull
      - alert: EdgoraNodeDown
        expr: up{job="node"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          runbook: docs/observing.md#edgoranodedown
      - alert: EdgoraConsensusHalfAway
        expr: edgora_consensus_reached == 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: the API of {{ $labels.instance }} answers, its consensus process does not
          runbook: docs/observing.md#edgoraconsensushalfaway
      - alert: EdgoraAlarm # at once: it never ends by itself
        expr: last_over_time(edgora_alarm[1d]) == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has stopped voting for good"
          runbook: docs/observing.md#edgoraalarm
