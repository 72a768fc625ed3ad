# What a person should hear of. Each alert names the place in deploy/docs/running.md that says what to do.
groups:
  - name: oncegate
    rules:
      - alert: OncegateDown
        expr: up{job="oncegate"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          runbook: deploy/docs/running.md#a-proxy-is-down

      - alert: OncegateStoreDown
        # The second half: a store that answers, but not to everything.
        expr: |
          max by (instance) (oncegate_store_up) == 0
            or sum by (instance) (rate(oncegate_store_errors_total{kind=~"unreachable|timeout|overloaded"}[2m])) > 0.1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot use its store: requests with a key get 503"
          runbook: deploy/docs/running.md#the-store-is-down

      - alert: OncegateRecordsUnreadable
        expr: sum by (instance) (increase(oncegate_store_errors_total{kind="unreadable"}[15m])) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} met records that it cannot read: is an encryption key missing?"
          runbook: deploy/docs/running.md#records-cannot-be-read

      - alert: OncegateOutcomesUnknown
        # The first half is PostgreSQL's, whose records are counted. With the embedded store the clients tell, who ask again.
        expr: |
          max(oncegate_records{state="unknown"}) > 0
            or sum(increase(oncegate_requests_total{outcome="outcome_unknown"}[15m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Requests may have been executed and have no known answer
          runbook: deploy/docs/running.md#unknown-outcomes-pile-up

      - alert: OncegateAnswersNotRecorded
        expr: sum by (route) (increase(oncegate_unrecorded_total[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Answers of route {{ $labels.route }} were given before they could be recorded"
          runbook: deploy/docs/running.md#answers-were-not-recorded

      - alert: OncegateKeysStuck
        expr: |
          sum by (route) (rate(oncegate_requests_total{outcome="in_flight"}[10m]))
            / sum by (route) (rate(oncegate_requests_total{outcome=~"forwarded|replayed|refreshed|in_flight"}[10m])) > 0.2
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A fifth of the keyed requests of route {{ $labels.route }} are told that the first one still runs"
          runbook: deploy/docs/running.md#stuck-keys

      - alert: OncegateLateCompletion
        expr: sum by (route) (increase(oncegate_stale_completions_total[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: "An attempt of route {{ $labels.route }} ended after another had taken over its key: the request may have been executed twice"
          runbook: deploy/docs/running.md#an-operation-may-have-been-done-twice

      - alert: OncegateMessagesUndelivered
        expr: sum by (route) (increase(oncegate_deliveries_total{result="undelivered"}[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Messages of route {{ $labels.route }} were given up: nobody sends them any more"
          runbook: deploy/docs/running.md#messages-are-not-delivered

      - alert: OncegateKeysUsedAfterExpiry
        expr: sum by (route) (increase(oncegate_expired_key_retries_total[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Clients of route {{ $labels.route }} retry after the ttl: it is too short"
          runbook: deploy/docs/running.md#keys-are-used-after-their-ttl

      - alert: OncegateUpstreamServerDown
        expr: min by (upstream, server) (oncegate_upstream_server_up) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.server }} of upstream {{ $labels.upstream }} is left out"
          runbook: deploy/docs/running.md#an-upstream-fails

      - alert: OncegateUpstreamFailing
        expr: |
          sum by (upstream) (rate(oncegate_upstream_failures_total[5m]))
            / (sum by (upstream) (rate(oncegate_upstream_failures_total[5m]))
               + sum by (upstream) (rate(oncegate_upstream_duration_seconds_count[5m]))) > 0.05
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "More than one in twenty requests to upstream {{ $labels.upstream }} fail"
          runbook: deploy/docs/running.md#an-upstream-fails

      - alert: OncegateStoreSlow
        expr: histogram_quantile(0.99, sum by (le) (rate(oncegate_store_duration_seconds_bucket{operation="claim"}[5m]))) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "One claim in a hundred takes longer than a quarter of a second"
          runbook: deploy/docs/running.md#the-store-is-slow

      - alert: OncegateConfigurationRefused
        expr: sum by (instance) (increase(oncegate_config_reloads_total{result="failure"}[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refused a configuration and goes on with the old one"
          runbook: deploy/docs/running.md#a-configuration-is-refused
