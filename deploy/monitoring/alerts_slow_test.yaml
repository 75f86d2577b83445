# The cases that span hours. They are evaluated less often than those of alerts_test.yaml,
# which saves half a minute.
rule_files: [alerts.yaml]
evaluation_interval: 5m

tests:
  - name: a job stays known for as long as it has targets, and for an hour after that
    interval: 5m
    input_series:
      - {series: 'up{job="single", instance="n1"}', values: 1 0x36}
      - {series: 'rollcall_has_leader{job="single", instance="n1"}', values: 1 stale}
      - {series: 'up{job="pods", instance="10.0.0.1"}', values: 1 stale}
      - {series: 'rollcall_has_leader{job="pods", instance="10.0.0.1"}', values: 1 stale}
    alert_rule_test:
      - eval_time: 55m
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
      - eval_time: 3h
        alertname: RollcallNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: single}
            exp_annotations:
              summary: "single has no leader, or none of its nodes responds."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallnoleader

  - name: backups
    interval: 1m
    input_series:
      # One node fails, but the other makes a backup every ten minutes.
      - {series: 'rollcall_backup_failing{job="a", instance="n1"}', values: 1x90}
      - {series: 'rollcall_backup_last_success_timestamp_seconds{job="a", instance="n1"}', values: 0x90}
      - {series: 'rollcall_backup_last_success_timestamp_seconds{job="a", instance="n2"}', values: 0x9 600x9 1200x9 1800x9 2400x9 3000x9 3600x9 4200x9 4800x10}
      - {series: 'rollcall_backup_interval_seconds{job="a", instance="n2"}', values: 600x90}
      # One failed attempt, and never a backup.
      - {series: 'rollcall_backup_failing{job="b", instance="n1"}', values: 1 0x89}
      - {series: 'rollcall_backup_last_success_timestamp_seconds{job="b", instance="n1"}', values: 0x90}
      - {series: 'rollcall_backup_interval_seconds{job="b", instance="n1"}', values: 600x90}
    alert_rule_test:
      - {eval_time: 25m, alertname: RollcallBackupFailing}
      - eval_time: 30m
        alertname: RollcallBackupFailing
        exp_alerts:
          - exp_labels: {severity: warning, job: a}
            exp_annotations:
              summary: "Scheduled backups of a fail: n1"
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallbackupfailing
      - {eval_time: 80m, alertname: RollcallBackupOverdue}
      - eval_time: 85m
        alertname: RollcallBackupOverdue
        exp_alerts:
          - exp_labels: {severity: critical, job: b}
            exp_annotations:
              summary: "No node of b has a backup from the last two intervals."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallbackupoverdue

  - name: upgrades
    interval: 5m
    input_series:
      - {series: 'rollcall_build_info{job="a", instance="n1", version="1"}', values: 1x72}
      - {series: 'rollcall_build_info{job="a", instance="n2", version="2"}', values: 1x72}
      # A stopped member holds the level down.
      - {series: 'rollcall_rules_level{job="b", instance="n1"}', values: 2x72}
      - {series: 'rollcall_rules_level_supported{job="b", instance="n1"}', values: 3x72}
      # Finished after an hour.
      - {series: 'rollcall_build_info{job="c", instance="n1", version="1"}', values: 1x11 stale}
      - {series: 'rollcall_build_info{job="c", instance="n2", version="2"}', values: 1x72}
      - {series: 'rollcall_rules_level{job="c", instance="n2"}', values: 2x11 3x60}
      - {series: 'rollcall_rules_level_supported{job="c", instance="n2"}', values: 3x72}
    alert_rule_test:
      - {eval_time: 5h, alertname: RollcallUpgradeUnfinished}
      - eval_time: 6h
        alertname: RollcallUpgradeUnfinished
        exp_alerts:
          - exp_labels: {severity: warning, job: a}
            exp_annotations:
              summary: "a runs several versions, or a member holds its rules level down."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallupgradeunfinished
          - exp_labels: {severity: warning, job: b}
            exp_annotations:
              summary: "b runs several versions, or a member holds its rules level down."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallupgradeunfinished

  - name: tokens that expire in 6 days, in 30 days and in 12 hours
    interval: 5m
    input_series:
      - {series: 'rollcall_token_expiry_timestamp_seconds{job="a", instance="n1", token="soon"}', values: 518400x288}
      - {series: 'rollcall_token_expiry_timestamp_seconds{job="a", instance="n2", token="soon"}', values: 518400x288}
      - {series: 'rollcall_token_expiry_timestamp_seconds{job="a", instance="n1", token="later"}', values: 2592000x288}
      - {series: 'rollcall_token_expiry_timestamp_seconds{job="a", instance="n1", token="brief"}', values: 43200x288}
    alert_rule_test:
      - {eval_time: 11h, alertname: RollcallTokenExpiring}
      - eval_time: 1d
        alertname: RollcallTokenExpiring
        exp_alerts:
          - exp_labels: {severity: warning, job: a, token: soon}
            exp_annotations:
              summary: "Token soon of a expires within 7 days."
              runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcalltokenexpiring
