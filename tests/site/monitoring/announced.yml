# Cases in which announced work must raise no alert, or one fault must raise one. Run them with `promtool test rules`.
rule_files: [../../../cmd/internal/packaging/monitoring/alerts.yml]
evaluation_interval: 1m

tests:
  - name: an announced outage hides a whole rack from Prometheus
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '1x60'}
      - {series: 'rollcall_virtual{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '0x60'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '4x60'}
      - {series: 'rollcall_view_members{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '4x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="heads",state="alive"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn1:7747"}', values: '1x9 0x50'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",state="alive"}', values: '3x9 stale'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn1:7747",node="cn1"}', values: '7200x9 stale'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",node="cn1",state="alive"}', values: '1x9 stale'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn1:7747",node="cn2"}', values: '7200x9 stale'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",node="cn2",state="alive"}', values: '1x9 stale'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn1:7747",node="cn3"}', values: '7200x9 stale'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",node="cn3",state="alive"}', values: '1x9 stale'}
      - {series: 'up{job="rollcall",instance="cn2:7747"}', values: '1x9 0x50'}
      - {series: 'up{job="rollcall",instance="cn3:7747"}', values: '1x9 0x50'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 59m

  - name: an announced outage hides a whole rack, of which only the preferred node is a target
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '1x60'}
      - {series: 'rollcall_virtual{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '0x60'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '4x60'}
      - {series: 'rollcall_view_members{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '4x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="heads",state="alive"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn1:7747"}', values: '1x9 0x50'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",state="alive"}', values: '3x9 stale'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn1:7747",node="cn1"}', values: '7200x9 stale'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",node="cn1",state="alive"}', values: '1x9 stale'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn1:7747",node="cn2"}', values: '7200x9 stale'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",node="cn2",state="alive"}', values: '1x9 stale'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn1:7747",node="cn3"}', values: '7200x9 stale'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",node="cn3",state="alive"}', values: '1x9 stale'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 59m

  - name: an announced outage of a whole rack hides only its leader
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '1x60'}
      - {series: 'rollcall_virtual{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '0x60'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '4x60'}
      - {series: 'rollcall_view_members{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '4x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="heads",state="alive"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn1:7747"}', values: '1x9 0x50'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",state="alive"}', values: '3x9 stale'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn1:7747",node="cn1"}', values: '7200x9 stale'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",node="cn1",state="alive"}', values: '1x9 stale'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn1:7747",node="cn2"}', values: '7200x9 stale'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",node="cn2",state="alive"}', values: '1x9 stale'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn1:7747",node="cn3"}', values: '7200x9 stale'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",node="cn3",state="alive"}', values: '1x9 stale'}
      - {series: 'up{job="rollcall",instance="cn2:7747"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn3:7747"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 59m

  - name: a node that is normally off boots and cannot join
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '1x60'}
      - {series: 'rollcall_virtual{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '0x60'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '3x60'}
      - {series: 'rollcall_view_members{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '2x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="heads",state="alive"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn1:7747"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="cn1:7747"}', values: '1x60'}
      - {series: 'rollcall_virtual{cluster="tofu",job="rollcall",instance="cn1:7747"}', values: '0x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",state="alive"}', values: '1x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",state="absent"}', values: '1x60'}
      - {series: 'rollcall_member_state{cluster="tofu",job="rollcall",instance="cn1:7747",node="cn2",state="absent"}', values: '1x60'}
      - {series: 'rollcall_off{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",node="cn2",state="absent"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn2:7747"}', values: '0x9 1x50'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="cn2:7747"}', values: '_x10 0x50'}
      - {series: 'rollcall_node_info{cluster="tofu",job="rollcall",instance="cn2:7747",group="rack1",node="cn2"}', values: '_x10 1x50'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 59m
        exp_samples:
          - {labels: '{alertname="RollcallNodeCutOff"}', value: 1}

  - name: a node that is normally off boots and cannot join, with a target label name
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747",name="production"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747",name="production"}', values: '1x60'}
      - {series: 'rollcall_virtual{cluster="tofu",job="rollcall",instance="head1:7747",name="production"}', values: '0x60'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head1:7747",name="production"}', values: '3x60'}
      - {series: 'rollcall_view_members{cluster="tofu",job="rollcall",instance="head1:7747",name="production"}', values: '2x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",name="production",group="heads",state="alive"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn1:7747",name="production"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="cn1:7747",name="production"}', values: '1x60'}
      - {series: 'rollcall_virtual{cluster="tofu",job="rollcall",instance="cn1:7747",name="production"}', values: '0x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn1:7747",name="production",group="rack1",state="alive"}', values: '1x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn1:7747",name="production",group="rack1",state="absent"}', values: '1x60'}
      - {series: 'rollcall_member_state{cluster="tofu",job="rollcall",instance="cn1:7747",name="production",node="cn2",state="absent"}', values: '1x60'}
      - {series: 'rollcall_off{cluster="tofu",job="rollcall",instance="cn1:7747",name="production",group="rack1",node="cn2",state="absent"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn2:7747",name="production"}', values: '0x9 1x50'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="cn2:7747",name="production"}', values: '_x10 0x50'}
      - {series: 'rollcall_node_info{cluster="tofu",job="rollcall",instance="cn2:7747",name="production",group="rack1",node="cn2"}', values: '_x10 1x50'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 59m
        exp_samples:
          - {labels: '{alertname="RollcallNodeCutOff"}', value: 1}

  - name: a node that is normally off boots and cannot join, with a target label node
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747",node="production"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747",node="production"}', values: '1x60'}
      - {series: 'rollcall_virtual{cluster="tofu",job="rollcall",instance="head1:7747",node="production"}', values: '0x60'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head1:7747",node="production"}', values: '3x60'}
      - {series: 'rollcall_view_members{cluster="tofu",job="rollcall",instance="head1:7747",node="production"}', values: '2x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",node="production",group="heads",state="alive"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn1:7747",node="production"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="cn1:7747",node="production"}', values: '1x60'}
      - {series: 'rollcall_virtual{cluster="tofu",job="rollcall",instance="cn1:7747",node="production"}', values: '0x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn1:7747",node="production",group="rack1",state="alive"}', values: '1x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn1:7747",node="production",group="rack1",state="absent"}', values: '1x60'}
      - {series: 'rollcall_member_state{cluster="tofu",job="rollcall",instance="cn1:7747",node="production",exported_node="cn2",state="absent"}', values: '1x60'}
      - {series: 'rollcall_off{cluster="tofu",job="rollcall",instance="cn1:7747",node="production",group="rack1",exported_node="cn2",state="absent"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn2:7747",node="production"}', values: '0x9 1x50'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="cn2:7747",node="production"}', values: '_x10 0x50'}
      - {series: 'rollcall_node_info{cluster="tofu",job="rollcall",instance="cn2:7747",node="production",group="rack1",exported_node="cn2"}', values: '_x10 1x50'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 59m
        exp_samples:
          - {labels: '{alertname="RollcallNodeCutOff"}', value: 1}

  - name: a node that is normally off boots and cannot join, with a target label cluster
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747",cluster="production"}', values: '1x60'}
      - {series: 'rollcall_view_valid{exported_cluster="tofu",job="rollcall",instance="head1:7747",cluster="production"}', values: '1x60'}
      - {series: 'rollcall_virtual{exported_cluster="tofu",job="rollcall",instance="head1:7747",cluster="production"}', values: '0x60'}
      - {series: 'rollcall_nodes{exported_cluster="tofu",job="rollcall",instance="head1:7747",cluster="production"}', values: '3x60'}
      - {series: 'rollcall_view_members{exported_cluster="tofu",job="rollcall",instance="head1:7747",cluster="production"}', values: '2x60'}
      - {series: 'rollcall_members{exported_cluster="tofu",job="rollcall",instance="head1:7747",cluster="production",group="heads",state="alive"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn1:7747",cluster="production"}', values: '1x60'}
      - {series: 'rollcall_view_valid{exported_cluster="tofu",job="rollcall",instance="cn1:7747",cluster="production"}', values: '1x60'}
      - {series: 'rollcall_virtual{exported_cluster="tofu",job="rollcall",instance="cn1:7747",cluster="production"}', values: '0x60'}
      - {series: 'rollcall_members{exported_cluster="tofu",job="rollcall",instance="cn1:7747",cluster="production",group="rack1",state="alive"}', values: '1x60'}
      - {series: 'rollcall_members{exported_cluster="tofu",job="rollcall",instance="cn1:7747",cluster="production",group="rack1",state="absent"}', values: '1x60'}
      - {series: 'rollcall_member_state{exported_cluster="tofu",job="rollcall",instance="cn1:7747",cluster="production",node="cn2",state="absent"}', values: '1x60'}
      - {series: 'rollcall_off{exported_cluster="tofu",job="rollcall",instance="cn1:7747",cluster="production",group="rack1",node="cn2",state="absent"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn2:7747",cluster="production"}', values: '0x9 1x50'}
      - {series: 'rollcall_view_valid{exported_cluster="tofu",job="rollcall",instance="cn2:7747",cluster="production"}', values: '_x10 0x50'}
      - {series: 'rollcall_node_info{exported_cluster="tofu",job="rollcall",instance="cn2:7747",cluster="production",group="rack1",node="cn2"}', values: '_x10 1x50'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 59m
        exp_samples:
          - {labels: '{alertname="RollcallNodeCutOff"}', value: 1}

  - name: a node that is normally off boots and cannot join, with a target label group
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747",group="production"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747",group="production"}', values: '1x60'}
      - {series: 'rollcall_virtual{cluster="tofu",job="rollcall",instance="head1:7747",group="production"}', values: '0x60'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head1:7747",group="production"}', values: '3x60'}
      - {series: 'rollcall_view_members{cluster="tofu",job="rollcall",instance="head1:7747",group="production"}', values: '2x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="production",exported_group="heads",state="alive"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn1:7747",group="production"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="cn1:7747",group="production"}', values: '1x60'}
      - {series: 'rollcall_virtual{cluster="tofu",job="rollcall",instance="cn1:7747",group="production"}', values: '0x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn1:7747",group="production",exported_group="rack1",state="alive"}', values: '1x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn1:7747",group="production",exported_group="rack1",state="absent"}', values: '1x60'}
      - {series: 'rollcall_member_state{cluster="tofu",job="rollcall",instance="cn1:7747",group="production",node="cn2",state="absent"}', values: '1x60'}
      - {series: 'rollcall_off{cluster="tofu",job="rollcall",instance="cn1:7747",group="production",exported_group="rack1",node="cn2",state="absent"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn2:7747",group="production"}', values: '0x9 1x50'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="cn2:7747",group="production"}', values: '_x10 0x50'}
      - {series: 'rollcall_node_info{cluster="tofu",job="rollcall",instance="cn2:7747",group="production",exported_group="rack1",node="cn2"}', values: '_x10 1x50'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 59m
        exp_samples:
          - {labels: '{alertname="RollcallNodeCutOff"}', value: 1}

  - name: the uplink of an announced rack loses packets
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '1x60'}
      - {series: 'rollcall_virtual{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '0x60'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '3x60'}
      - {series: 'rollcall_view_members{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '3x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="heads",state="alive"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn1:7747"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="cn1:7747"}', values: '1x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",state="alive"}', values: '2x60'}
      - {series: 'rollcall_finding_info{cluster="tofu",job="rollcall",instance="head1:7747",code="loss",scope="group",groups="rack1",interface="eth0"}', values: '1x60'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",node="cn1",state="alive"}', values: '1x60'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="rack1",node="cn2",state="alive"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 59m

  - name: the uplink of an announced rack loses packets, with a target label name
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747",name="production"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747",name="production"}', values: '1x60'}
      - {series: 'rollcall_virtual{cluster="tofu",job="rollcall",instance="head1:7747",name="production"}', values: '0x60'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head1:7747",name="production"}', values: '3x60'}
      - {series: 'rollcall_view_members{cluster="tofu",job="rollcall",instance="head1:7747",name="production"}', values: '3x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",name="production",group="heads",state="alive"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn1:7747",name="production"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="cn1:7747",name="production"}', values: '1x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn1:7747",name="production",group="rack1",state="alive"}', values: '2x60'}
      - {series: 'rollcall_finding_info{cluster="tofu",job="rollcall",instance="head1:7747",name="production",code="loss",scope="group",groups="rack1",interface="eth0"}', values: '1x60'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",name="production",group="rack1",node="cn1",state="alive"}', values: '1x60'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",name="production",group="rack1",node="cn2",state="alive"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 59m

  - name: the uplink of an announced rack loses packets, with a target label node
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747",node="production"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747",node="production"}', values: '1x60'}
      - {series: 'rollcall_virtual{cluster="tofu",job="rollcall",instance="head1:7747",node="production"}', values: '0x60'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head1:7747",node="production"}', values: '3x60'}
      - {series: 'rollcall_view_members{cluster="tofu",job="rollcall",instance="head1:7747",node="production"}', values: '3x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",node="production",group="heads",state="alive"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn1:7747",node="production"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="cn1:7747",node="production"}', values: '1x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn1:7747",node="production",group="rack1",state="alive"}', values: '2x60'}
      - {series: 'rollcall_finding_info{cluster="tofu",job="rollcall",instance="head1:7747",node="production",code="loss",scope="group",groups="rack1",interface="eth0"}', values: '1x60'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",node="production",group="rack1",exported_node="cn1",state="alive"}', values: '1x60'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",node="production",group="rack1",exported_node="cn2",state="alive"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 59m

  - name: the uplink of an announced rack loses packets, with a target label cluster
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747",cluster="production"}', values: '1x60'}
      - {series: 'rollcall_view_valid{exported_cluster="tofu",job="rollcall",instance="head1:7747",cluster="production"}', values: '1x60'}
      - {series: 'rollcall_virtual{exported_cluster="tofu",job="rollcall",instance="head1:7747",cluster="production"}', values: '0x60'}
      - {series: 'rollcall_nodes{exported_cluster="tofu",job="rollcall",instance="head1:7747",cluster="production"}', values: '3x60'}
      - {series: 'rollcall_view_members{exported_cluster="tofu",job="rollcall",instance="head1:7747",cluster="production"}', values: '3x60'}
      - {series: 'rollcall_members{exported_cluster="tofu",job="rollcall",instance="head1:7747",cluster="production",group="heads",state="alive"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn1:7747",cluster="production"}', values: '1x60'}
      - {series: 'rollcall_view_valid{exported_cluster="tofu",job="rollcall",instance="cn1:7747",cluster="production"}', values: '1x60'}
      - {series: 'rollcall_members{exported_cluster="tofu",job="rollcall",instance="cn1:7747",cluster="production",group="rack1",state="alive"}', values: '2x60'}
      - {series: 'rollcall_finding_info{exported_cluster="tofu",job="rollcall",instance="head1:7747",cluster="production",code="loss",scope="group",groups="rack1",interface="eth0"}', values: '1x60'}
      - {series: 'rollcall_expected_down{exported_cluster="tofu",job="rollcall",instance="cn1:7747",cluster="production",group="rack1",node="cn1",state="alive"}', values: '1x60'}
      - {series: 'rollcall_expected_down{exported_cluster="tofu",job="rollcall",instance="cn1:7747",cluster="production",group="rack1",node="cn2",state="alive"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 59m

  - name: the uplink of an announced rack loses packets, with a target label group
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747",group="production"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747",group="production"}', values: '1x60'}
      - {series: 'rollcall_virtual{cluster="tofu",job="rollcall",instance="head1:7747",group="production"}', values: '0x60'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head1:7747",group="production"}', values: '3x60'}
      - {series: 'rollcall_view_members{cluster="tofu",job="rollcall",instance="head1:7747",group="production"}', values: '3x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="production",exported_group="heads",state="alive"}', values: '1x60'}
      - {series: 'up{job="rollcall",instance="cn1:7747",group="production"}', values: '1x60'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="cn1:7747",group="production"}', values: '1x60'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn1:7747",group="production",exported_group="rack1",state="alive"}', values: '2x60'}
      - {series: 'rollcall_finding_info{cluster="tofu",job="rollcall",instance="head1:7747",group="production",code="loss",scope="group",groups="rack1",interface="eth0"}', values: '1x60'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="production",exported_group="rack1",node="cn1",state="alive"}', values: '1x60'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="cn1:7747",group="production",exported_group="rack1",node="cn2",state="alive"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 59m
