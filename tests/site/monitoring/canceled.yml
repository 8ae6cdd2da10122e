# Cases in which an announcement must not hide a fault, or must raise no alert. Run them with `promtool test rules`.
rule_files: [../../../cmd/internal/packaging/monitoring/alerts.yml]
evaluation_interval: 1m

tests:
  - name: rack2 is unreported, and an announcement for rack1 is made and canceled
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '1x60'}
      - {series: 'rollcall_virtual{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '0x60'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '5x60'}
      - {series: 'rollcall_view_members{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '5x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="heads",state="alive"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn1:7747"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn2:7747"}', values: '1x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",state="alive"}', values: '2x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn3:7747",group="rack2",state="alive"}', values: '2x4 stale _x55'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",node="cn1",state="alive"}', values: '_x20 1x9 stale _x30'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn1:7747",node="cn1"}', values: '_x20 86400x9 stale _x30'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",node="cn2",state="alive"}', values: '_x20 1x9 stale _x30'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn1:7747",node="cn2"}', values: '_x20 86400x9 stale _x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 59m
        exp_samples:
          - {labels: '{alertname="RollcallNodesUnreported"}', value: 1}

  - name: a rack becomes unreported three minutes after its announcement was canceled
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '1x60'}
      - {series: 'rollcall_virtual{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '0x60'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '3x60'}
      - {series: 'rollcall_view_members{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '3x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="heads",state="alive"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn1:7747"}', values: '1x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",state="alive"}', values: '2x22 stale _x37'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",node="cn1",state="alive"}', values: '_x5 1x14 stale _x40'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn1:7747",node="cn1"}', values: '_x5 86400x14 stale _x40'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",node="cn2",state="alive"}', values: '_x5 1x14 stale _x40'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn1:7747",node="cn2"}', values: '_x5 86400x14 stale _x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 59m
        exp_samples:
          - {labels: '{alertname="RollcallNodesUnreported"}', value: 1}

  - name: a rack becomes unreported seven minutes after its announcement was canceled
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '1x60'}
      - {series: 'rollcall_virtual{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '0x60'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '3x60'}
      - {series: 'rollcall_view_members{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '3x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="heads",state="alive"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn1:7747"}', values: '1x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",state="alive"}', values: '2x26 stale _x33'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",node="cn1",state="alive"}', values: '_x5 1x14 stale _x40'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn1:7747",node="cn1"}', values: '_x5 86400x14 stale _x40'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",node="cn2",state="alive"}', values: '_x5 1x14 stale _x40'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn1:7747",node="cn2"}', values: '_x5 86400x14 stale _x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 59m
        exp_samples:
          - {labels: '{alertname="RollcallNodesUnreported"}', value: 1}

  - name: rack2 is unreported, and rack1 is announced and switched off
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '1x60'}
      - {series: 'rollcall_virtual{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '0x60'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '5x60'}
      - {series: 'rollcall_view_members{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '5x24 3x35'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="heads",state="alive"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn1:7747"}', values: '1x24 0x35'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",state="alive"}', values: '2x24 stale _x35'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn3:7747",group="rack2",state="alive"}', values: '2x4 stale _x55'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",node="cn1",state="alive"}', values: '_x20 1x4 stale _x35'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn1:7747",node="cn1"}', values: '_x20 86400x4 stale _x35'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",node="cn2",state="alive"}', values: '_x20 1x4 stale _x35'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn1:7747",node="cn2"}', values: '_x20 86400x4 stale _x35'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="rack1",state="planned"}', values: '_x25 2x35'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="head1:7747",group="rack1",node="cn1",state="planned"}', values: '_x25 1x35'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="head1:7747",node="cn1"}', values: '_x25 86400x35'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="head1:7747",group="rack1",node="cn2",state="planned"}', values: '_x25 1x35'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="head1:7747",node="cn2"}', values: '_x25 86400x35'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 59m
        exp_samples:
          - {labels: '{alertname="RollcallNodesUnreported"}', value: 1}

  - name: rack2 is unreported, and rack1 is announced and switched off, with a target label node
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747",node="head1"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747",node="head1"}', values: '1x60'}
      - {series: 'rollcall_virtual{cluster="tofu",job="rollcall",instance="head1:7747",node="head1"}', values: '0x60'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head1:7747",node="head1"}', values: '5x60'}
      - {series: 'rollcall_view_members{cluster="tofu",job="rollcall",instance="head1:7747",node="head1"}', values: '5x24 3x35'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="heads",state="alive",node="head1"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn1:7747",node="cn1"}', values: '1x24 0x35'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",state="alive",node="cn1"}', values: '2x24 stale _x35'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn3:7747",group="rack2",state="alive",node="cn3"}', values: '2x4 stale _x55'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",exported_node="cn1",state="alive",node="cn1"}', values: '_x20 1x4 stale _x35'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn1:7747",exported_node="cn1",node="cn1"}', values: '_x20 86400x4 stale _x35'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",exported_node="cn2",state="alive",node="cn1"}', values: '_x20 1x4 stale _x35'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn1:7747",exported_node="cn2",node="cn1"}', values: '_x20 86400x4 stale _x35'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="rack1",state="planned",node="head1"}', values: '_x25 2x35'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="head1:7747",group="rack1",exported_node="cn1",state="planned",node="head1"}', values: '_x25 1x35'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="head1:7747",exported_node="cn1",node="head1"}', values: '_x25 86400x35'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="head1:7747",group="rack1",exported_node="cn2",state="planned",node="head1"}', values: '_x25 1x35'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="head1:7747",exported_node="cn2",node="head1"}', values: '_x25 86400x35'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 59m
        exp_samples:
          - {labels: '{alertname="RollcallNodesUnreported"}', value: 1}

  - name: an announced rack is renamed, the announcement is cleared, and later another rack is unreported
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '1x60'}
      - {series: 'rollcall_virtual{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '0x60'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '5x60'}
      - {series: 'rollcall_view_members{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '5x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="heads",state="alive"}', values: '1x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",state="alive"}', values: '2x9 stale _x50'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",node="cn1",state="alive"}', values: '_x3 1x6 stale _x50'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn1:7747",node="cn1"}', values: '_x3 86400x6 stale _x50'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",node="cn2",state="alive"}', values: '_x3 1x6 stale _x50'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn1:7747",node="cn2"}', values: '_x3 86400x6 stale _x50'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn2:7747",group="row1",state="alive"}', values: '_x10 2x50'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn2:7747",group="row1",node="cn1",state="alive"}', values: '_x10 1x4 stale _x45'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn2:7747",node="cn1"}', values: '_x10 86400x4 stale _x45'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn2:7747",group="row1",node="cn2",state="alive"}', values: '_x10 1x4 stale _x45'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn2:7747",node="cn2"}', values: '_x10 86400x4 stale _x45'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn3:7747",group="rack2",state="alive"}', values: '2x29 stale _x30'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 59m
        exp_samples:
          - {labels: '{alertname="RollcallNodesUnreported"}', value: 1}

  - name: two clusters have the same addresses, and an announced outage hides a rack of one
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '1x60'}
      - {series: 'rollcall_virtual{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '0x60'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '3x60'}
      - {series: 'rollcall_view_members{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '3x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="heads",state="alive"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="head2:7747"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="miso",job="rollcall",instance="head2:7747"}', values: '1x60'}
      - {series: 'rollcall_virtual{cluster="miso",job="rollcall",instance="head2:7747"}', values: '0x60'}
      - {series: 'rollcall_nodes{cluster="miso",job="rollcall",instance="head2:7747"}', values: '3x60'}
      - {series: 'rollcall_view_members{cluster="miso",job="rollcall",instance="head2:7747"}', values: '3x60'}
      - {series: 'rollcall_members{cluster="miso",job="rollcall",instance="head2:7747",group="heads",state="alive"}', values: '1x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",state="alive"}', values: '2x9 stale _x50'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",node="cn1",state="alive"}', values: '_x3 1x6 stale _x50'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn1:7747",node="cn1"}', values: '_x3 86400x6 stale _x50'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",node="cn2",state="alive"}', values: '_x3 1x6 stale _x50'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn1:7747",node="cn2"}', values: '_x3 86400x6 stale _x50'}
      - {series: 'rollcall_members{cluster="miso",job="rollcall",instance="cn1:7747",group="rack1",state="alive"}', values: '2x60'}
      - {series: 'rollcall_expected_down{cluster="miso",job="rollcall",instance="cn1:7747",group="rack1",node="cn1",state="alive"}', values: '_x3 1x57'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="miso",job="rollcall",instance="cn1:7747",node="cn1"}', values: '_x3 86400x57'}
      - {series: 'rollcall_expected_down{cluster="miso",job="rollcall",instance="cn1:7747",group="rack1",node="cn2",state="alive"}', values: '_x3 1x57'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="miso",job="rollcall",instance="cn1:7747",node="cn2"}', values: '_x3 86400x57'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 59m
