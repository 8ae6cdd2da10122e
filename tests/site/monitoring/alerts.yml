# Unit tests of the alert rules for healthy and unhealthy clusters. Run them with `promtool test rules`.
rule_files: [../../../cmd/internal/packaging/monitoring/alerts.yml]
evaluation_interval: 1m

tests:
  - name: a cluster of three, in which one node crashes and another leaves gracefully
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="cn001:7747"}', values: '1x30'}
      - {series: 'up{job="rollcall",instance="cn002:7747"}', values: '1x5 0x25'}
      - {series: 'rollcall_members{cluster="tofu",group="rack0",state="alive",instance="cn001:7747"}', values: '3x5 1x25'}
      - {series: 'rollcall_members{cluster="tofu",group="rack0",state="gone",instance="cn001:7747"}', values: '0x5 1x25'}
      - {series: 'rollcall_members{cluster="tofu",group="rack0",state="left",instance="cn001:7747"}', values: '0x5 1x25'}
      - {series: 'rollcall_nodes{cluster="tofu",instance="cn001:7747"}', values: '3x30'}
      - {series: 'rollcall_view_members{cluster="tofu",instance="cn001:7747"}', values: '3x5 1x25'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="cn001:7747"}', values: '1x30'}
      - {series: 'rollcall_member_state{cluster="tofu",node="cn002",state="gone",instance="cn001:7747"}', values: '_x6 1x24'}
      - {series: 'rollcall_view_valid{cluster="tofu",instance="cn003:7747"}', values: '1x5 0x25'}
      - {series: 'rollcall_left{cluster="tofu",instance="cn003:7747"}', values: '0x5 1x25'}
    alert_rule_test:
      - {eval_time: 5m, alertname: RollcallManyNodesMissing}
      - {eval_time: 30m, alertname: RollcallNodeCutOff}
      - {eval_time: 12m, alertname: RollcallNodesGone}
      - eval_time: 8m
        alertname: RollcallManyNodesMissing
        exp_alerts:
          - exp_labels: {severity: critical, cluster: tofu}
            exp_annotations:
              summary: "tofu: 33.33% of the nodes are not in the view"
              description: "A switch or the power of a rack may have failed. Run rollcall tree --down to see where. Nodes that left gracefully or are expected to be down are not counted."
      - {eval_time: 12m, alertname: RollcallDaemonUnreachable}

  - name: of seven nodes, four are normally off; one of those runs and crashes, and another has left
    interval: 1m
    input_series:
      - {series: 'rollcall_virtual{cluster="tofu",job="rollcall",instance="head"}', values: '0x30'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head"}', values: '7x30'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head",group="g",state="absent"}', values: '2x30'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head",group="g",state="left"}', values: '1x30'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head",group="g",state="gone"}', values: '0x10 1x20'}
      - {series: 'rollcall_off{cluster="tofu",job="rollcall",instance="head",group="g",node="cloud002",state="left"}', values: '1x30'}
      - {series: 'rollcall_off{cluster="tofu",job="rollcall",instance="head",group="g",node="cloud003",state="absent"}', values: '1x30'}
      - {series: 'rollcall_off{cluster="tofu",job="rollcall",instance="head",group="g",node="cloud004",state="absent"}', values: '1x30'}
    alert_rule_test:
      - {eval_time: 10m, alertname: RollcallManyNodesMissing}
      - {eval_time: 20m, alertname: RollcallNodesGone}
      - eval_time: 20m
        alertname: RollcallManyNodesMissing
        exp_alerts:
          - exp_labels: {severity: critical, cluster: tofu}
            exp_annotations:
              summary: "tofu: 25% of the nodes are not in the view"
              description: "A switch or the power of a rack may have failed. Run rollcall tree --down to see where. Nodes that left gracefully or are expected to be down are not counted."

  - name: with daemons of 0.7, the only head node is away while cn2 is off, and cn1 stays cut off when it is back
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747"}', values: '1x4 0x20 1x14'}
      - {series: 'up{job="rollcall",instance="cn2:7747"}', values: '0x40'}
      - {series: 'rollcall_expected_down{cluster="tofu",instance="head1:7747",node="head1"}', values: '1x4 stale'}
      - {series: 'up{job="rollcall",instance="cn1:7747"}', values: '1x40'}
      - {series: 'rollcall_member_state{cluster="tofu",instance="head1:7747",node="cn2",state="absent"}', values: '1x4 stale _x19 1x14'}
      - {series: 'rollcall_view_valid{cluster="tofu",instance="head1:7747"}', values: '1x4 stale _x19 1x14'}
      - {series: 'rollcall_view_members{cluster="tofu",instance="head1:7747"}', values: '2x4 stale _x19 1x14'}
      - {series: 'rollcall_view_valid{cluster="tofu",instance="cn1:7747"}', values: '1x5 0x35'}
      - {series: 'rollcall_view_members{cluster="tofu",instance="cn1:7747"}', values: '2x40'}
      - {series: 'rollcall_view_valid{cluster="other",job="rollcall",instance="x:7747"}', values: '1x40'}
    alert_rule_test:
      - {eval_time: 24m, alertname: RollcallNodeCutOff}
      - {eval_time: 24m, alertname: RollcallDaemonUnreachable}
      - eval_time: 24m
        alertname: RollcallManyNodesMissing
        exp_alerts:
          - exp_labels: {severity: critical, cluster: tofu}
            exp_annotations:
              summary: "tofu: 100% of the nodes are not in the view"
              description: "A switch or the power of a rack may have failed. Run rollcall tree --down to see where. Nodes that left gracefully or are expected to be down are not counted."
      - {eval_time: 27m, alertname: RollcallNodeCutOff}
      - eval_time: 28m
        alertname: RollcallNodeCutOff
        exp_alerts:
          - exp_labels: {severity: warning, cluster: tofu, instance: "cn1:7747"}
            exp_annotations:
              summary: "tofu: cn1:7747 has no valid view"
              description: "The node is partitioned from the cluster, is waiting to join, or is on a path that loses packets. Run rollcall status on it to see the reason."

  - name: no node has ever had a view, because the head nodes are down, and a cluster with an announced outage
    interval: 1m
    input_series:
      - {series: 'rollcall_view_valid{cluster="tofu",instance="cn1"}', values: '0x30'}
      - {series: 'rollcall_view_valid{cluster="tofu",instance="cn2"}', values: '0x30'}
      - {series: 'rollcall_heads_info{cluster="tofu",instance="cn1",heads="head[1-3]"}', values: '1x30'}
      - {series: 'rollcall_heads_info{cluster="tofu",instance="cn2",heads="head[1-3]"}', values: '1x30'}
      - {series: 'rollcall_view_valid{cluster="other",instance="a"}', values: '0x30'}
      - {series: 'rollcall_expected_away_timestamp_seconds{cluster="other",instance="a"}', values: '3600x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS)', eval_time: 20m, exp_samples: [{value: 1}]}
    alert_rule_test:
      - eval_time: 20m
        alertname: RollcallHeadsDown
        exp_alerts:
          - exp_labels: {severity: critical, cluster: tofu, heads: "head[1-3]"}
            exp_annotations:
              summary: "tofu: no view is valid, because the head nodes head[1-3] are down or cut off"
              description: "The views return with the head nodes. If a head node is running, run rollcall status on it to see what it waits for."

  - name: two clusters with one name meet
    interval: 1m
    input_series:
      - {series: 'rollcall_two_clusters{cluster="tofu",instance="a"}', values: '0x5 1x5'}
      - {series: 'rollcall_two_clusters{cluster="tofu",instance="b"}', values: '0x10'}
    alert_rule_test:
      - {eval_time: 5m, alertname: RollcallTwoClusters}
      - eval_time: 6m
        alertname: RollcallTwoClusters
        exp_alerts:
          - exp_labels: {severity: critical, cluster: tofu}
            exp_annotations:
              summary: "tofu: two clusters with this name and key are running"
              description: "Run rollcall status on each founder to see its cluster's identity. Run rollcall shutdown in the cluster that must end, and continue as docs/troubleshoot.md describes."

  - name: a node is cut off, and another is behind
    interval: 1m
    input_series:
      - {series: 'rollcall_view_valid{cluster="tofu",instance="a"}', values: '1x30'}
      - {series: 'rollcall_view_valid{cluster="tofu",instance="b"}', values: '0x30'}
      - {series: 'rollcall_view_valid{cluster="tofu",instance="c"}', values: '1x30'}
      - {series: 'rollcall_left{cluster="tofu",instance="b"}', values: '0x30'}
      - {series: 'rollcall_view_epoch{cluster="tofu",instance="a"}', values: '9x30'}
      - {series: 'rollcall_view_epoch{cluster="tofu",instance="b"}', values: '5x30'}
      - {series: 'rollcall_view_epoch{cluster="tofu",instance="c"}', values: '7x30'}
      - {series: 'rollcall_view_epoch{cluster="other",instance="d"}', values: '1x30'}
      - {series: 'rollcall_view_valid{cluster="other",instance="d"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 10m
        alertname: RollcallNodeCutOff
        exp_alerts:
          - exp_labels: {severity: warning, cluster: tofu, instance: b}
            exp_annotations:
              summary: "tofu: b has no valid view"
              description: "The node is partitioned from the cluster, is waiting to join, or is on a path that loses packets. Run rollcall status on it to see the reason."
      - eval_time: 10m
        alertname: RollcallViewBehind
        exp_alerts:
          - exp_labels: {severity: warning, cluster: tofu, instance: c}
            exp_annotations:
              summary: "tofu: c is 2 views behind"
              description: "Run rollcall verify to see which view each daemon holds. If it does not list this node, two separate clusters have the same name."

  - name: two clusters, one of which has different views for the same epoch
    interval: 1m
    input_series:
      - {series: 'rollcall_view_hash{cluster="tofu",instance="a"}', values: '7205759403792793x30'}
      - {series: 'rollcall_view_hash{cluster="tofu",instance="b"}', values: '7205759403792794x30'}
      - {series: 'rollcall_view_hash{cluster="other",instance="c"}', values: '5x30'}
      - {series: 'rollcall_view_epoch{cluster="tofu",instance="a"}', values: '9x30'}
      - {series: 'rollcall_view_epoch{cluster="tofu",instance="b"}', values: '8x9 9x20'}
      - {series: 'rollcall_view_epoch{cluster="other",instance="c"}', values: '9x30'}
      - {series: 'rollcall_view_instance{cluster="tofu",instance="a"}', values: '1x30'}
      - {series: 'rollcall_view_instance{cluster="tofu",instance="b"}', values: '1x30'}
      - {series: 'rollcall_view_instance{cluster="other",instance="c"}', values: '1x30'}
    alert_rule_test:
      - {eval_time: 9m, alertname: RollcallViewsDisagree}
      - eval_time: 15m
        alertname: RollcallViewsDisagree
        exp_alerts:
          - exp_labels: {severity: critical, cluster: tofu}
            exp_annotations:
              summary: "tofu: nodes hold different views for the same epoch"
              description: "Unless two separate clusters have the same name, this must never happen. Save the output of rollcall verify and rollcall events, and report a bug."

  - name: problems on nodes that stay in the view
    interval: 1m
    input_series:
      - {series: 'rollcall_members{cluster="tofu",group="rack0",state="stale",instance="a"}', values: '0x5 2x65'}
      - {series: 'rollcall_rail_lost_members{cluster="tofu",interface="ib0",instance="a"}', values: '0x5 3x65'}
      - {series: 'rollcall_frames_total{cluster="tofu",reason="bad_tag",instance="a"}', values: '0+120x70'}
      - {series: 'rollcall_frames_total{cluster="tofu",reason="served",instance="d"}', values: '0+6000x70'}
      - {series: 'rollcall_warnings{cluster="tofu",instance="a"}', values: '1x70'}
      - {series: 'rollcall_warnings{cluster="tofu",instance="d"}', values: '0x70'}
      - {series: 'rollcall_hooks_total{cluster="tofu",result="failed",instance="a"}', values: '0x30 1x40'}
      - {series: 'rollcall_hooks_total{cluster="tofu",result="ok",instance="a"}', values: '0+1x70'}
    alert_rule_test:
      - {eval_time: 9m, alertname: RollcallDaemonsSilent}
      - {eval_time: 9m, alertname: RollcallRailLost}
      - {eval_time: 30m, alertname: RollcallHookFailed}
      - {eval_time: 60m, alertname: RollcallHookFailed}
      - eval_time: 15m
        alertname: RollcallDaemonsSilent
        exp_alerts:
          - exp_labels: {severity: warning, cluster: tofu, group: rack0}
            exp_annotations:
              summary: "tofu: 2 silent daemons in rack0"
              description: "The kernels of these nodes answer heartbeats, but their daemons are stopped or hung. Run rollcall view -s stale for their names."
      - eval_time: 15m
        alertname: RollcallRailLost
        exp_alerts:
          - exp_labels: {severity: warning, cluster: tofu, interface: ib0, instance: a}
            exp_annotations:
              summary: "tofu: ib0 of a does not reach 3 members"
              description: "The members are still reachable over another interface. Run rollcall status on that node for their names. If it lists the whole group, check that node's own link and the switch."
      - eval_time: 20m
        alertname: RollcallForeignFrames
        exp_alerts:
          - exp_labels: {severity: warning, cluster: tofu, instance: a}
            exp_annotations:
              summary: "tofu: a receives frames with invalid signatures"
              description: "A link or switch corrupts packets, a node has an old key file, or another cluster uses the same port. Run rollcall key status on the leader to compare the keys, and rollcall ping to test the links."
      - eval_time: 20m
        alertname: RollcallWarning
        exp_alerts:
          - exp_labels: {severity: info, cluster: tofu, instance: a}
            exp_annotations:
              summary: "tofu: a has 1 warnings"
              description: "Run rollcall status on the node to see the warnings and how to fix them."
      - eval_time: 35m
        alertname: RollcallHookFailed
        exp_alerts:
          - exp_labels: {severity: warning, cluster: tofu, instance: a, result: failed}
            exp_annotations:
              summary: "tofu: a hook failed on a"
              description: "The hook's output is in the log of rollcalld."

  - name: a cluster with flapping nodes, and a cluster that lost one node
    interval: 30s
    input_series:
      - {series: 'rollcall_failures_total{cluster="tofu",instance="a"}', values: '0+0.5x140'}
      - {series: 'rollcall_failures_total{cluster="other",instance="d"}', values: '0x60 1x80'}
    alert_rule_test:
      - eval_time: 65m
        alertname: RollcallUnsteady
        exp_alerts:
          - exp_labels: {severity: warning, cluster: tofu}
            exp_annotations:
              summary: "tofu: 60 failures within an hour"
              description: "Nodes keep failing and rejoining. Run rollcall events to see which nodes and why."

  # In this case Prometheus renames Rollcall's label to exported_cluster. The virtual cluster's inventory has more
  # names than there are VMs, and an operator has stopped two VMs.
  - name: two healthy clusters whose targets have their own cluster label
    interval: 1m
    input_series:
      - {series: 'rollcall_view_hash{cluster="site",exported_cluster="tofu",instance="a"}', values: '111x30'}
      - {series: 'rollcall_view_hash{cluster="site",exported_cluster="mpi",instance="m"}', values: '222x30'}
      - {series: 'rollcall_view_epoch{cluster="site",exported_cluster="tofu",instance="a"}', values: '9x30'}
      - {series: 'rollcall_view_epoch{cluster="site",exported_cluster="mpi",instance="m"}', values: '9x30'}
      - {series: 'rollcall_view_instance{cluster="site",exported_cluster="tofu",instance="a"}', values: '1x30'}
      - {series: 'rollcall_view_instance{cluster="site",exported_cluster="mpi",instance="m"}', values: '1x30'}
      - {series: 'rollcall_view_valid{cluster="site",exported_cluster="tofu",instance="a"}', values: '1x30'}
      - {series: 'rollcall_view_valid{cluster="site",exported_cluster="mpi",instance="m"}', values: '1x30'}
      - {series: 'rollcall_view_members{cluster="site",exported_cluster="tofu",instance="a"}', values: '64x30'}
      - {series: 'rollcall_view_members{cluster="site",exported_cluster="mpi",instance="m"}', values: '4x30'}
      - {series: 'rollcall_members{cluster="site",exported_cluster="tofu",group="group0",state="alive",instance="a"}', values: '64x30'}
      - {series: 'rollcall_members{cluster="site",exported_cluster="mpi",group="group0",state="alive",instance="m"}', values: '4x30'}
      - {series: 'rollcall_members{cluster="site",exported_cluster="mpi",group="group0",state="absent",instance="m"}', values: '252x30'}
      - {series: 'rollcall_members{cluster="site",exported_cluster="mpi",group="group0",state="gone",instance="m"}', values: '2x30'}
      - {series: 'rollcall_virtual{cluster="site",exported_cluster="mpi",instance="m"}', values: '1x30'}
      - {series: 'rollcall_machines{cluster="site",exported_cluster="tofu",virtual="mpi",state="runs",instance="a"}', values: '4x30'}
      - {series: 'rollcall_machines{cluster="site",exported_cluster="tofu",virtual="mpi",state="stopped",instance="a"}', values: '2x30'}
      - {series: 'rollcall_nodes{cluster="site",exported_cluster="tofu",instance="a"}', values: '64x30'}
      - {series: 'rollcall_nodes{cluster="site",exported_cluster="mpi",instance="m"}', values: '256x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS) or vector(0)', eval_time: 20m, exp_samples: [{value: 0}]}

  - name: nodes that never joined, and a cluster in which no node has a valid view
    interval: 1m
    input_series:
      - {series: 'rollcall_members{cluster="tofu",group="rack1",state="absent",instance="a"}', values: '8x30'}
      - {series: 'rollcall_virtual{cluster="tofu",instance="a"}', values: '0x30'}
      - {series: 'rollcall_nodes{cluster="tofu",instance="a"}', values: '64x30'}
      - {series: 'rollcall_members{cluster="large",group="rack1",state="absent",instance="c"}', values: '8x30'}
      - {series: 'rollcall_virtual{cluster="large",instance="c"}', values: '0x30'}
      - {series: 'rollcall_nodes{cluster="large",instance="c"}', values: '640x30'}
      - {series: 'rollcall_view_valid{cluster="other",instance="b"}', values: '0x30'}
      - {series: 'rollcall_left{cluster="other",instance="b"}', values: '0x30'}
    alert_rule_test:
      - eval_time: 10m
        alertname: RollcallNodesGone
        exp_alerts:
          - exp_labels: {severity: warning, cluster: large, group: rack1}
            exp_annotations:
              summary: "large: 8 missing in rack1"
              description: "Run rollcall view for their names and rollcall events for the reasons. Nodes that left gracefully or are expected to be down are not counted."
      - eval_time: 10m
        alertname: RollcallManyNodesMissing
        exp_alerts:
          - exp_labels: {severity: critical, cluster: tofu}
            exp_annotations:
              summary: "tofu: 12.5% of the nodes are not in the view"
              description: "A switch or the power of a rack may have failed. Run rollcall tree --down to see where. Nodes that left gracefully or are expected to be down are not counted."
          - exp_labels: {severity: critical, cluster: other}
            exp_annotations:
              summary: "other: 100% of the nodes are not in the view"
              description: "A switch or the power of a rack may have failed. Run rollcall tree --down to see where. Nodes that left gracefully or are expected to be down are not counted."

  # cn002 is switched off, cn003's daemon is stopped, cn004 has no network, cn005 left and holds a view of an earlier instance.
  - name: planned work on nodes, with targets that have their own cluster and node labels
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",cluster="site",node="cn001",instance="cn001:7747"}', values: '1x30'}
      - {series: 'up{job="rollcall",cluster="site",node="cn002",instance="cn002.site.example:7747"}', values: '0x30'}
      - {series: 'up{job="rollcall",cluster="site",node="cn005",instance="cn005:7747"}', values: '0x30'}
      - {series: 'rollcall_members{cluster="site",exported_cluster="tofu",group="rack0",state="alive",instance="cn001:7747"}', values: '4x30'}
      - {series: 'rollcall_members{cluster="site",exported_cluster="tofu",group="rack0",state="planned",instance="cn001:7747"}', values: '2x30'}
      - {series: 'rollcall_members{cluster="site",exported_cluster="tofu",group="rack0",state="left",instance="cn001:7747"}', values: '1x30'}
      - {series: 'rollcall_members{cluster="site",exported_cluster="tofu",group="rack0",state="stale",instance="cn001:7747"}', values: '1x30'}
      - {series: 'rollcall_expected_down{cluster="site",exported_cluster="tofu",group="rack0",exported_node="cn002",state="planned",node="cn001",instance="cn001:7747"}', values: '1x30'}
      - {series: 'rollcall_expected_down{cluster="site",exported_cluster="tofu",group="rack0",exported_node="cn003",state="stale",node="cn001",instance="cn001:7747"}', values: '1x30'}
      - {series: 'rollcall_expected_down{cluster="site",exported_cluster="tofu",group="rack0",exported_node="cn004",state="planned",node="cn001",instance="cn001:7747"}', values: '1x30'}
      - {series: 'rollcall_member_state{cluster="site",exported_cluster="tofu",exported_node="cn005",state="left",node="cn001",instance="cn001:7747"}', values: '1x30'}
      - {series: 'rollcall_node_info{cluster="site",exported_cluster="tofu",exported_node="cn004",node="cn004",instance="cn004:7747"}', values: '1x30'}
      - {series: 'rollcall_view_valid{job="rollcall",cluster="site",exported_cluster="tofu",node="cn001",instance="cn001:7747"}', values: '1x30'}
      - {series: 'rollcall_view_valid{cluster="site",exported_cluster="tofu",node="cn004",instance="cn004:7747"}', values: '0x30'}
      - {series: 'rollcall_view_valid{cluster="site",exported_cluster="tofu",node="cn005",instance="cn005:7747"}', values: '0x30'}
      - {series: 'rollcall_left{cluster="site",exported_cluster="tofu",node="cn005",instance="cn005:7747"}', values: '1x30'}
      - {series: 'rollcall_view_epoch{cluster="site",exported_cluster="tofu",node="cn001",instance="cn001:7747"}', values: '9x30'}
      - {series: 'rollcall_view_epoch{cluster="site",exported_cluster="tofu",node="cn005",instance="cn005:7747"}', values: '900x30'}
      - {series: 'rollcall_nodes{cluster="site",exported_cluster="tofu",node="cn001",instance="cn001:7747"}', values: '8x30'}
      - {series: 'rollcall_view_members{cluster="site",exported_cluster="tofu",node="cn001",instance="cn001:7747"}', values: '5x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS) or vector(0)', eval_time: 20m, exp_samples: [{value: 0}]}

  - name: a graceful rolling reboot
    interval: 30s
    input_series:
      - {series: 'rollcall_view_epoch{cluster="tofu",instance="a"}', values: '1+1x140'}
      - {series: 'rollcall_members{cluster="tofu",group="rack0",state="left",instance="a"}', values: '0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1'}
    promql_expr_test:
      - {expr: 'count(ALERTS) or vector(0)', eval_time: 65m, exp_samples: [{value: 0}]}

  - name: a lagging node does not hide a disagreement between other nodes
    interval: 1m
    input_series:
      - {series: 'rollcall_view_hash{cluster="tofu",instance="a"}', values: '1x30'}
      - {series: 'rollcall_view_hash{cluster="tofu",instance="b"}', values: '2x30'}
      - {series: 'rollcall_view_hash{cluster="tofu",instance="c"}', values: '3x30'}
      - {series: 'rollcall_view_epoch{cluster="tofu",instance="a"}', values: '9x30'}
      - {series: 'rollcall_view_epoch{cluster="tofu",instance="b"}', values: '9x30'}
      - {series: 'rollcall_view_epoch{cluster="tofu",instance="c"}', values: '5x30'}
      - {series: 'rollcall_view_instance{cluster="tofu",instance="a"}', values: '1x30'}
      - {series: 'rollcall_view_instance{cluster="tofu",instance="b"}', values: '1x30'}
      - {series: 'rollcall_view_instance{cluster="tofu",instance="c"}', values: '1x30'}
      - {series: 'rollcall_view_valid{cluster="tofu",instance="c"}', values: '0x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="RollcallViewsDisagree",alertstate="firing"})', eval_time: 15m, exp_samples: [{value: 1}]}

  - name: a virtual cluster of eight VMs, of which two are not running and one is silent
    interval: 1m
    input_series:
      - {series: 'rollcall_machines{cluster="tofu",virtual="mpi",state="runs",instance="a"}', values: '4x30'}
      - {series: 'rollcall_machines{cluster="tofu",virtual="mpi",state="runs",instance="b"}', values: '2x30'}
      - {series: 'rollcall_machines{cluster="tofu",virtual="mpi",state="failed",instance="b"}', values: '1x30'}
      - {series: 'rollcall_machines{cluster="tofu",virtual="mpi",state="waits",instance="a"}', values: '1x30'}
      - {series: 'rollcall_machines_lost_data{cluster="tofu",virtual="mpi",instance="a"}', values: '0x20 1x10'}
      - {series: 'rollcall_machines_alone{cluster="tofu",virtual="mpi",instance="a"}', values: '0x30'}
      - {series: 'rollcall_machines_alone{cluster="tofu",virtual="mpi",instance="b"}', values: '1x60'}
      - {series: 'rollcall_view_members{cluster="mpi",instance="m"}', values: '5x30'}
      - {series: 'rollcall_view_valid{cluster="mpi",instance="m"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 15m
        alertname: RollcallMachinesDown
        exp_alerts:
          - exp_labels: {severity: warning, cluster: tofu, virtual: mpi}
            exp_annotations:
              summary: "tofu: 2 VMs of mpi are not running"
              description: "Run rollcall vc show mpi for their names and the reasons."
      - {eval_time: 15m, alertname: RollcallMachinesLostData}
      - eval_time: 25m
        alertname: RollcallMachinesLostData
        exp_alerts:
          - exp_labels: {severity: warning, cluster: tofu, virtual: mpi}
            exp_annotations:
              summary: "tofu: 1 VMs of mpi have started without their data"
              description: "Run rollcall vc disks, and restore, delete or dismiss their old disks."
      - {eval_time: 29m, alertname: RollcallMachinesAlone}
      - eval_time: 40m
        alertname: RollcallMachinesAlone
        exp_alerts:
          - exp_labels: {severity: info, cluster: tofu, virtual: mpi}
            exp_annotations:
              summary: "tofu: 1 VMs of mpi cannot be restarted elsewhere if their host fails"
              description: "No other host has capacity for them. Run rollcall vc room to see the free capacity of each host."
      - eval_time: 15m
        alertname: RollcallMachinesSilent
        exp_alerts:
          - exp_labels: {severity: warning, cluster: tofu, virtual: mpi}
            exp_annotations:
              summary: "tofu: 1 VMs of mpi are running but are not in its view"
              description: "Run rollcall vc show mpi for their names and reasons."

  - name: a finding lasts across a change of leader, one is brief, and one concerns a node under repair
    interval: 1m
    input_series:
      - {series: 'rollcall_finding_info{cluster="tofu",instance="a",code="loss",scope="node",nodes="cn007",interface="ib0"}', values: '1 1 stale'}
      - {series: 'rollcall_finding_info{cluster="tofu",instance="b",code="loss",scope="node",nodes="cn007",interface="ib0"}', values: '_ _ 1x5'}
      - {series: 'rollcall_finding_info{cluster="tofu",instance="b",code="loss",scope="uplink",groups="rack1"}', values: '_ _ 1 1 stale'}
      - {series: 'rollcall_finding_info{cluster="tofu",instance="b",code="check_hung",scope="node",nodes="cn008"}', values: '1x7'}
      - {series: 'rollcall_expected_down{cluster="tofu",instance="c",node="host",exported_node="cn008"}', values: '1x7'}
    alert_rule_test:
      - {eval_time: 1m, alertname: RollcallDegraded}
      - eval_time: 3m
        alertname: RollcallDegraded
        exp_alerts:
          - exp_labels: {severity: warning, cluster: tofu, code: loss, scope: node, nodes: cn007, interface: ib0}
            exp_annotations:
              summary: "tofu: node cn007 is degraded: loss on ib0"
              description: "The fault can stop jobs, although no node was removed. Run rollcall findings -o wide for the evidence and the next thing to check."

  - name: the head node crashes while the compute nodes are off, except for one that has left
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747"}', values: '1x5 0x25'}
      - {series: 'up{job="rollcall",instance="cn001:7747"}', values: '1x30'}
      - {series: 'up{job="rollcall",instance="cn002:7747"}', values: '0x30'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '1x5 stale'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="cn001:7747"}', values: '0x30'}
      - {series: 'rollcall_left{cluster="tofu",job="rollcall",instance="cn001:7747"}', values: '1x30'}
      - {series: 'rollcall_heads_info{cluster="tofu",job="rollcall",instance="cn001:7747",heads="head1"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RollcallNoDaemonAnswers"}', value: 1}]

  - name: the head node crashes, and a node that has left has missed the end of the head node's announcement
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747"}', values: '1x5 0x25'}
      - {series: 'up{job="rollcall",instance="cn001:7747"}', values: '1x30'}
      - {series: 'up{job="rollcall",instance="cn002:7747"}', values: '1x30'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '1x5 stale'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="cn001:7747"}', values: '0x30'}
      - {series: 'rollcall_left{cluster="tofu",job="rollcall",instance="cn001:7747"}', values: '1x30'}
      - {series: 'rollcall_expected_away_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn001:7747"}', values: '3153600000x30'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="cn002:7747"}', values: '1x5 0x25'}
      - {series: 'rollcall_expected_away_timestamp_seconds{cluster="tofu",job="rollcall",instance="cn002:7747"}', values: '0x30'}
      - {series: 'rollcall_heads_info{cluster="tofu",job="rollcall",instance="cn002:7747",heads="head1"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RollcallHeadsDown"}', value: 1}]

  - name: a node whose name has a domain is off as announced
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747"}', values: '1x30'}
      - {series: 'up{job="rollcall",instance="cn001.hpc.example:7747"}', values: '0x30'}
      - {series: 'up{job="rollcall",instance="cn002.hpc.example:7747"}', values: '0x30'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '1x30'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="head1:7747",node="cn001.hpc.example",state="planned"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RollcallDaemonUnreachable",instance="cn002.hpc.example:7747"}', value: 1}]

  # The head node's kernel keeps the views valid, but only its daemon reports the racks that have no leader.
  - name: the daemon of the only head node is stopped while a rack is off as announced, and then cn102 fails
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747"}', values: '1x5 0x25'}
      - {series: 'up{job="rollcall",instance="cn001:7747"}', values: '1x30'}
      - {series: 'up{job="rollcall",instance="cn101:7747"}', values: '0x30'}
      - {series: 'up{job="rollcall",instance="cn102:7747"}', values: '1x8 0x22'}
      - {series: 'rollcall_leader{cluster="tofu",job="rollcall",instance="head1:7747",level="1"}', values: '1x5 stale'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="head1:7747",node="cn101",state="planned"}', values: '1x5 stale'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="head1:7747",node="cn101"}', values: '3600x5 stale'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="cn001:7747"}', values: '1x30'}
      - {series: 'rollcall_heads_info{cluster="tofu",job="rollcall",instance="cn001:7747",heads="head1"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="RollcallDaemonUnreachable",instance="head1:7747"}', value: 1}
          - {labels: '{alertname="RollcallDaemonUnreachable",instance="cn102:7747"}', value: 1}

  - name: one rail fails in announced outages of rack1 and of a whole cluster, and in rack2 with one announced node
    interval: 1m
    input_series:
      - {series: 'rollcall_finding_info{cluster="tofu",instance="h",code="unreachable",scope="group",groups="rack1",interface="ib0"}', values: '1x10'}
      - {series: 'rollcall_finding_info{cluster="tofu",instance="h",code="unreachable",scope="group",groups="rack2",interface="ib0"}', values: '1x10'}
      - {series: 'rollcall_nodes{cluster="tofu",instance="h"}', values: '5x10'}
      - {series: 'rollcall_members{cluster="tofu",instance="a",group="rack1",state="alive"}', values: '2x10'}
      - {series: 'rollcall_members{cluster="tofu",instance="b",group="rack2",state="alive"}', values: '2x10'}
      - {series: 'rollcall_expected_down{cluster="tofu",instance="a",group="rack1",node="cn101",state="alive"}', values: '1x10'}
      - {series: 'rollcall_expected_down{cluster="tofu",instance="a",group="rack1",node="cn102",state="alive"}', values: '1x10'}
      - {series: 'rollcall_expected_down{cluster="tofu",instance="b",group="rack2",node="cn201",state="alive"}', values: '1x10'}
      - {series: 'rollcall_finding_info{cluster="soba",instance="s",code="unreachable",scope="link",nodes="n1,n2",interface="ib0"}', values: '1x10'}
      - {series: 'rollcall_nodes{cluster="soba",instance="s"}', values: '2x10'}
      - {series: 'rollcall_expected_down{cluster="soba",instance="s",group="rack1",node="n1",state="alive"}', values: '1x10'}
      - {series: 'rollcall_expected_down{cluster="soba",instance="s",group="rack1",node="n2",state="alive"}', values: '1x10'}
    promql_expr_test:
      - expr: count by (alertname, cluster, groups) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{alertname="RollcallDegraded",cluster="tofu",groups="rack2"}', value: 1}]

  - name: the cluster is shut down while one node is switched off
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747"}', values: '1x70'}
      - {series: 'up{job="rollcall",instance="cn001:7747"}', values: '1x70'}
      - {series: 'up{job="rollcall",instance="cn002:7747"}', values: '0x70'}
      - {series: 'rollcall_leader{cluster="tofu",job="rollcall",instance="head1:7747",level="1"}', values: '1x5 stale'}
      - {series: 'rollcall_expected_down{cluster="tofu",job="rollcall",instance="head1:7747",node="cn002",state="planned"}', values: '1x5 stale'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="head1:7747",node="cn002"}', values: '3600x5 stale'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '1x5 0x65'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="cn001:7747"}', values: '1x5 0x65'}
      - {series: 'rollcall_left{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '0x5 1x65'}
      - {series: 'rollcall_left{cluster="tofu",job="rollcall",instance="cn001:7747"}', values: '0x5 1x65'}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 20m}
      - expr: count by (alertname) (ALERTS{alertstate="firing"}) # The announcement has ended.
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RollcallNoDaemonAnswers"}', value: 1}]

  - name: a node returns from an announcement without an end, but does not serve its metrics
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747"}', values: '1x30'}
      - {series: 'up{job="rollcall",instance="cn001:7747"}', values: '0x30'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '1x30'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '2x30'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="g",state="alive"}', values: '1x10 2x20'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="g",state="planned"}', values: '1x10 0x20'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="head1:7747",node="cn001"}', values: '3153600000x10 stale'}
    promql_expr_test:
      - {expr: 'count(ALERTS)', eval_time: 10m}
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RollcallDaemonUnreachable",instance="cn001:7747"}', value: 1}]

  - name: paths between groups fail while rack1 and rack3 are announced
    interval: 1m
    input_series:
      - {series: 'rollcall_finding_info{cluster="tofu",instance="h",code="loss",scope="group_path",groups="rack1,rack2"}', values: '1x10'}
      - {series: 'rollcall_finding_info{cluster="tofu",instance="h",code="loss",scope="group_path",groups="rack1,rack3"}', values: '1x10'}
      - {series: 'rollcall_finding_info{cluster="tofu",instance="h",code="loss",scope="group_path",groups="rack2,rack3"}', values: '1x10'}
      - {series: 'rollcall_members{cluster="tofu",instance="a",group="rack1",state="alive"}', values: '1x10'}
      - {series: 'rollcall_members{cluster="tofu",instance="b",group="rack2",state="alive"}', values: '1x10'}
      - {series: 'rollcall_members{cluster="tofu",instance="c",group="rack3",state="alive"}', values: '1x10'}
      - {series: 'rollcall_expected_down{cluster="tofu",instance="a",group="rack1",node="a",state="alive"}', values: '1x10'}
      - {series: 'rollcall_expected_down{cluster="tofu",instance="c",group="rack3",node="c",state="alive"}', values: '1x10'}
    promql_expr_test:
      - expr: count by (alertname, groups) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="RollcallDegraded",groups="rack1,rack2"}', value: 1}
          - {labels: '{alertname="RollcallDegraded",groups="rack2,rack3"}', value: 1}

  # rack2's leader is not a target. rack1's leader reports that cn001 is alive.
  - name: a node returns from a reboot without its metrics while another group is not reported
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="cn002:7747"}', values: '1x120'}
      - {series: 'up{job="rollcall",instance="cn001:7747"}', values: '1x5 0x115'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="cn002:7747"}', values: '1x120'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="cn002:7747"}', values: '4x120'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn002:7747",group="rack1",state="alive"}', values: '2x5 1x3 2x110'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn002:7747",group="rack1",state="left"}', values: '0x5 1x3 0x110'}
      - {series: 'rollcall_member_state{cluster="tofu",job="rollcall",instance="cn002:7747",node="cn001",state="left"}', values: '_x6 1x3 stale'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 119m
        exp_samples: [{labels: '{alertname="RollcallNodesUnreported"}', value: 1}]

  - name: a rack returns from power saving and answers, and Prometheus loses its route to the rack three minutes later
    interval: 1m
    input_series:
      - {series: 'up{job="rollcall",instance="head1:7747"}', values: '1x120'}
      - {series: 'up{job="rollcall",instance="cn001:7747"}', values: '0x9 1x2 0x110'}
      - {series: 'rollcall_view_valid{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '1x120'}
      - {series: 'rollcall_nodes{cluster="tofu",job="rollcall",instance="head1:7747"}', values: '2x120'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="heads",state="alive"}', values: '1x120'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="head1:7747",group="rack1",state="planned"}', values: '1x9 stale'}
      - {series: 'rollcall_members{cluster="tofu",job="rollcall",instance="cn001:7747",group="rack1",state="alive"}', values: '_x10 1x2 stale'}
      - {series: 'rollcall_expected_down_timestamp_seconds{cluster="tofu",job="rollcall",instance="head1:7747",node="cn001"}', values: '3153600000x9 stale'}
    promql_expr_test:
      - {expr: 'rollcall:excused_nodes', eval_time: 12m}
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 119m
        exp_samples: [{labels: '{alertname="RollcallNodesUnreported"}', value: 1}]

  - name: the path to an announced node fails
    interval: 1m
    input_series:
      - {series: 'rollcall_finding_info{cluster="tofu",instance="h",code="unreachable",scope="path",nodes="cn001,cn002"}', values: '1x10'}
      - {series: 'rollcall_finding_info{cluster="tofu",instance="h",code="unreachable",scope="path",nodes="cn001,cn003"}', values: '1x10'}
      - {series: 'rollcall_expected_down{cluster="tofu",instance="a",group="rack1",node="cn002",state="alive"}', values: '1x10'}
    promql_expr_test:
      - expr: count by (alertname, nodes) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{alertname="RollcallDegraded",nodes="cn001,cn003"}', value: 1}]
