# Alerts for rollcall. docs/operating/monitoring.md has the runbook, and the files beside this one the tests.
#
# The label job identifies a cluster. Its value does not matter, and neither do other target
# labels. Functions over time bridge the scrapes that an election or a restart leaves empty.
groups:
  - name: rollcall-cluster
    rules:
      # The second half remembers that a job is rollcall's while none of its targets responds.
      # A node that is still loading its data has only rollcall_ready.
      - record: job:rollcall_has_leader:max
        expr: |
          max by (job) (rollcall_has_leader or rollcall_ready)
          or 0 * (last_over_time(job:rollcall_has_leader:max[1d]) and on (job) up)

      - record: job:rollcall_failure_tolerance:min
        expr: min by (job) (rollcall_failure_tolerance and rollcall_voters > 1)

      - record: job:rollcall_voters_unhealthy:max
        expr: max by (job) (rollcall_voters - rollcall_voters_healthy)

      # One series per voter, whichever node leads.
      - record: job_voter:rollcall_voter_healthy:min
        expr: min by (job, voter) (rollcall_voter_healthy)

      - record: instance:rollcall_unready:up
        expr: |
          max by (job, instance) (up and on (job) job:rollcall_has_leader:max)
          unless on (job, instance) (rollcall_ready == 1 or rollcall_removed == 1)

      # The range covers a job whose targets have all disappeared from service discovery.
      - alert: RollcallNoLeader
        expr: 0 * last_over_time(job:rollcall_has_leader:max[1h]) unless job:rollcall_has_leader:max == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no leader, or none of its nodes responds."
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallnoleader

      - alert: RollcallCommitsStalled
        expr: |
          min by (job) (rollcall_last_commit_age_seconds) > 60
          unless on (job) ALERTS{alertname="RollcallNoLeader", alertstate="firing"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has committed nothing for {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallcommitsstalled

      - alert: RollcallExpirySuspended
        expr: |
          sum by (job) (rate(rollcall_expiry_suspended_seconds_total[5m])) > 0.5
          unless on (job) ALERTS{alertname=~"RollcallNoLeader|RollcallCommitsStalled", alertstate="firing"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} expires no lease most of the time, because its commits are slow."
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallexpirysuspended

      - alert: RollcallSecondCluster
        expr: |
          count by (job) (count by (job, cluster_id) (rollcall_cluster_info)) > 1
          or max by (job) (max_over_time(rollcall_foreign_nodes[2m])) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has nodes of two clusters, or sees a node of another cluster."
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallsecondcluster

      # The average also catches a voter that is healthy only for moments. A rolling restart
      # may keep one voter down for as long as it lasts, but never the same one.
      - alert: RollcallVoterDown
        expr: avg_over_time(job_voter:rollcall_voter_healthy:min[2m]) < 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Voter {{ $labels.voter }} of {{ $labels.job }} is down or cannot keep up."
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallvoterdown

      - alert: RollcallNoFailureTolerance
        expr: last_over_time(job:rollcall_failure_tolerance:min[1m]) == 0
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} stops if one more voter fails."
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallnofailuretolerance

      # Only for nodes that the alerts above do not account for.
      - alert: RollcallNodeNotReady
        expr: |
          instance:rollcall_unready:up
          and on (job) max_over_time(job:rollcall_has_leader:max[1m]) == 1
          unless on (job) count by (job) (instance:rollcall_unready:up) <= max_over_time(job:rollcall_voters_unhealthy:max[1m])
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} is not ready or cannot be scraped."
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallnodenotready

      - alert: RollcallNodeRemoved
        expr: max by (job) (rollcall_removed) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            A removed or fenced node of {{ $labels.job }} is still running:
            {{- range printf "rollcall_removed{job=%q} == 1" $labels.job | query | sortByLabel "instance" }} {{ .Labels.instance }}{{ end }}
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallnoderemoved

      # A node that has restarted does not count, so a rolling restart adds one election at most.
      - alert: RollcallFrequentElections
        expr: |
          sum by (job) (
            increase(rollcall_elections_won_total[15m])
            and process_start_time_seconds == process_start_time_seconds offset 15m
          ) > 3.5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} keeps electing new leaders."
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallfrequentelections

  - name: rollcall-nodes
    rules:
      # Only the leader reports a shortage, so the ranges bridge an election.
      - alert: RollcallOutOfSpace
        expr: max by (job) (max_over_time(rollcall_space_shortage[2m])) >= 2
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} refuses writes for lack of space; rollcall doctor names the cause."
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcalloutofspace

      - alert: RollcallLowOnMemory
        expr: max by (job) (max_over_time(rollcall_space_shortage{resource="memory"}[2m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A voter of {{ $labels.job }} has little memory left for the state; rollcall doctor names the cause."
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcalllowonmemory

      - alert: RollcallDiskFull
        expr: max by (job) (max_over_time(rollcall_store_disk_full[2m])) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            A disk of {{ $labels.job }} is nearly full:
            {{- range printf "rollcall_store_disk_full{job=%q} == 1" $labels.job | query | sortByLabel "instance" }} {{ .Labels.instance }}{{ end }}
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcalldiskfull

      - alert: RollcallStateNearCapacity
        expr: count by (job) (last_over_time(rollcall_store_state_bytes[5m]) > 0.8 * last_over_time(rollcall_store_state_capacity_bytes[5m]))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            A disk of {{ $labels.job }} has little space for more mail:
            {{- range printf "rollcall_store_state_bytes{job=%q} > 0.8 * rollcall_store_state_capacity_bytes" $labels.job | query | sortByLabel "instance" }} {{ .Labels.instance }}{{ end }}
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallstatenearcapacity

      - alert: RollcallDiskSlow
        expr: max by (job) (avg_over_time(rollcall_store_disk_slow[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            A disk of {{ $labels.job }} takes over 200 ms per write:
            {{- range printf "rollcall_store_disk_slow{job=%q} == 1" $labels.job | query | sortByLabel "instance" }} {{ .Labels.instance }}{{ end }}
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcalldiskslow

      # The value is a duration on one node, so brief failures on one node after another do not add up.
      - alert: RollcallTaskFailing
        expr: max by (job, task) (last_over_time(rollcall_task_failing_seconds{task!="backup"}[2m])) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The task {{ $labels.task }} of {{ $labels.job }} keeps failing:
            {{- range printf "rollcall_task_failing_seconds{job=%q, task=%q}" $labels.job $labels.task | query | sortByLabel "instance" }} {{ .Labels.instance }}{{ end }}
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcalltaskfailing

      - alert: RollcallBackupFailing
        expr: max by (job) (max_over_time(rollcall_backup_failing[5m])) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: >-
            Scheduled backups of {{ $labels.job }} fail:
            {{- range printf "rollcall_backup_failing{job=%q} == 1" $labels.job | query | sortByLabel "instance" }} {{ .Labels.instance }}{{ end }}
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallbackupfailing

      - alert: RollcallBackupOverdue
        expr: |
          time() - max by (job) (max_over_time(rollcall_backup_last_success_timestamp_seconds[15m]))
          > 2 * min by (job) (last_over_time(rollcall_backup_interval_seconds[15m]))
        for: 1h
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} has a backup from the last two intervals."
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallbackupoverdue

      - alert: RollcallCertificateExpiring
        expr: min by (job) (last_over_time(rollcall_tls_certificate_expiry_timestamp_seconds[5m])) - time() < 14 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A TLS certificate of {{ $labels.job }} expires within 14 days."
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallcertificateexpiring

      - alert: RollcallUpgradeUnfinished
        expr: |
          count by (job) (count by (job, version) (last_over_time(rollcall_build_info[10m]))) > 1
          or max by (job) (max_over_time(rollcall_rules_level_supported[10m])) > max by (job) (max_over_time(rollcall_rules_level[10m]))
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} runs several versions, or a member holds its rules level down."
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallupgradeunfinished

      - alert: RollcallReloadFailed
        expr: min by (job) (rollcall_config_reload_success) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            A node of {{ $labels.job }} has refused its changed configuration:
            {{- range printf "rollcall_config_reload_success{job=%q} == 0" $labels.job | query | sortByLabel "instance" }} {{ .Labels.instance }}{{ end }}
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallreloadfailed

  - name: rollcall-clients
    rules:
      # The nodes whose replicas are current. The others are cut off or replay old entries.
      - record: instance:rollcall_current:age_seconds
        expr: rollcall_last_commit_age_seconds < on (job) group_left () (min by (job) (rollcall_last_commit_age_seconds) + 30)

      # Prometheus renames our labels to exported_… if the target has a namespace or a service.
      # The first of these two rules is for your own alerts and dashboards.
      - record: job_service:rollcall_service_alive:max
        expr: |
          max by (job, namespace, service) (label_replace(label_replace(
            rollcall_service_alive and on (job, instance) instance:rollcall_current:age_seconds,
            "namespace", "$1", "exported_namespace", "(.+)"), "service", "$1", "exported_service", "(.+)"))

      - record: job_service:rollcall_service_down:max
        expr: |
          max by (job, namespace, service) (label_replace(label_replace(
            rollcall_service_down and on (job, instance) instance:rollcall_current:age_seconds,
            "namespace", "$1", "exported_namespace", "(.+)"), "service", "$1", "exported_service", "(.+)"))

      - record: job_thing:rollcall_trouble_critical:max
        expr: |
          max by (job, namespace, kind, name) (label_replace(
            rollcall_trouble{kind=~"job|machine", severity="critical", silenced="false"} and on (job, instance) instance:rollcall_current:age_seconds,
            "namespace", "$1", "exported_namespace", "(.+)"))

      - record: job:rollcall_incidents_overflow:max
        expr: max by (job) (rollcall_incidents_open{kind="namespace", silenced="false"} and on (job, instance) instance:rollcall_current:age_seconds)

      - record: job:rollcall_leases_held:max
        expr: max by (job) (rollcall_leases_held and on (job, instance) rollcall_ready == 1)

      - record: job:rollcall_dead_letters:max
        expr: max by (job) (rollcall_dead_letters and on (job, instance) rollcall_ready == 1)

      - alert: RollcallServiceDown
        expr: last_over_time(job_service:rollcall_service_down:max[5m]) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.service }} in {{ $labels.job }} is down: no instance is healthy."
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallservicedown

      - alert: RollcallJobOrMachineDown
        expr: last_over_time(job_thing:rollcall_trouble_critical:max[5m]) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A {{ $labels.kind }} of {{ $labels.namespace }} in {{ $labels.job }} has an outage."
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcalljobormachinedown

      # Meanwhile RollcallServiceDown can miss a service.
      - alert: RollcallTooManyIncidents
        expr: last_over_time(job:rollcall_incidents_overflow:max[5m]) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has reached a limit of open incidents, so some failures have opened none."
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcalltoomanyincidents

      # No delay, because a hold lasts only two minutes by default.
      - alert: RollcallLeasesHeld
        expr: max_over_time(job:rollcall_leases_held:max[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "Many leases of {{ $labels.job }} fell silent at once, and {{ $value }} were held."
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallleasesheld

      - alert: RollcallRequestsRefused
        expr: sum by (job, cause) (rate(rollcall_refusals_total{cause=~"overloaded|quota_exceeded|rate_limited|mailbox_full|internal"}[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} keeps refusing requests with {{ $labels.cause }}."
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallrequestsrefused

      - alert: RollcallMailNearlyFull
        expr: max by (job) (last_over_time(rollcall_mail_bytes[5m]) / (last_over_time(rollcall_mail_limit_bytes[5m]) > 0)) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Mail takes {{ $value | humanizePercentage }} of its capacity in {{ $labels.job }}."
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallmailnearlyfull

      - alert: RollcallNewDeadLetters
        expr: last_over_time(job:rollcall_dead_letters:max[5m]) - min_over_time(job:rollcall_dead_letters:max[1h]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Dead letters in {{ $labels.job }} have grown by {{ $value }} within an hour."
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcallnewdeadletters

      # The long delay leaves out tokens that are meant to last a day or less.
      - alert: RollcallTokenExpiring
        expr: min by (job, token) (last_over_time(rollcall_token_expiry_timestamp_seconds[10m])) - time() > 0 < 7 * 86400
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "Token {{ $labels.token }} of {{ $labels.job }} expires within 7 days."
          runbook_url: https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#rollcalltokenexpiring
