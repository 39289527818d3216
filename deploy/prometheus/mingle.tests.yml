# Unit tests for the alerts that take hours to fire. `cargo xtask alerts` runs them. To run only
# these tests:
# promtool test rules deploy/prometheus/mingle.tests.yml
rule_files: [mingle.rules.yml]

# The interval of the rules about keys.
evaluation_interval: 1h

tests:
  # Two agents each encrypt 4,000,000 messages an hour with the same key, and one of them restarts
  # after 100 hours. The total passes 2^31 after 269 hours and three quarters of 2^32 after 403
  # hours. After 450 hours the key is changed.
  - interval: 10m
    input_series:
      - series: mingle_messages_sealed_total{instance="a", cluster="x", key="11111111"}
        values: 0+666667x2700
      # The same counter under its name from version 0.1. Each agent must only count once.
      - series: mingle_messages_sealed_under_key{instance="a", cluster="x", key="11111111"}
        values: 0+666667x2700
      - series: mingle_messages_sealed_under_key{instance="b", cluster="x", key="11111111"}
        values: 0+666667x599 0+666667x2100
      - series: mingle_messages_sealed_total{instance="a", cluster="x", key="22222222"}
        values: _x2701 0+666667x299
      - series: mingle_messages_sealed_under_key{instance="b", cluster="x", key="22222222"}
        values: _x2701 0+666667x299
      # Another cluster, which must not be added to the first one.
      - series: mingle_messages_sealed_under_key{instance="c", cluster="y", key="33333333"}
        values: 0+666667x3000
    promql_expr_test:
      - expr: ALERTS
        eval_time: 265h
        exp_samples: []
      - expr: ALERTS{alertname="MingleKeyHalfUsed"}
        eval_time: 272h
        exp_samples:
          - labels: ALERTS{alertname="MingleKeyHalfUsed", alertstate="firing", severity="warning", cluster="x", key="11111111"}
            value: 1
      - expr: ALERTS{alertname="MingleKeyNearlyUsedUp"}
        eval_time: 398h
        exp_samples: []
      - expr: ALERTS{alertname="MingleKeyNearlyUsedUp"}
        eval_time: 406h
        exp_samples:
          - labels: ALERTS{alertname="MingleKeyNearlyUsedUp", alertstate="firing", severity="critical", cluster="x", key="11111111"}
            value: 1
      # The old key is no longer used, and the new one has a low count.
      - expr: ALERTS
        eval_time: 453h
        exp_samples: []

  # One agent's member table is full.
  - interval: 1m
    input_series:
      - series: mingle_members_refused_total{instance="a"}
        values: 0x110 1x190
      - series: mingle_members_refused_total{instance="b"}
        values: 0x300
      - series: mingle_tombstones_dropped_total{instance="a"}
        values: 0x300
      - series: mingle_tombstones_dropped_total{instance="b"}
        values: 0x170 0+5x130
      - series: mingle_reaped_early_total{instance="a"}
        values: 0x300
      - series: mingle_reaped_early_total{instance="b"}
        values: 0x300
      - series: mingle_seeds_refused_total{instance="a"}
        values: 0x300
      - series: mingle_seeds_refused_total{instance="b"}
        values: 0x300
    promql_expr_test:
      - expr: ALERTS
        eval_time: 1h
        exp_samples: []
      - expr: ALERTS{alertname="MingleBoundReached"}
        eval_time: 2h
        exp_samples:
          - labels: ALERTS{alertname="MingleBoundReached", alertstate="pending", severity="warning", instance="a"}
            value: 1
      - expr: ALERTS{alertname="MingleBoundReached"}
        eval_time: 4h
        exp_samples:
          - labels: ALERTS{alertname="MingleBoundReached", alertstate="firing", severity="warning", instance="b"}
            value: 1

  # One agent rests, so it is missing in the view of the other. That is no split.
  - interval: 1h
    input_series:
      - series: mingle_resting{instance="a"}
        values: 0x30
      - series: mingle_resting{instance="b"}
        values: 0x10 1x20
      - series: mingle_view_fingerprint{instance="a"}
        values: 7x10 8x20
      - series: mingle_view_fingerprint{instance="b"}
        values: 7x30
      - series: mingle_missing_failed{instance="a"}
        values: 0x10 1x20
      - series: mingle_missing_seeds{instance="a"}
        values: 0x30
    promql_expr_test:
      - expr: ALERTS
        eval_time: 10h
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20h
        exp_samples:
          - labels: ALERTS{alertname="MingleResting", alertstate="firing", severity="warning", instance="b"}
            value: 1
          - labels: ALERTS{alertname="MingleMemberMissing", alertstate="firing", severity="warning"}
            value: 1

  # Dead ephemeral members raise no alert, until a permanent member dies too.
  - interval: 1h
    input_series:
      - series: mingle_missing_failed{instance="a"}
        values: 5x10 6x20
      - series: mingle_missing_ephemeral{instance="a"}
        values: 5x31
    promql_expr_test:
      - expr: ALERTS
        eval_time: 10h
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20h
        exp_samples:
          - labels: ALERTS{alertname="MingleMemberMissing", alertstate="firing", severity="warning"}
            value: 1

  # A critical node check raises one alert, although every agent reports it.
  - interval: 1h
    input_series:
      - series: mingle_findings{instance="a", kind="node_check_critical"}
        values: 1x3
      - series: mingle_findings{instance="b", kind="node_check_critical"}
        values: 1x3
    promql_expr_test:
      - expr: ALERTS
        eval_time: 2h
        exp_samples:
          - labels: ALERTS{alertname="MingleNodeCheckCritical", alertstate="firing", severity="warning"}
            value: 1

  # a always lags by seconds, b stays behind, c catches up, and d exceeds its size limit.
  - interval: 1h
    input_series:
      - series: mingle_replica_lag_seconds{instance="a"}
        values: 20x3
      - series: mingle_replica_lag_seconds{instance="b"}
        values: 0+3600x3
      - series: mingle_replica_lag_seconds{instance="c"}
        values: 0 0 200 0
      - series: mingle_replica_lag_seconds{instance="d"}
        values: 0+3600x3
      - series: mingle_replica_behind{instance="d"}
        values: 1x3
    promql_expr_test:
      - expr: ALERTS{alertname="MingleReplicaLagging", alertstate="firing"}
        eval_time: 2h
        exp_samples:
          - labels: ALERTS{alertname="MingleReplicaLagging", alertstate="firing", severity="warning", instance="b"}
            value: 1

  # Each finding raises exactly one alert, and a shared limit raises one for all agents.
  - interval: 1h
    input_series:
      - series: mingle_findings{instance="a", kind="limit_near"}
        values: 1x3
      - series: mingle_findings{instance="b", kind="limit_near"}
        values: 2x3
      - series: mingle_findings{instance="a", kind="events_dropped"}
        values: 1x3
      - series: mingle_findings{instance="b", kind="events_dropped"}
        values: 0x3
      - series: mingle_findings{instance="a", kind="store_repaired"}
        values: 1x3
      - series: mingle_findings{instance="a", kind="disk_slow"}
        values: 1x3
      - series: mingle_findings{instance="a", kind="store_writers"}
        values: 1x3
    promql_expr_test:
      - expr: ALERTS
        eval_time: 2h
        exp_samples:
          - labels: ALERTS{alertname="MingleLimitNear", alertstate="firing", severity="warning"}
            value: 1
          - labels: ALERTS{alertname="MingleEventsDropped", alertstate="firing", severity="warning", instance="a", kind="events_dropped"}
            value: 1
          - labels: ALERTS{alertname="MingleStoreRepaired", alertstate="firing", severity="warning", instance="a", kind="store_repaired"}
            value: 1
          - labels: ALERTS{alertname="MingleProblem", alertstate="firing", severity="warning", instance="a", kind="disk_slow"}
            value: 1
          - labels: ALERTS{alertname="MingleProblem", alertstate="firing", severity="warning", instance="a", kind="store_writers"}
            value: 1

  # db is down, and later web too. Each raises one alert, although c misses both and wrongly names mail.
  - interval: 1h
    input_series:
      - series: mingle_service_down{instance="a", service="db"}
        values: 1x6
      - series: mingle_service_down{instance="a", service="web"}
        values: _x3 1x3
      - series: mingle_services_down{instance="a"}
        values: 1x2 2x3
      - series: mingle_services_down_unnamed{instance="a"}
        values: 0x6
      - series: mingle_service_down{instance="b", service="db"}
        values: 1x6
      - series: mingle_service_down{instance="b", service="web"}
        values: _x3 1x3
      - series: mingle_services_down{instance="b"}
        values: 1x2 2x3
      - series: mingle_services_down_unnamed{instance="b"}
        values: 0x6
      - series: mingle_service_down{instance="c", service="mail"}
        values: 1x6
      - series: mingle_services_down{instance="c"}
        values: 1x6
      - series: mingle_services_down_unnamed{instance="c"}
        values: 0x6
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2h
        exp_samples:
          - labels: ALERTS{alertname="MingleServiceDown", alertstate="firing", severity="critical", service="db"}
            value: 1
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5h
        exp_samples:
          - labels: ALERTS{alertname="MingleServiceDown", alertstate="firing", severity="critical", service="db"}
            value: 1
          - labels: ALERTS{alertname="MingleServiceDown", alertstate="firing", severity="critical", service="web"}
            value: 1

  # Beyond their limit, agents name different services. When a third fails that none names, one more
  # alert stands for it. The agents of the other cluster are older than 0.6.
  - interval: 1h
    input_series:
      - series: mingle_service_down{instance="a", service="db"}
        values: 1x6
      - series: mingle_services_down{instance="a"}
        values: 2x2 3x3
      - series: mingle_services_down_unnamed{instance="a"}
        values: 1x2 2x3
      - series: mingle_service_down{instance="b", service="web"}
        values: 1x6
      - series: mingle_services_down{instance="b"}
        values: 2x2 3x3
      - series: mingle_services_down_unnamed{instance="b"}
        values: 1x2 2x3
      - series: mingle_services_down{instance="c", cluster="old"}
        values: 0x2 1x3
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2h
        exp_samples:
          - labels: ALERTS{alertname="MingleServiceDown", alertstate="firing", severity="critical", service="db"}
            value: 1
          - labels: ALERTS{alertname="MingleServiceDown", alertstate="firing", severity="critical", service="web"}
            value: 1
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5h
        exp_samples:
          - labels: ALERTS{alertname="MingleServiceDown", alertstate="firing", severity="critical", service="db"}
            value: 1
          - labels: ALERTS{alertname="MingleServiceDown", alertstate="firing", severity="critical", service="web"}
            value: 1
          - labels: ALERTS{alertname="MingleServiceDown", alertstate="firing", severity="critical"}
            value: 1
          - labels: ALERTS{alertname="MingleServiceDown", alertstate="firing", severity="critical", cluster="old"}
            value: 1

  # c is isolated, and lists all others as dead. Later d dies. Only c and d raise an alert.
  - interval: 1h
    input_series:
      - series: mingle_member_down{instance="a", member="c"}
        values: 1x6
      - series: mingle_member_down{instance="a", member="d"}
        values: _x3 1x3
      - series: mingle_missing_failed{instance="a"}
        values: 1x2 2x3
      - series: mingle_members{instance="a", state="alive"}
        values: 3x2 2x3
      - series: mingle_member_down{instance="b", member="c"}
        values: 1x6
      - series: mingle_member_down{instance="b", member="d"}
        values: _x3 1x3
      - series: mingle_missing_failed{instance="b"}
        values: 1x2 2x3
      - series: mingle_members{instance="b", state="alive"}
        values: 3x2 2x3
      - series: mingle_member_down{instance="c", member="a"}
        values: 1x6
      - series: mingle_member_down{instance="c", member="b"}
        values: 1x6
      - series: mingle_member_down{instance="c", member="d"}
        values: 1x6
      - series: mingle_missing_failed{instance="c"}
        values: 3x6
      - series: mingle_members{instance="c", state="alive"}
        values: 1x6
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2h
        exp_samples:
          - labels: ALERTS{alertname="MingleMemberMissing", alertstate="firing", severity="warning", member="c"}
            value: 1
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5h
        exp_samples:
          - labels: ALERTS{alertname="MingleMemberMissing", alertstate="firing", severity="warning", member="c"}
            value: 1
          - labels: ALERTS{alertname="MingleMemberMissing", alertstate="firing", severity="warning", member="d"}
            value: 1

  # Each critical check raises one alert, and a drained or warning one raises none. b is older than 0.6.
  - interval: 1h
    input_series:
      - series: mingle_check_status{instance="a", member="a", service="db", service_id="db-1", check="sql"}
        values: 2x3
      - series: mingle_check_status{instance="a", member="a", check="disk"}
        values: 2x3
      - series: mingle_check_status{instance="a", member="a", service="web", service_id="web", check="http"}
        values: 3x3
      - series: mingle_check_status{instance="a", member="a", service="mail", service_id="mail", check="smtp"}
        values: 1x3
      - series: mingle_services_down_unnamed{instance="a"}
        values: 0x3
      - series: mingle_service_offers{instance="a", status="critical"}
        values: 1x3
      - series: mingle_findings{instance="a", kind="node_check_critical"}
        values: 1x3
      - series: mingle_service_offers{instance="b", status="critical"}
        values: 1x3
      - series: mingle_findings{instance="b", kind="node_check_critical"}
        values: 1x3
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2h
        exp_samples:
          - labels: ALERTS{alertname="MingleServiceCritical", alertstate="firing", severity="warning", instance="a", member="a", service="db", service_id="db-1", check="sql"}
            value: 1
          - labels: ALERTS{alertname="MingleServiceCritical", alertstate="firing", severity="warning", instance="b", status="critical"}
            value: 1
          - labels: ALERTS{alertname="MingleNodeCheckCritical", alertstate="firing", severity="warning", instance="a", member="a", check="disk"}
            value: 1

  # Findings that all agents share raise no alert for each agent.
  - interval: 1h
    input_series:
      - series: mingle_findings{instance="a", kind="loopback_address"}
        values: 1x3
      - series: mingle_findings{instance="a", kind="key_wearing_out"}
        values: 1x3
      - series: mingle_findings{instance="b", kind="loopback_address"}
        values: 1x3
      - series: mingle_findings{instance="b", kind="key_wearing_out"}
        values: 1x3
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2h
        exp_samples:
          - labels: ALERTS{alertname="MingleLoopbackAddress", alertstate="firing", severity="warning"}
            value: 1

  # The traffic of a hundred idle agents, 200 messages a second, passes 2^31 after 124 days. That is
  # longer than any window in the rules.
  - interval: 30m
    input_series:
      - series: mingle_messages_sealed_total{instance="a", key="11111111"}
        values: 0+360000x6100
    promql_expr_test:
      - expr: ALERTS
        eval_time: 2975h
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2990h
        exp_samples:
          - labels: ALERTS{alertname="MingleKeyHalfUsed", alertstate="firing", severity="warning", key="11111111"}
            value: 1

  # A new Prometheus learns the key's past from the agents, and counts their common probes once. After
  # ten hours the agents switch to XChaCha20-Poly1305, which stops the counter.
  - interval: 30m
    input_series:
      - series: mingle_messages_sealed_total{instance="a", key="11111111"}
        values: 0+3600x20 72000x10
      - series: mingle_key_probe_messages{instance="a", key="11111111"}
        values: 2000000000x20
      - series: mingle_key_other_messages{instance="a", key="11111111"}
        values: 0x9 100000000x10
      - series: mingle_key_probe_messages{instance="b", key="11111111"}
        values: 2000000000x20
      - series: mingle_key_other_messages{instance="b", key="11111111"}
        values: 0x9 100000000x10
    promql_expr_test:
      - expr: ALERTS
        eval_time: 4h
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 8h
        exp_samples:
          - labels: ALERTS{alertname="MingleKeyHalfUsed", alertstate="firing", severity="warning", key="11111111"}
            value: 1
      - expr: ALERTS
        eval_time: 13h
        exp_samples: []
