# Cases in which RollcallNodesUnreported must fire, or must stay quiet. Run them with `promtool test rules`.
rule_files: [../../../cmd/internal/packaging/monitoring/alerts.yml]
evaluation_interval: 1m

tests:
  - name: a rack resumes without its metrics
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747"}', values: '1x120'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '1x120'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '4x120'}
      - {series: 'rollcall_view_members{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '1x9 3x110'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="heads",state="alive"}', values: '1x120'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="rack1",state="planned"}', values: '3x9 stale'}
      - {series: 'up{job="rollcall",instance="cn001:7747"}', values: '0x120'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="head1:7747",node="cn001"}', values: '3153600000x9 stale'}
      - {series: 'up{job="rollcall",instance="cn002:7747"}', values: '0x120'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="head1:7747",node="cn002"}', values: '3153600000x9 stale'}
      - {series: 'up{job="rollcall",instance="cn003:7747"}', values: '0x120'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="head1:7747",node="cn003"}', values: '3153600000x9 stale'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 119m
        exp_samples:
          - {labels: '{alertname="RollcallNodesUnreported"}', value: 1}

  - name: a rack resumes without its metrics while one of its nodes is announced for a repair of 30 days
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747"}', values: '1x120'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '1x120'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '4x120'}
      - {series: 'rollcall_view_members{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '1x9 3x110'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="heads",state="alive"}', values: '1x120'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="rack1",state="planned"}', values: '3x9 stale'}
      - {series: 'up{job="rollcall",instance="cn001:7747"}', values: '0x120'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="head1:7747",node="cn001"}', values: '3153600000x9 stale'}
      - {series: 'up{job="rollcall",instance="cn002:7747"}', values: '0x120'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="head1:7747",node="cn002"}', values: '3153600000x9 stale'}
      - {series: 'up{job="rollcall",instance="cn003:7747"}', values: '0x120'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="head1:7747",node="cn003"}', values: '2592000x9 stale'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 119m
        exp_samples:
          - {labels: '{alertname="RollcallNodesUnreported"}', value: 1}

  - name: rack2's leader is not a target while power saving shuts a node of rack1 down every four minutes, and its target is scraped before its leader
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747"}', values: '1x120'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '1x120'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '41x120'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="heads",state="alive"}', values: '1x120'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="rack1",state="alive"}', values: '30x120'}
      - {series: 'up{job="rollcall",instance="cn001:7747"}', values: '1x3 0x3 1x11 0x3 1x11 0x3 1x11 0x3 1x11 0x3 1x11 0x3 1x11 0x3 1x11 0x3 1x11'}
      - {series: 'rollcall_member_state{cluster="tofu",job="rollcall",instance="head1:7747",node="cn001",state="left"}', values: '_x5 1x2 stale _x12 1x2 stale _x12 1x2 stale _x12 1x2 stale _x12 1x2 stale _x12 1x2 stale _x12 1x2 stale _x12 1x2 stale _x12'}
      - {series: 'up{job="rollcall",instance="cn002:7747"}', values: '1x7 0x3 1x11 0x3 1x11 0x3 1x11 0x3 1x11 0x3 1x11 0x3 1x11 0x3 1x11 0x3 1x11'}
      - {series: 'rollcall_member_state{cluster="tofu",job="rollcall",instance="head1:7747",node="cn002",state="left"}', values: '_x9 1x2 stale _x12 1x2 stale _x12 1x2 stale _x12 1x2 stale _x12 1x2 stale _x12 1x2 stale _x12 1x2 stale _x12 1x2 stale _x12'}
      - {series: 'up{job="rollcall",instance="cn003:7747"}', values: '1x11 0x3 1x11 0x3 1x11 0x3 1x11 0x3 1x11 0x3 1x11 0x3 1x11 0x3 1x11 0x3 1x11'}
      - {series: 'rollcall_member_state{cluster="tofu",job="rollcall",instance="head1:7747",node="cn003",state="left"}', values: '_x13 1x2 stale _x12 1x2 stale _x12 1x2 stale _x12 1x2 stale _x12 1x2 stale _x12 1x2 stale _x12 1x2 stale _x12 1x2 stale _x12'}
      - {series: 'up{job="rollcall",instance="cn004:7747"}', values: '1x15 0x3 1x11 0x3 1x11 0x3 1x11 0x3 1x11 0x3 1x11 0x3 1x11 0x3 1x11 0x3 1x11'}
      - {series: 'rollcall_member_state{cluster="tofu",job="rollcall",instance="head1:7747",node="cn004",state="left"}', values: '_x17 1x2 stale _x12 1x2 stale _x12 1x2 stale _x12 1x2 stale _x12 1x2 stale _x12 1x2 stale _x12 1x2 stale _x12 1x2 stale _x12'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 119m
        exp_samples:
          - {labels: '{alertname="RollcallNodesUnreported"}', value: 1}

  - name: the targets of a healthy cluster have their own group label
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747"}', values: '1x120'}
      - {series: 'rollcall_view_valid{cluster="tofu",group="production",job="rollcall",instance="head1:7747"}', values: '1x120'}
      - {series: 'rollcall_nodes{cluster="tofu",group="production",job="rollcall",instance="head1:7747"}', values: '9x120'}
      - {series: 'rollcall_members{cluster="tofu",group="production",job="rollcall",instance="head1:7747",exported_group="heads",state="alive"}', values: '1x120'}
      - {series: 'up{job="rollcall",instance="cn001:7747"}', values: '1x120'}
      - {series: 'rollcall_view_valid{cluster="tofu",group="production",job="rollcall",instance="cn001:7747"}', values: '1x120'}
      - {series: 'rollcall_nodes{cluster="tofu",group="production",job="rollcall",instance="cn001:7747"}', values: '9x120'}
      - {series: 'rollcall_members{cluster="tofu",group="production",job="rollcall",instance="cn001:7747",exported_group="rack1",state="alive"}', values: '4x120'}
      - {series: 'up{job="rollcall",instance="cn005:7747"}', values: '1x120'}
      - {series: 'rollcall_view_valid{cluster="tofu",group="production",job="rollcall",instance="cn005:7747"}', values: '1x120'}
      - {series: 'rollcall_nodes{cluster="tofu",group="production",job="rollcall",instance="cn005:7747"}', values: '9x120'}
      - {series: 'rollcall_members{cluster="tofu",group="production",job="rollcall",instance="cn005:7747",exported_group="rack2",state="alive"}', values: '4x120'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 119m

  - name: a rollout adds a rack
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="cn001:7747"}', values: '1x120'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="cn001:7747"}', values: '1x120'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="cn001:7747"}', values: '8x9 12x110'}
      - {series: 'up{job="rollcall",instance="cn005:7747"}', values: '1x120'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="cn005:7747"}', values: '1x120'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="cn005:7747"}', values: '8x29 12x90'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn001:7747",group="rack1",state="alive"}', values: '4x120'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn005:7747",group="rack2",state="alive"}', values: '4x120'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn005:7747",group="rack3",state="alive"}', values: '_x30 4x90'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 119m

  - name: two nodes with the same short name have left
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747"}', values: '1x120'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '1x120'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '3x120'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="group0",state="alive"}', values: '1x120'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="group0",state="left"}', values: '2x120'}
      - {series: 'up{job="rollcall",instance="n1.rack1:7747"}', values: '0x120'}
      - {series: 'rollcall_member_state{cluster="tofu",job="rollcall",instance="head1:7747",node="n1.rack1",state="left"}', values: '1x120'}
      - {series: 'up{job="rollcall",instance="n1.rack2:7747"}', values: '0x120'}
      - {series: 'rollcall_member_state{cluster="tofu",job="rollcall",instance="head1:7747",node="n1.rack2",state="left"}', values: '1x120'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 119m
