# promtool test rules tests.yml
rule_files:
  - rules.yml
  - alerts.yml

evaluation_interval: 5s

tests:
  - name: four nodes at work raise nothing
    interval: 5s
    input_series:
      - { series: 'up{job="node", instance="node0"}', values: "1x120" }
      - { series: 'up{job="node", instance="node1"}', values: "1x120" }
      - { series: 'up{job="node", instance="node2"}', values: "1x120" }
      - { series: 'up{job="node", instance="node3"}', values: "1x120" }
      - { series: 'edgora_quorum{instance="node0"}', values: "3x120" }
      - { series: 'edgora_waiting{instance="node0", what="NO_QUORUM"}', values: "0x120" }
      - { series: 'edgora_waiting{instance="node1", what="NO_QUORUM"}', values: "0x30 1x2 0x86" }
      - { series: 'edgora_pool_txs{instance="node0"}', values: "2x120" }
      - { series: 'edgora_committed_height{instance="node0"}', values: "5+3x120" }
      - { series: 'edgora_round_age_seconds{instance="node0"}', values: "0.3x120" }
      - { series: 'edgora_unsettled_age_seconds{instance="node0"}', values: "20x120" }
      - { series: 'edgora_disk_free_octets{instance="node0"}', values: "11x120" }
      - { series: 'edgora_disk_octets{instance="node0"}', values: "100x120" }
      - { series: 'edgora_alarm{instance="node0"}', values: "0x120" }
      - { series: 'edgora_consensus_reached{instance="node0"}', values: "1x120" }
    alert_rule_test:
      - { eval_time: 9m, alertname: EdgoraNoQuorum, exp_alerts: [] }
      - { eval_time: 9m, alertname: EdgoraStalled, exp_alerts: [] }
      - { eval_time: 9m, alertname: EdgoraStuckRound, exp_alerts: [] }
      - { eval_time: 9m, alertname: EdgoraSettlementBehind, exp_alerts: [] }
      - { eval_time: 9m, alertname: EdgoraDiskNearlyFull, exp_alerts: [] }
      - { eval_time: 9m, alertname: EdgoraNodeDown, exp_alerts: [] }
      - { eval_time: 9m, alertname: EdgoraConsensusHalfAway, exp_alerts: [] }
      - { eval_time: 9m, alertname: EdgoraAlarm, exp_alerts: [] }
    promql_expr_test:
      - expr: edgora:nodes_up:count
        eval_time: 5m
        exp_samples: [{ labels: "edgora:nodes_up:count", value: 4 }]
      - expr: edgora:quorum:votes
        eval_time: 5m
        exp_samples: [{ labels: "edgora:quorum:votes", value: 3 }]

  - name: one of four away is no quorum lost, two of four is, and so is everybody
    interval: 5s
    input_series:
      - { series: 'up{job="node", instance="node0"}', values: "1x60 1x60 0x60" }
      - { series: 'up{job="node", instance="node1"}', values: "1x60 1x60 0x60" }
      - { series: 'up{job="node", instance="node2"}', values: "1x60 0x60 0x60" }
      - { series: 'up{job="node", instance="node3"}', values: "0x60 0x60 0x60" }
      - { series: 'edgora_quorum{instance="node0"}', values: "3x120" } # nobody tells it any more in the last part
    alert_rule_test:
      - { eval_time: 5m, alertname: EdgoraNoQuorum, exp_alerts: [] }
      - eval_time: 8m
        alertname: EdgoraNoQuorum
        exp_alerts: &no_quorum
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: nothing can be ordered - fewer validators are there than a decision needs votes
              runbook: docs/observing.md#edgoranoquorum
      - { eval_time: 14m, alertname: EdgoraNoQuorum, exp_alerts: *no_quorum }
      - eval_time: 4m
        alertname: EdgoraNodeDown
        exp_alerts:
          - exp_labels: { severity: warning, instance: node3, job: node }
            exp_annotations: { summary: node3 does not answer, runbook: docs/observing.md#edgoranodedown }

  - name: all answer and none sees the others
    interval: 5s
    input_series:
      - { series: 'edgora_waiting{instance="node0", what="NO_QUORUM"}', values: "1x60" }
      - { series: 'edgora_waiting{instance="node1", what="NO_QUORUM"}', values: "0x30 1x30" }
    alert_rule_test:
      - { eval_time: 2m, alertname: EdgoraNoQuorum, exp_alerts: [] } # node1 has a quorum still
      - { eval_time: 2m40s, alertname: EdgoraNoQuorum, exp_alerts: [] } # not for 15 s yet
      - { eval_time: 3m, alertname: EdgoraNoQuorum, exp_alerts: *no_quorum }

  - name: what was wrong stays wrong while all nodes are down, for hours
    interval: 1m
    input_series: # a node that is down tells nothing: its series end, and only `up` goes on
      - { series: 'up{job="node", instance="node0"}', values: "1x9 0x140" }
      - { series: 'up{job="node", instance="node1"}', values: "1x9 0x140" }
      - { series: 'edgora_quorum{instance="node0"}', values: "2x9 stale" }
      - { series: 'edgora_pool_txs{instance="node0"}', values: "3x9 stale" }
      - { series: 'edgora_committed_height{instance="node0"}', values: "7x9 stale" }
      - { series: 'edgora_unsettled_age_seconds{instance="node0"}', values: "900x9 stale" }
      - { series: 'edgora_unsettled_age_seconds{instance="node1"}', values: "900x9 stale" }
      - { series: 'edgora_disk_free_octets{instance="node1"}', values: "1x9 stale" }
      - { series: 'edgora_disk_octets{instance="node1"}', values: "100x9 stale" }
      - { series: 'edgora_alarm{instance="node1"}', values: "1x9 stale" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2h
        exp_samples:
          - { labels: '{alertname="EdgoraAlarm"}', value: 1 }
          - { labels: '{alertname="EdgoraDiskNearlyFull"}', value: 1 }
          - { labels: '{alertname="EdgoraNoQuorum"}', value: 1 }
          - { labels: '{alertname="EdgoraNodeDown"}', value: 2 }
          - { labels: '{alertname="EdgoraSettlementBehind"}', value: 1 }
          - { labels: '{alertname="EdgoraStalled"}', value: 1 }

  - name: work waits and no block comes
    interval: 5s
    input_series:
      - { series: 'edgora_pool_txs{instance="node0"}', values: "0x20 3x60" }
      - { series: 'edgora_committed_height{instance="node0"}', values: "7x80" }
      - { series: 'edgora_committed_height{instance="node1"}', values: "6x80" }
    alert_rule_test:
      - { eval_time: 100s, alertname: EdgoraStalled, exp_alerts: [] } # idle, however long
      - eval_time: 4m
        alertname: EdgoraStalled
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: transactions wait and no block was committed for a minute
              runbook: docs/observing.md#edgorastalled

  - name: a round stays open on every node, receipts stay unpaid
    interval: 5s
    input_series:
      - { series: 'edgora_round_age_seconds{instance="node0"}', values: "0+5x120" }
      - { series: 'edgora_round_age_seconds{instance="node1"}', values: "0.2x60 300+5x60" } # first only node0 is behind
      - { series: 'edgora_unsettled_age_seconds{instance="node0"}', values: "0+5x120" }
      - { series: 'edgora_unsettled_age_seconds{instance="node1"}', values: "0+5x120" }
    alert_rule_test:
      - { eval_time: 5m, alertname: EdgoraStuckRound, exp_alerts: [] }
      - eval_time: 6m
        alertname: EdgoraStuckRound
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: a round of allocation has been open for 5m 55s, it should close within a second
              runbook: docs/observing.md#edgorastuckround
      - { eval_time: 5m30s, alertname: EdgoraSettlementBehind, exp_alerts: [] }
      - eval_time: 6m40s
        alertname: EdgoraSettlementBehind
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: a certified receipt has been unpaid for 6m 40s
              runbook: docs/observing.md#edgorasettlementbehind

  - name: a node keeps another engine
    interval: 1m
    input_series:
      - { series: 'edgora_engine_trouble{instance="node1"}', values: "1x20" }
    alert_rule_test:
      - { eval_time: 10m, alertname: EdgoraEngineTrouble, exp_alerts: [] }
      - eval_time: 16m
        alertname: EdgoraEngineTrouble
        exp_alerts:
          - exp_labels: { severity: warning, instance: node1 }
            exp_annotations:
              summary: an engine of node1 is not the consortium's, so it takes no tasks
              runbook: docs/observing.md#edgoraenginetrouble

  - name: a disk fills, a consensus process ends, a replica stops for good
    interval: 5s
    input_series:
      - { series: 'edgora_disk_free_octets{instance="node2"}', values: "20x12 9x60" }
      - { series: 'edgora_disk_octets{instance="node2"}', values: "100x72" }
      - { series: 'edgora_consensus_reached{instance="node2"}', values: "1x12 0x60" }
      - { series: 'edgora_alarm{instance="node2"}', values: "0x12 1x60" }
      - { series: 'edgora_chain_trouble{instance="node2"}', values: "0x12 1x60" }
      - { series: 'edgora_chain_unseen{instance="node2"}', values: "0x12 1x60" }
    alert_rule_test:
      - { eval_time: 2m, alertname: EdgoraDiskNearlyFull, exp_alerts: [] }
      - eval_time: 4m
        alertname: EdgoraDiskNearlyFull
        exp_alerts:
          - exp_labels: { severity: warning, instance: node2 }
            exp_annotations:
              summary: node2 has 9% of its disk left; a full one stops its votes
              runbook: docs/observing.md#edgoradisknearlyfull
      - { eval_time: 1m, alertname: EdgoraAlarm, exp_alerts: [] }
      - eval_time: 1m10s
        alertname: EdgoraAlarm
        exp_alerts:
          - exp_labels: { severity: critical, instance: node2 }
            exp_annotations: { summary: node2 has stopped voting for good, runbook: docs/observing.md#edgoraalarm }
      - { eval_time: 1m10s, alertname: EdgoraConsensusHalfAway, exp_alerts: [] }
      - { eval_time: 1m30s, alertname: EdgoraChainUnseen, exp_alerts: [] } # a provider may be away for a moment
      - eval_time: 3m
        alertname: EdgoraChainUnseen
        exp_alerts:
          - exp_labels: { severity: critical, instance: node2 }
            exp_annotations:
              summary: node2 cannot read the chain; unless a quorum can, no task is ordered or paid
              runbook: docs/observing.md#edgorachainunseen
      - { eval_time: 1m30s, alertname: EdgoraChainTrouble, exp_alerts: [] } # a node that catches up may see it for a moment
      - eval_time: 3m
        alertname: EdgoraChainTrouble
        exp_alerts:
          - exp_labels: { severity: critical, instance: node2 }
            exp_annotations:
              summary: the chain of node2 is not the one that the ledger knows
              runbook: docs/observing.md#edgorachaintrouble
      - eval_time: 2m
        alertname: EdgoraConsensusHalfAway
        exp_alerts:
          - exp_labels: { severity: warning, instance: node2 }
            exp_annotations:
              summary: the API of node2 answers, its consensus process does not
              runbook: docs/observing.md#edgoraconsensushalfaway

  - name: a restart passes, and later a validator loses its disk while another runs out of gas
    interval: 1m
    input_series:
      - { series: 'edgora_spare_validators{instance="node0"}', values: "1 0 0 0 1 0+0x10" }
      - { series: 'edgora_waiting{instance="node3", what="LOST_LOG"}', values: "0+0x4 1+0x10" }
      - { series: 'edgora_gas_trouble{instance="node0"}', values: "0+0x4 1+0x10" }
    alert_rule_test:
      - { eval_time: 3m, alertname: EdgoraNoSpareValidator, exp_alerts: [] }
      - eval_time: 11m
        alertname: EdgoraNoSpareValidator
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: the consortium can take no more failure
              runbook: docs/observing.md#edgoranosparevalidator
      - { eval_time: 3m, alertname: EdgoraLostLog, exp_alerts: [] }
      - eval_time: 11m
        alertname: EdgoraLostLog
        exp_alerts:
          - exp_labels: { severity: warning, instance: node3, what: LOST_LOG }
            exp_annotations:
              summary: node3 was restored, and does not vote yet
              runbook: docs/observing.md#edgoralostlog
      - { eval_time: 3m, alertname: EdgoraShortOfGas, exp_alerts: [] }
      - eval_time: 11m
        alertname: EdgoraShortOfGas
        exp_alerts:
          - exp_labels: { severity: warning, instance: node0 }
            exp_annotations:
              summary: node0 is running out of ether for gas
              runbook: docs/observing.md#edgorashortofgas

  - name: a node starts, waits for a slow chain, and later neither sells nor is paid
    interval: 1m
    input_series:
      - { series: 'edgora_sales_trouble{instance="node0"}', values: "1 0+0x8 1+0x5" }
      - { series: 'edgora_pay_trouble{instance="node0"}', values: "0+0x9 1+0x5" }
      - { series: 'edgora_unsettled_age_seconds{instance="node0"}', values: "0+60x15" }
    alert_rule_test:
      - { eval_time: 9m, alertname: EdgoraSettlementBehind, exp_alerts: [] }
      - { eval_time: 30s, alertname: EdgoraNotSelling, exp_alerts: [] }
      - eval_time: 13m
        alertname: EdgoraNotSelling
        exp_alerts:
          - exp_labels: { severity: critical, instance: node0 }
            exp_annotations:
              summary: node0 does not sell; `edgora doctor --node URL` names the cause
              runbook: docs/observing.md#edgoranotselling
      - { eval_time: 9m, alertname: EdgoraNotPaid, exp_alerts: [] }
      - eval_time: 13m
        alertname: EdgoraNotPaid
        exp_alerts:
          - exp_labels: { severity: critical, instance: node0 }
            exp_annotations:
              summary: node0 is not paid; `edgora doctor --node URL` names the cause
              runbook: docs/observing.md#edgoranotpaid

  - name: what is recorded
    interval: 30s
    input_series:
      - { series: 'edgora_rounds_total{instance="node0", policy="greedy"}', values: "0+3x20" }
      - { series: 'edgora_rounds_total{instance="node0", policy="priced"}', values: "0+9x20" }
      - { series: 'edgora_tasks_ended_total{instance="node0", state="SETTLED"}', values: "0+6x20" }
      - { series: 'edgora_tasks_ended_total{instance="node1", state="SETTLED"}', values: "0+6x20" }
      - { series: 'edgora_committed_height{instance="node0"}', values: "0+1x20" }
      - { series: 'edgora_committed_height{instance="node1"}', values: "0+2x20" }
    promql_expr_test:
      - expr: edgora:rounds_won_by_greedy:ratio5m
        eval_time: 10m
        exp_samples: [{ labels: "edgora:rounds_won_by_greedy:ratio5m", value: 0.25 }]
      - expr: edgora:tasks_settled:rate5m # the two nodes saw the same tasks
        eval_time: 10m
        exp_samples: [{ labels: "edgora:tasks_settled:rate5m", value: 0.2 }]
      - expr: edgora:committed_height:max
        eval_time: 10m
        exp_samples: [{ labels: "edgora:committed_height:max", value: 40 }]
