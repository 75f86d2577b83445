# Run with: promtool test rules alerts_test.yaml alerts_slow_test.yaml
#
# A series has one value per interval. "1x9" is ten times 1, "_x9" is nine scrapes without the
# series, and "stale" is the scrape at which it disappears.
rule_files: [alerts.yaml]
evaluation_interval: 15s

tests:
  - name: a lost majority pages once, and resolves
    interval: 1m
    input_series:
      - {series: 'up{job="a", instance="n1"}', values: 1x30}
      - {series: 'up{job="a", instance="n2"}', values: 1x4 0x14 1x10}
      - {series: 'up{job="a", instance="n3"}', values: 1x4 0x25}
      - {series: 'rollcall_ready{job="a", instance="n1"}', values: 1x4 0x14 1x10}
      - {series: 'rollcall_has_leader{job="a", instance="n1"}', values: 1x4 0x14 1x10}
      - {series: 'rollcall_voters{job="a", instance="n1"}', values: 3x30}
      - {series: 'rollcall_voters_healthy{job="a", instance="n1"}', values: 3x3 1 stale}
      - {series: 'rollcall_failure_tolerance{job="a", instance="n1"}', values: 1x3 0 stale}
      - {series: 'rollcall_last_commit_age_seconds{job="a", instance="n1"}', values: 1x4 10+60x14 1x10}
      # Another cluster has a leader.
      - {series: 'rollcall_has_leader{job="b", instance="n1"}', values: 1x30}
      - {series: 'rollcall_last_commit_age_seconds{job="b", instance="n1"}', values: 1x30}
    alert_rule_test:
      - {eval_time: 5m45s, alertname: RollcallNoLeader}
      - eval_time: 6m
        alertname: RollcallNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: a}
            exp_annotations:
              summary: "a has no leader, or none of its nodes responds."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallnoleader
      - {eval_time: 20m, alertname: RollcallNoLeader}
    promql_expr_test:
      - expr: count(count_over_time(ALERTS{alertstate="firing"}[25m])) # no other alert
        eval_time: 25m
        exp_samples: [{labels: "{}", value: 1}]

  - name: no node responds, whatever the job is called
    interval: 1m
    input_series:
      - {series: 'up{job="single", instance="n1"}', values: 1x4 0x5}
      - {series: 'rollcall_has_leader{job="single", instance="n1"}', values: 1x4 stale}
      # All targets disappear.
      - {series: 'up{job="pods", instance="10.0.0.1"}', values: 1x4 stale}
      - {series: 'rollcall_has_leader{job="pods", instance="10.0.0.1"}', values: 1x4 stale}
      # Another program is down.
      - {series: 'up{job="web", instance="w1"}', values: 1x4 0x5}
    alert_rule_test:
      - eval_time: 6m
        alertname: RollcallNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: single}
            exp_annotations:
              summary: "single has no leader, or none of its nodes responds."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallnoleader
          - exp_labels: {severity: critical, job: pods}
            exp_annotations:
              summary: "pods has no leader, or none of its nodes responds."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallnoleader

  - name: an election, a quick restart of a single node and a node that loads its data are no outage
    interval: 15s
    input_series:
      - {series: 'rollcall_has_leader{job="a", instance="n1"}', values: 1x7 0 1x20}
      - {series: 'rollcall_has_leader{job="a", instance="n2"}', values: 1x7 0 1x20}
      - {series: 'rollcall_has_leader{job="single", instance="n1"}', values: 1x7 stale _ 0 1x20}
      - {series: 'up{job="single", instance="n1"}', values: 1x7 0 0 1x20}
      - {series: 'rollcall_has_leader{job="b", instance="n1"}', values: 1x30}
      - {series: 'rollcall_ready{job="b", instance="n2"}', values: 0x30}
    promql_expr_test:
      - expr: count(count_over_time(ALERTS{alertstate="firing"}[7m])) # no alert
        eval_time: 7m
        exp_samples: []

  - name: a leader that commits nothing
    interval: 1m
    input_series:
      - {series: 'rollcall_has_leader{job="a", instance="n1"}', values: 1x10}
      - {series: 'rollcall_ready{job="a", instance="n1"}', values: 1x10}
      - {series: 'rollcall_last_commit_age_seconds{job="a", instance="n1"}', values: 1x4 60+60x5}
      # Only one node is behind.
      - {series: 'rollcall_last_commit_age_seconds{job="b", instance="n1"}', values: 9x10}
      - {series: 'rollcall_last_commit_age_seconds{job="b", instance="n2"}', values: 0+60x10}
    alert_rule_test:
      - {eval_time: 6m, alertname: RollcallCommitsStalled}
      - eval_time: 7m
        alertname: RollcallCommitsStalled
        exp_alerts:
          - exp_labels: {severity: critical, job: a}
            exp_annotations:
              summary: "a has committed nothing for 3m 0s."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallcommitsstalled

  - name: slow commits suspend expiry, whichever node leads
    interval: 1m
    input_series:
      - {series: 'rollcall_expiry_suspended_seconds_total{job="a", instance="n1"}', values: 0x5 60+60x4 300x15}
      - {series: 'rollcall_expiry_suspended_seconds_total{job="a", instance="n2"}', values: 0x10 60+60x4 300x10}
      # One stall of two minutes.
      - {series: 'rollcall_expiry_suspended_seconds_total{job="b", instance="n1"}', values: 0x11 60 120x13}
    alert_rule_test:
      - {eval_time: 12m, alertname: RollcallExpirySuspended}
      - eval_time: 14m
        alertname: RollcallExpirySuspended
        exp_alerts:
          - exp_labels: {severity: critical, job: a}
            exp_annotations:
              summary: "a expires no lease most of the time, because its commits are slow."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallexpirysuspended
      - {eval_time: 19m, alertname: RollcallExpirySuspended}

  - name: a second cluster
    interval: 1m
    input_series:
      - {series: 'rollcall_cluster_info{job="a", instance="n1", cluster_id="x", node="n1"}', values: 1x10}
      - {series: 'rollcall_cluster_info{job="a", instance="n2", cluster_id="y", node="n2"}', values: 1x10}
      - {series: 'rollcall_foreign_nodes{job="a", instance="n1"}', values: 1x10}
      - {series: 'rollcall_foreign_nodes{job="a", instance="n2"}', values: 1x10}
      # Seen only at times.
      - {series: 'rollcall_foreign_nodes{job="b", instance="n1"}', values: 1 0 1 0 1 0 1 0 1}
      # Two jobs may have different ids, and a recovery changes the id.
      - {series: 'rollcall_cluster_info{job="c", instance="n1", cluster_id="z", node="n1"}', values: 1x2 stale}
      - {series: 'rollcall_cluster_info{job="c", instance="n1", cluster_id="w", node="n1"}', values: _x3 1x7}
      - {series: 'rollcall_foreign_nodes{job="c", instance="n1"}', values: 1 0x9}
    alert_rule_test:
      - {eval_time: 4m, alertname: RollcallSecondCluster}
      - eval_time: 6m
        alertname: RollcallSecondCluster
        exp_alerts:
          - exp_labels: {severity: critical, job: a}
            exp_annotations:
              summary: "a has nodes of two clusters, or sees a node of another cluster."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallsecondcluster
          - exp_labels: {severity: critical, job: b}
            exp_annotations:
              summary: "b has nodes of two clusters, or sees a node of another cluster."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallsecondcluster

  - name: a stopped voter fires once, through changes of the leader
    interval: 1m
    input_series:
      - {series: 'up{job="a", instance="n3"}', values: 1x4 0x39 1x5}
      - {series: 'rollcall_ready{job="a", instance="n3"}', values: 1x4 stale _x39 1x5}
      - {series: 'rollcall_has_leader{job="a", instance="n1"}', values: 1x50}
      - {series: 'rollcall_voters{job="a", instance="n1"}', values: 3x50}
      - {series: 'rollcall_voters{job="a", instance="n2"}', values: 3x50}
      # The leader changes while the alert is pending, and again while it fires.
      - {series: 'rollcall_voters_healthy{job="a", instance="n1"}', values: 3x4 2x3 stale _x5 2x29 3x5}
      - {series: 'rollcall_voters_healthy{job="a", instance="n2"}', values: _x9 2x5 stale}
      - {series: 'rollcall_voter_healthy{job="a", instance="n1", voter="n3"}', values: 1x4 0x3 stale _x5 0x29 1x5}
      - {series: 'rollcall_voter_healthy{job="a", instance="n2", voter="n3"}', values: _x9 0x5 stale}
      - {series: 'rollcall_voter_healthy{job="a", instance="n1", voter="n2"}', values: 1x8 stale _x5 1x35}
      - {series: 'rollcall_failure_tolerance{job="a", instance="n1"}', values: 1x4 0x3 stale _x5 0x29 1x5}
      - {series: 'rollcall_failure_tolerance{job="a", instance="n2"}', values: _x9 0x5 stale}
    alert_rule_test:
      - {eval_time: 10m30s, alertname: RollcallVoterDown}
      - eval_time: 11m
        alertname: RollcallVoterDown
        exp_alerts:
          - exp_labels: {severity: warning, job: a, voter: n3}
            exp_annotations:
              summary: "Voter n3 of a is down or cannot keep up."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallvoterdown
      - {eval_time: 46m, alertname: RollcallVoterDown}
      - {eval_time: 34m, alertname: RollcallNoFailureTolerance}
      - eval_time: 35m
        alertname: RollcallNoFailureTolerance
        exp_alerts:
          - exp_labels: {severity: critical, job: a}
            exp_annotations:
              summary: "a stops if one more voter fails."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallnofailuretolerance
      - {eval_time: 45m, alertname: RollcallNoFailureTolerance}
      - {eval_time: 30m, alertname: RollcallNodeNotReady}
    promql_expr_test:
      - expr: sum(count_over_time(ALERTS{alertname="RollcallVoterDown", alertstate="firing"}[34m:1m])) # in every minute
        eval_time: 44m30s
        exp_samples: [{labels: "{}", value: 34}]

  - name: scrapes without a leader do not restart the delays
    interval: 15s
    input_series:
      - {series: 'rollcall_voters{job="a", instance="n1"}', values: 3x130}
      - {series: 'rollcall_voters{job="a", instance="n2"}', values: 3x130}
      - {series: 'rollcall_voter_healthy{job="a", instance="n1", voter="n3"}', values: 0x3 stale}
      - {series: 'rollcall_voter_healthy{job="a", instance="n2", voter="n3"}', values: _x6 0x124}
      - {series: 'rollcall_failure_tolerance{job="a", instance="n1"}', values: 0x3 stale}
      - {series: 'rollcall_failure_tolerance{job="a", instance="n2"}', values: _x6 0x124}
    promql_expr_test:
      - expr: count(ALERTS{alertname="RollcallVoterDown", alertstate="firing"}) # on time
        eval_time: 5m
        exp_samples: [{labels: "{}", value: 1}]
      - expr: count(count_over_time(ALERTS{alertstate="firing"}[1m])) # so is RollcallNoFailureTolerance
        eval_time: 30m
        exp_samples: [{labels: "{}", value: 2}]

  - name: a voter that is healthy only for moments fires until it is removed
    interval: 15s
    input_series:
      - {series: 'rollcall_voter_healthy{job="a", instance="n1", voter="n3"}', values: 0x9 1 0x9 1 0x9 stale}
      # This one only misses a scrape at times.
      - {series: 'rollcall_voter_healthy{job="a", instance="n1", voter="n2"}', values: 1 1 0 1 1 1 0 1 1 1 0 1 1 1 0 1 1 1 0 1 1 1 0 1 1 1 0 1x15}
    alert_rule_test:
      - eval_time: 6m
        alertname: RollcallVoterDown
        exp_alerts:
          - exp_labels: {severity: warning, job: a, voter: n3}
            exp_annotations:
              summary: "Voter n3 of a is down or cannot keep up."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallvoterdown
      - {eval_time: 10m, alertname: RollcallVoterDown}

  - name: a slow rolling restart of pods fires nothing, though a voter is down at every scrape
    interval: 1m
    input_series:
      # Each pod is away for four minutes, and returns with another address.
      - {series: 'rollcall_voter_healthy{job="a", instance="10.0.0.3", voter="n1"}', values: 1x4 0x3 1x3 stale}
      - {series: 'rollcall_voter_healthy{job="a", instance="10.0.0.3", voter="n2"}', values: 1x8 0x3 stale}
      - {series: 'rollcall_voter_healthy{job="a", instance="10.0.0.3", voter="n3"}', values: 1x12 stale}
      - {series: 'rollcall_voter_healthy{job="a", instance="10.0.1.1", voter="n2"}', values: _x13 1x26}
      - {series: 'rollcall_voter_healthy{job="a", instance="10.0.1.1", voter="n3"}', values: _x13 0x3 1x22}
      - {series: 'rollcall_ready{job="a", instance="10.0.0.1"}', values: 1x4 stale}
      - {series: 'rollcall_ready{job="a", instance="10.0.0.2"}', values: 1x8 stale}
      - {series: 'rollcall_ready{job="a", instance="10.0.0.3"}', values: 1x12 stale}
      - {series: 'rollcall_ready{job="a", instance="10.0.1.1"}', values: _x6 0x2 1x30}
      - {series: 'rollcall_ready{job="a", instance="10.0.1.2"}', values: _x10 0x2 1x30}
      - {series: 'rollcall_ready{job="a", instance="10.0.1.3"}', values: _x14 0x2 1x30}
      - {series: 'up{job="a", instance="10.0.1.1"}', values: _x5 0 1x33}
      - {series: 'rollcall_voters{job="a", instance="10.0.0.3"}', values: 3x12 stale}
      - {series: 'rollcall_voters{job="a", instance="10.0.1.1"}', values: _x9 3x30}
      - {series: 'rollcall_voters_healthy{job="a", instance="10.0.0.3"}', values: 3x4 2x7 stale}
      - {series: 'rollcall_voters_healthy{job="a", instance="10.0.1.1"}', values: _x13 2x3 3x22}
      - {series: 'rollcall_failure_tolerance{job="a", instance="10.0.0.3"}', values: 1x4 0x7 stale}
      - {series: 'rollcall_failure_tolerance{job="a", instance="10.0.1.1"}', values: _x13 0x3 1x22}
      - {series: 'rollcall_build_info{job="a", instance="10.0.0.3", version="1"}', values: 1x12 stale}
      - {series: 'rollcall_build_info{job="a", instance="10.0.1.1", version="2"}', values: _x9 1x30}
    promql_expr_test:
      - expr: count(count_over_time(ALERTS{alertstate="firing"}[39m])) # no alert
        eval_time: 39m
        exp_samples: []

  - name: two voters tolerate no failure; a single node is meant that way
    interval: 1m
    input_series:
      - {series: 'rollcall_voters{job="a", instance="n1"}', values: 2x31}
      - {series: 'rollcall_failure_tolerance{job="a", instance="n1"}', values: 0x31}
      - {series: 'rollcall_voters{job="single", instance="n1"}', values: 1x31}
      - {series: 'rollcall_failure_tolerance{job="single", instance="n1"}', values: 0x31}
    alert_rule_test:
      - eval_time: 31m
        alertname: RollcallNoFailureTolerance
        exp_alerts:
          - exp_labels: {severity: critical, job: a}
            exp_annotations:
              summary: "a stops if one more voter fails."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallnofailuretolerance

  - name: an edge is down, and a removed node waits
    interval: 1m
    input_series:
      - {series: 'rollcall_has_leader{job="a", instance="n1"}', values: 1x20}
      - {series: 'rollcall_voters{job="a", instance="n1"}', values: 3x20}
      - {series: 'rollcall_voters_healthy{job="a", instance="n1"}', values: 3x20}
      - {series: 'up{job="a", instance="edge"}', values: 0x20}
      - {series: 'up{job="a", instance="n4"}', values: 1x20}
      - {series: 'rollcall_ready{job="a", instance="n4"}', values: 0x20}
      - {series: 'rollcall_removed{job="a", instance="n4"}', values: 1x14 0x5}
      - {series: 'rollcall_removed{job="a", instance="n1"}', values: 0x20}
    alert_rule_test:
      - {eval_time: 9m, alertname: RollcallNodeNotReady}
      - eval_time: 10m
        alertname: RollcallNodeNotReady
        exp_alerts:
          - exp_labels: {severity: warning, job: a, instance: edge}
            exp_annotations:
              summary: "edge of a is not ready or cannot be scraped."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallnodenotready
      - {eval_time: 9m, alertname: RollcallNodeRemoved}
      - eval_time: 10m
        alertname: RollcallNodeRemoved
        exp_alerts:
          - exp_labels: {severity: warning, job: a}
            exp_annotations:
              summary: "A removed or fenced node of a is still running: n4"
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallnoderemoved
      - {eval_time: 15m, alertname: RollcallNodeRemoved}

  - name: elections count unless restarts explain them
    interval: 1m
    input_series:
      - {series: 'rollcall_elections_won_total{job="a", instance="n1"}', values: 0x19 1 1 2x10}
      - {series: 'rollcall_elections_won_total{job="a", instance="n2"}', values: 0x20 1 1 2x10}
      - {series: 'process_start_time_seconds{job="a", instance="n1"}', values: 1x30}
      - {series: 'process_start_time_seconds{job="a", instance="n2"}', values: 1x30}
      - {series: 'rollcall_elections_won_total{job="b", instance="n1"}', values: 0x19 1 0 1 0 1x6}
      - {series: 'rollcall_elections_won_total{job="b", instance="n2"}', values: 0x20 1 0 1 0x6}
      - {series: 'process_start_time_seconds{job="b", instance="n1"}', values: 1x20 2 2 3x7}
      - {series: 'process_start_time_seconds{job="b", instance="n2"}', values: 1x21 2 2 3x7}
    alert_rule_test:
      - {eval_time: 22m, alertname: RollcallFrequentElections}
      - eval_time: 25m
        alertname: RollcallFrequentElections
        exp_alerts:
          - exp_labels: {severity: warning, job: a}
            exp_annotations:
              summary: "a keeps electing new leaders."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallfrequentelections

  - name: disks
    interval: 1m
    input_series:
      # The leader of a changes while it refuses writes. b refuses them only for a moment.
      - {series: 'rollcall_space_shortage{job="a", instance="n1", resource="disk"}', values: 3x1 0x18}
      - {series: 'rollcall_space_shortage{job="a", instance="n2", resource="disk"}', values: 0x2 3x17}
      - {series: 'rollcall_space_shortage{job="a", instance="n2", resource="memory"}', values: 0x20}
      - {series: 'rollcall_space_shortage{job="b", instance="n1", resource="memory"}', values: 2 1x19}
      # Two are full, and one of these nodes restarts.
      - {series: 'rollcall_store_disk_full{job="a", instance="n1"}', values: 1x2 stale 1x16}
      - {series: 'rollcall_store_disk_full{job="a", instance="n2"}', values: 0x3 1x16}
      - {series: 'rollcall_store_disk_full{job="a", instance="n3"}', values: 0x20}
      - {series: 'rollcall_store_disk_full{job="b", instance="n1"}', values: 1 0x19}
      - {series: 'rollcall_store_disk_slow{job="a", instance="n1"}', values: 1x6 0 1x12}
      - {series: 'rollcall_store_disk_slow{job="b", instance="n1"}', values: 1x2 0x17}
      - {series: 'rollcall_store_state_bytes{job="a", instance="n1"}', values: 90x20}
      - {series: 'rollcall_store_state_capacity_bytes{job="a", instance="n1"}', values: 100x20}
      - {series: 'rollcall_store_state_bytes{job="a", instance="n2"}', values: 90x20}
      - {series: 'rollcall_store_state_capacity_bytes{job="a", instance="n2"}', values: 1000x20}
      - {series: 'rollcall_store_state_bytes{job="b", instance="n1"}', values: 70x20}
      - {series: 'rollcall_store_state_capacity_bytes{job="b", instance="n1"}', values: 100x20}
    alert_rule_test:
      - {eval_time: 2m, alertname: RollcallOutOfSpace}
      - eval_time: 3m
        alertname: RollcallOutOfSpace
        exp_alerts:
          - exp_labels: {severity: critical, job: a}
            exp_annotations:
              summary: "a refuses writes for lack of space; rollcall doctor names the cause."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcalloutofspace
      - {eval_time: 9m, alertname: RollcallLowOnMemory}
      - eval_time: 10m
        alertname: RollcallLowOnMemory
        exp_alerts:
          - exp_labels: {severity: warning, job: b}
            exp_annotations:
              summary: "A voter of b has little memory left for the state; rollcall doctor names the cause."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcalllowonmemory
      - {eval_time: 9m, alertname: RollcallStateNearCapacity}
      - eval_time: 10m
        alertname: RollcallStateNearCapacity
        exp_alerts:
          - exp_labels: {severity: warning, job: a}
            exp_annotations:
              summary: "A disk of a has little space for more mail: n1"
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallstatenearcapacity
      - {eval_time: 4m, alertname: RollcallDiskFull}
      - eval_time: 5m
        alertname: RollcallDiskFull
        exp_alerts:
          - exp_labels: {severity: critical, job: a}
            exp_annotations:
              summary: "A disk of a is nearly full: n1 n2"
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcalldiskfull
      - {eval_time: 9m, alertname: RollcallDiskSlow}
      - eval_time: 10m
        alertname: RollcallDiskSlow
        exp_alerts:
          - exp_labels: {severity: warning, job: a}
            exp_annotations:
              summary: "A disk of a takes over 200 ms per write: n1"
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcalldiskslow

  - name: a task keeps failing, but not in a rolling restart
    interval: 1m
    input_series:
      - {series: 'rollcall_task_failing_seconds{job="a", instance="n1", task="flush"}', values: 30+60x14 stale}
      - {series: 'rollcall_task_failing_seconds{job="a", instance="n1", task="backup"}', values: 30+60x20}
      # Some node fails at every scrape, and none for long.
      - {series: 'rollcall_task_failing_seconds{job="b", instance="n1", task="leader_link"}', values: 30+60x3 stale}
      - {series: 'rollcall_task_failing_seconds{job="b", instance="n2", task="leader_link"}', values: _x4 30+60x3 stale}
      - {series: 'rollcall_task_failing_seconds{job="b", instance="n3", task="leader_link"}', values: _x8 30+60x3 stale}
    alert_rule_test:
      - {eval_time: 9m, alertname: RollcallTaskFailing}
      - eval_time: 10m
        alertname: RollcallTaskFailing
        exp_alerts:
          - exp_labels: {severity: warning, job: a, task: flush}
            exp_annotations:
              summary: "The task flush of a keeps failing: n1"
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcalltaskfailing
      - {eval_time: 17m, alertname: RollcallTaskFailing}

  - name: a certificate has 13 days left, and then is renewed
    interval: 1m
    input_series:
      - {series: 'rollcall_tls_certificate_expiry_timestamp_seconds{job="a", instance="n1", certificate="tls-cert"}', values: 1123200x19 7776000x10}
      - {series: 'rollcall_tls_certificate_expiry_timestamp_seconds{job="a", instance="n2", certificate="tls-cert"}', values: 1123200x19 7776000x10}
      - {series: 'rollcall_tls_certificate_expiry_timestamp_seconds{job="b", instance="n1", certificate="tls-cert"}', values: 1296000x30}
    alert_rule_test:
      - eval_time: 15m
        alertname: RollcallCertificateExpiring
        exp_alerts:
          - exp_labels: {severity: warning, job: a}
            exp_annotations:
              summary: "A TLS certificate of a expires within 14 days."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallcertificateexpiring
      - {eval_time: 20m, alertname: RollcallCertificateExpiring}

  - name: a reload fails, and the next one succeeds
    interval: 1m
    input_series:
      - {series: 'rollcall_config_reload_success{job="a", instance="n1"}', values: 0x9 1}
      - {series: 'rollcall_config_reload_success{job="a", instance="n2"}', values: 1x10}
    alert_rule_test:
      - eval_time: 5m
        alertname: RollcallReloadFailed
        exp_alerts:
          - exp_labels: {severity: warning, job: a}
            exp_annotations:
              summary: "A node of a has refused its changed configuration: n1"
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallreloadfailed
      - {eval_time: 10m, alertname: RollcallReloadFailed}

  - name: a service is down for as long as the current nodes say so
    interval: 1m
    input_series:
      - {series: 'rollcall_last_commit_age_seconds{job="a", instance="n1"}', values: 1x40}
      - {series: 'rollcall_service_down{job="a", instance="n1", namespace="shop", service="web"}', values: 0x4 1x29 0x5}
      # A node that is cut off has not heard of a recovery.
      - {series: 'rollcall_last_commit_age_seconds{job="a", instance="n2"}', values: 0+60x40}
      - {series: 'rollcall_service_down{job="a", instance="n1", namespace="shop", service="api"}', values: 1 0x39}
      - {series: 'rollcall_service_down{job="a", instance="n2", namespace="shop", service="api"}', values: 1x40}
    alert_rule_test:
      - {eval_time: 6m, alertname: RollcallServiceDown}
      - eval_time: 34m
        alertname: RollcallServiceDown
        exp_alerts:
          - exp_labels: {severity: warning, job: a, namespace: shop, service: web}
            exp_annotations:
              summary: "shop/web in a is down: no instance is healthy."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallservicedown
      - {eval_time: 35m, alertname: RollcallServiceDown}

  - name: a service that failed before its first scrape is down, also while its node restarts
    interval: 1m
    input_series:
      - {series: 'rollcall_last_commit_age_seconds{job="a", instance="n1"}', values: _x10 1x5 stale _ 1x5}
      - {series: 'rollcall_service_down{job="a", instance="n1", namespace="shop", service="web"}', values: _x10 1x5 stale _ 1x5}
    alert_rule_test:
      - eval_time: 17m
        alertname: RollcallServiceDown
        exp_alerts:
          - exp_labels: {severity: warning, job: a, namespace: shop, service: web}
            exp_annotations:
              summary: "shop/web in a is down: no instance is healthy."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallservicedown

  - name: the target has labels named namespace and service
    interval: 1m
    input_series:
      - {series: 'rollcall_last_commit_age_seconds{job="a", instance="n1", namespace="infra", service="rollcall"}', values: 1x20}
      - {series: 'rollcall_service_down{job="a", instance="n1", namespace="infra", service="rollcall", exported_namespace="shop", exported_service="web"}', values: 0x4 1x15}
      - {series: 'rollcall_service_down{job="a", instance="n1", namespace="infra", service="rollcall", exported_namespace="shop", exported_service="api"}', values: 0x20}
    alert_rule_test:
      - eval_time: 20m
        alertname: RollcallServiceDown
        exp_alerts:
          - exp_labels: {severity: warning, job: a, namespace: shop, service: web}
            exp_annotations:
              summary: "shop/web in a is down: no instance is healthy."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallservicedown

  - name: a job has an outage, also while its state changes
    interval: 1m
    input_series:
      - {series: 'rollcall_last_commit_age_seconds{job="a", instance="n1"}', values: 1x40}
      - {series: 'rollcall_trouble{job="a", instance="n1", namespace="shop", kind="job", state="late", severity="critical", silenced="false"}', values: _x5 1x4 stale}
      - {series: 'rollcall_trouble{job="a", instance="n1", namespace="shop", kind="job", state="failed", severity="critical", silenced="false"}', values: _x10 1x9 stale}
      - {series: 'rollcall_trouble{job="a", instance="n1", namespace="shop", kind="machine", state="dead", severity="critical", silenced="true"}', values: 1x40}
      - {series: 'rollcall_trouble{job="a", instance="n1", namespace="shop", kind="service", name="web", state="down", severity="critical", silenced="false"}', values: 1x40}
    alert_rule_test:
      - {eval_time: 6m, alertname: RollcallJobOrMachineDown}
      - eval_time: 11m
        alertname: RollcallJobOrMachineDown
        exp_alerts:
          - exp_labels: {severity: warning, job: a, namespace: shop, kind: job}
            exp_annotations:
              summary: "A job of shop in a has an outage."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcalljobormachinedown
      - {eval_time: 26m, alertname: RollcallJobOrMachineDown}

  - name: too many incidents are open until the overflow is dismissed
    interval: 1m
    input_series:
      - {series: 'rollcall_last_commit_age_seconds{job="a", instance="n1"}', values: 1x20}
      - {series: 'rollcall_incidents_open{job="a", instance="n1", kind="job", silenced="false"}', values: 1000x20}
      - {series: 'rollcall_incidents_open{job="a", instance="n1", kind="namespace", silenced="false"}', values: 0x4 1x9 0x5}
    alert_rule_test:
      - {eval_time: 4m, alertname: RollcallTooManyIncidents}
      - eval_time: 10m
        alertname: RollcallTooManyIncidents
        exp_alerts:
          - exp_labels: {severity: warning, job: a}
            exp_annotations:
              summary: "a has reached a limit of open incidents, so some failures have opened none."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcalltoomanyincidents
      - {eval_time: 15m, alertname: RollcallTooManyIncidents}

  - name: a hold fires at once, but not when a node replays it
    interval: 1m
    input_series:
      - {series: 'rollcall_ready{job="a", instance="n1"}', values: 1x20}
      - {series: 'rollcall_ready{job="a", instance="n2"}', values: 1x14 0 1x4}
      - {series: 'rollcall_leases_held{job="a", instance="n1"}', values: 0x4 40 0x14}
      - {series: 'rollcall_leases_held{job="a", instance="n2"}', values: 0x4 40 0x8 40 0x4}
    alert_rule_test:
      - eval_time: 5m
        alertname: RollcallLeasesHeld
        exp_alerts:
          - exp_labels: {severity: critical, job: a}
            exp_annotations:
              summary: "Many leases of a fell silent at once, and 40 were held."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallleasesheld
      - {eval_time: 15m, alertname: RollcallLeasesHeld}

  - name: refusals that last; neither a burst nor the mistakes of clients count
    interval: 1m
    input_series:
      - {series: 'rollcall_refusals_total{job="a", instance="n1", cause="overloaded"}', values: 0+60x20}
      - {series: 'rollcall_refusals_total{job="a", instance="n2", cause="overloaded"}', values: 0+60x20}
      - {series: 'rollcall_refusals_total{job="a", instance="n1", cause="quota_exceeded"}', values: 0 9000x19}
      - {series: 'rollcall_refusals_total{job="a", instance="n1", cause="invalid_request"}', values: 0+600x20}
    alert_rule_test:
      - {eval_time: 10m, alertname: RollcallRequestsRefused}
      - eval_time: 12m
        alertname: RollcallRequestsRefused
        exp_alerts:
          - exp_labels: {severity: warning, job: a, cause: overloaded}
            exp_annotations:
              summary: "a keeps refusing requests with overloaded."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallrequestsrefused

  - name: mail
    interval: 1m
    input_series:
      - {series: 'rollcall_mail_bytes{job="a", instance="n1"}', values: 90x19 10x60}
      - {series: 'rollcall_mail_limit_bytes{job="a", instance="n1"}', values: 100x80}
      - {series: 'rollcall_mail_bytes{job="b", instance="n1"}', values: 70x80}
      - {series: 'rollcall_mail_limit_bytes{job="b", instance="n1"}', values: 100x80}
      - {series: 'rollcall_ready{job="a", instance="n1"}', values: 1x80}
      - {series: 'rollcall_dead_letters{job="a", instance="n1"}', values: 5x9 8x70}
    alert_rule_test:
      - eval_time: 10m
        alertname: RollcallMailNearlyFull
        exp_alerts:
          - exp_labels: {severity: warning, job: a}
            exp_annotations:
              summary: "Mail takes 90% of its capacity in a."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallmailnearlyfull
      - {eval_time: 20m, alertname: RollcallMailNearlyFull}
      - {eval_time: 9m, alertname: RollcallNewDeadLetters}
      - eval_time: 15m
        alertname: RollcallNewDeadLetters
        exp_alerts:
          - exp_labels: {severity: warning, job: a}
            exp_annotations:
              summary: "Dead letters in a have grown by 3 within an hour."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallnewdeadletters
      - {eval_time: 71m, alertname: RollcallNewDeadLetters}
