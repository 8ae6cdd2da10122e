# Alert rules for Prometheus. Adjust the thresholds and durations to your site.
# The manual describes the metrics in docs/reference/metrics.md.
# If a scrape target has its own "cluster", "node" or "group" label, Prometheus renames Rollcall's label, for example to
# exported_cluster. The rules handle both forms, but some alerts then name the target's group.
#
# One cause raises one alert, so several rules exclude what another one reports. Targets are scraped at different times,
# and their samples can contradict each other for a whole scrape interval. The durations allow for intervals up to 1m.
groups:
  - name: rollcall
    rules:
      # The nodes that should be in the view but are not. Virtual clusters are excluded, because they reserve more names
      # than they have VMs, and some VMs may be stopped; their hosts report them instead. Absent nodes that are
      # normally off are subtracted.
      # Only leaders with a valid view count. If two clusters run, each misses the nodes of the other.
      - record: rollcall:missing_nodes
        expr: |
          sum by (cluster, exported_cluster, group) (
            (
              rollcall_members{state=~"gone|quarantined|probation"} unless on (job, instance) rollcall_virtual == 1
                or rollcall_members{state="absent"} and on (job, instance) rollcall_virtual == 0
                or -rollcall_off{state="absent"}
            ) unless on (job, instance) rollcall_view_valid == 0
          ) unless on (cluster, exported_cluster) rollcall_two_clusters == 1

      # The configured nodes, except for those that are off as intended.
      - record: rollcall:wanted_nodes
        expr: |
          max by (cluster, exported_cluster) (rollcall_nodes) - (
            count by (cluster, exported_cluster) (max by (cluster, exported_cluster, node, exported_node) (rollcall_off))
              or 0 * max by (cluster, exported_cluster) (rollcall_nodes)
          )

      # The clusters that miss more than a tenth of those nodes.
      - record: rollcall:many_missing
        expr: sum by (cluster, exported_cluster) (rollcall:missing_nodes) / rollcall:wanted_nodes > 0.1

      # The clusters in which no node has a valid view. Such a cluster raises one alert, and not one for each node.
      - record: rollcall:away
        expr: max by (cluster, exported_cluster) (rollcall_view_valid unless rollcall_left == 1) == 0

      # The clusters that may be away because of announced work. If no daemon answers, the last report applies.
      # A node that has left does not count, because it does not learn that an announcement has ended.
      - record: rollcall:expected_away
        expr: |
          (
            max by (job, cluster, exported_cluster) (rollcall_expected_away_timestamp_seconds unless rollcall_left == 1)
              or rollcall:expected_away
          ) > time()

      # The configured nodes whose state no leader reports. The value is negative while the configuration changes.
      - record: rollcall:unreported_nodes
        expr: |
          min by (cluster, exported_cluster) (rollcall_nodes) - (
            sum by (cluster, exported_cluster) (max by (cluster, exported_cluster, group, exported_group) (sum without (state) (rollcall_members)))
              or 0 * min by (cluster, exported_cluster) (rollcall_nodes)
          )

      # The nodes whose daemon need not answer, as the leaders report them. The names lose their domains. The value is the
      # time until which the excuse holds without a new report: the end of an announcement, or infinity for a node that has
      # left or is normally off. It is 1 for any other node, because that excuse is only that another alert counts it.
      - record: rollcall:reported_excuses
        expr: |
          max without (name) (label_replace(
            max by (cluster, exported_cluster, name) (
              label_replace(
                label_replace(
                  rollcall_expected_down_timestamp_seconds or Inf * (rollcall_member_state{state="left"} or rollcall_off)
                    or rollcall_expected_down or rollcall_member_state,
                  "node", "$1", "exported_node", "(.+)"
                ),
                "name", "$1", "node", "([^.]+).*"
              )
            ),
            "node", "$1", "name", "(.+)"
          ))

      # Reports are missing after a shutdown, or if the cluster leader's daemon is stopped while a rack is off. A node that
      # stays down then keeps its excuse until that time, and RollcallNodesUnreported fires if nothing explains the gap.
      # While a cluster is away, its one alert covers all excuses.
      - record: rollcall:excused_nodes
        expr: |
          rollcall:reported_excuses
            or last_over_time(rollcall:excused_nodes[5m]) > time()
              and on (node) label_replace(up{job="rollcall"} == 0, "node", "$1", "instance", "([^.:]+).*")
              unless on (cluster, exported_cluster) rollcall:unreported_nodes <= 0
            or last_over_time(rollcall:excused_nodes[5m]) and on (cluster, exported_cluster) rollcall:away

      # The nodes that were in the view at their last report, and are announced for a limited time, which is at most 366 days.
      # The value is the end of the announcement, or 0 once the node's group is reported without it. A group that no
      # longer exists is forgotten when no node is unreported.
      - record: rollcall:announced_members
        expr: |
          max by (cluster, exported_cluster, group, node) (
            label_replace(
              label_replace(
                rollcall_expected_down{state=~"alive|stale|suspect|frozen"} * ignoring (state, group, exported_group) group_left ()
                  (rollcall_expected_down_timestamp_seconds <= time() + 366 * 24 * 3600),
                "node", "$1", "exported_node", "(.+)"
              ),
              "group", "$1", "exported_group", "(.+)"
            )
          )
            or 0 * (last_over_time(rollcall:announced_members[5m]) > 0)
              and on (cluster, exported_cluster, group) label_replace(rollcall_members, "group", "$1", "exported_group", "(.+)")
            or last_over_time(rollcall:announced_members[5m]) > time()
              unless on (cluster, exported_cluster) rollcall:unreported_nodes <= 0

      # The targets that do not answer and have no excuse. A target's address must start with the node name, as in cn007:7747.
      - record: rollcall:unreachable
        expr: |
          up{job="rollcall"} == 0 unless on (job, instance) (
            label_replace(up{job="rollcall"}, "node", "$1", "instance", "([^.:]+).*") and on (node) rollcall:excused_nodes
          )

      - alert: RollcallNodesGone
        expr: rollcall:missing_nodes > 0 unless on (cluster, exported_cluster) rollcall:many_missing
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $value }} missing in {{ $labels.group }}"
          description: "Run rollcall view for their names and rollcall events for the reasons. Nodes that left gracefully or are expected to be down are not counted."

      # If no node has a valid view in a cluster without head nodes, all nodes count as missing.
      - alert: RollcallManyNodesMissing
        expr: |
          rollcall:many_missing
            or 1 + rollcall:away unless on (cluster, exported_cluster) (rollcall:expected_away or rollcall_heads_info)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $value | humanizePercentage }} of the nodes are not in the view"
          description: "A switch or the power of a rack may have failed. Run rollcall tree --down to see where. Nodes that left gracefully or are expected to be down are not counted."

      - alert: RollcallHeadsDown
        expr: |
          max by (cluster, exported_cluster, heads) (rollcall_heads_info)
            and on (cluster, exported_cluster) rollcall:away unless on (cluster, exported_cluster) rollcall:expected_away
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: no view is valid, because the head nodes {{ $labels.heads }} are down or cut off"
          description: "The views return with the head nodes. If a head node is running, run rollcall status on it to see what it waits for."

      # The nodes that rollcall:missing_nodes counts are excluded, and so are announced nodes.
      - alert: RollcallNodeCutOff
        expr: |
          rollcall_view_valid == 0 unless rollcall_left == 1
            unless on (cluster, exported_cluster) rollcall:away
            unless on (job, instance) (
              label_replace(rollcall_node_info, "node", "$1", "exported_node", "(.+)") and on (cluster, exported_cluster, node) label_replace(
                rollcall_expected_down or rollcall_member_state{state=~"gone|quarantined|probation|absent"}
                  and on (job, instance) (rollcall_virtual == 0 and rollcall_view_valid == 1) unless ignoring (group, exported_group) rollcall_off,
                "node", "$1", "exported_node", "(.+)"
              )
            )
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $labels.instance }} has no valid view"
          description: "The node is partitioned from the cluster, is waiting to join, or is on a path that loses packets. Run rollcall status on it to see the reason."

      - alert: RollcallDaemonsSilent
        expr: |
          sum by (cluster, exported_cluster, group) (rollcall_members{state="stale"})
            - (count by (cluster, exported_cluster, group) (rollcall_expected_down{state="stale"}) or 0 * sum by (cluster, exported_cluster, group) (rollcall_members)) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $value }} silent daemons in {{ $labels.group }}"
          description: "The kernels of these nodes answer heartbeats, but their daemons are stopped or hung. Run rollcall view -s stale for their names."

      # Only valid views are compared. A node that is partitioned or has left may hold an old view, or a view of an
      # earlier instance with a higher epoch. The offset makes the newest epoch older than every node's last sample.
      - alert: RollcallViewBehind
        expr: |
          max by (cluster, exported_cluster) (rollcall_view_epoch offset 2m and rollcall_view_valid offset 2m == 1)
            - on (cluster, exported_cluster) group_right () (rollcall_view_epoch and rollcall_view_valid == 1) > 0
            unless on (cluster, exported_cluster) rollcall_two_clusters == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $labels.instance }} is {{ $value }} views behind"
          description: "Run rollcall verify to see which view each daemon holds. If it does not list this node, two separate clusters have the same name."

      - alert: RollcallTwoClusters
        expr: max by (cluster, exported_cluster) (rollcall_two_clusters) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: two clusters with this name and key are running"
          description: "Run rollcall status on each founder to see its cluster's identity. Run rollcall shutdown in the cluster that must end, and continue as docs/troubleshoot.md describes."

      - alert: RollcallViewsDisagree
        expr: |
          max by (cluster, exported_cluster) (rollcall_view_hash unless rollcall_view_valid == 0)
              != min by (cluster, exported_cluster) (rollcall_view_hash unless rollcall_view_valid == 0)
            and on (cluster, exported_cluster) max by (cluster, exported_cluster) (rollcall_view_epoch unless rollcall_view_valid == 0)
              == min by (cluster, exported_cluster) (rollcall_view_epoch unless rollcall_view_valid == 0)
            and on (cluster, exported_cluster) max by (cluster, exported_cluster) (rollcall_view_instance unless rollcall_view_valid == 0)
              == min by (cluster, exported_cluster) (rollcall_view_instance unless rollcall_view_valid == 0)
            unless on (cluster, exported_cluster) rollcall_two_clusters == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: nodes hold different views for the same epoch"
          description: "Unless two separate clusters have the same name, this must never happen. Save the output of rollcall verify and rollcall events, and report a bug."

      # If the probes are on, a lost rail gets a finding, and RollcallDegraded names the node or the link.
      - alert: RollcallRailLost
        expr: |
          rollcall_rail_lost_members > 0
            unless on (cluster, exported_cluster) (rollcall_finding_info{interface!=""} or rollcall_finding_info{code="no_interface"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $labels.interface }} of {{ $labels.instance }} does not reach {{ $value }} members"
          description: "The members are still reachable over another interface. Run rollcall status on that node for their names. If it lists the whole group, check that node's own link and the switch."

      # The instance label is dropped, so that a new cluster leader does not restart the alert.
      # An announcement excuses the findings that name its node, and those about groups or a cluster whose nodes are all
      # announced. A finding names at most two nodes or groups.
      - alert: RollcallDegraded
        expr: |
          max by (cluster, exported_cluster, code, scope, nodes, groups, interface, check) (
            (
              label_replace(rollcall_finding_info, "group", "$1", "groups", "([^,]*).*")
                or label_replace(rollcall_finding_info, "group", "$1", "groups", "(?:.*,)?(.*)")
            ) unless on (cluster, exported_cluster, group)
              count by (cluster, exported_cluster, group) (label_replace(rollcall_expected_down, "group", "$1", "exported_group", "(.+)"))
                >= sum by (cluster, exported_cluster, group) (label_replace(rollcall_members, "group", "$1", "exported_group", "(.+)"))
          )
            unless on (cluster, exported_cluster, nodes) (
              (
                label_replace(rollcall_finding_info, "node", "$1", "nodes", "([^,]*).*")
                  or label_replace(rollcall_finding_info, "node", "$1", "nodes", "(?:.*,)?(.*)")
              ) and on (cluster, exported_cluster, node) label_replace(rollcall_expected_down, "node", "$1", "exported_node", "(.+)")
            )
            unless on (cluster, exported_cluster)
              count by (cluster, exported_cluster) (rollcall_expected_down) >= max by (cluster, exported_cluster) (rollcall_nodes)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $labels.scope }}{{ with $labels.nodes }} {{ . }}{{ end }}{{ with $labels.groups }} {{ . }}{{ end }} is degraded: {{ $labels.code }}{{ with $labels.check }} {{ . }}{{ end }}{{ with $labels.interface }} on {{ . }}{{ end }}"
          description: "The fault can stop jobs, although no node was removed. Run rollcall findings -o wide for the evidence and the next thing to check."

      - alert: RollcallUnsteady
        expr: sum by (cluster, exported_cluster) (increase(rollcall_failures_total[1h])) > 30
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $value | printf \"%.0f\" }} failures within an hour"
          description: "Nodes keep failing and rejoining. Run rollcall events to see which nodes and why."

      - alert: RollcallForeignFrames
        expr: sum by (cluster, exported_cluster, instance) (rate(rollcall_frames_total{reason=~"bad_tag|unknown_key"}[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $labels.instance }} receives frames with invalid signatures"
          description: "A link or switch corrupts packets, a node has an old key file, or another cluster uses the same port. Run rollcall key status on the leader to compare the keys, and rollcall ping to test the links."

      - alert: RollcallWarning
        expr: rollcall_warnings > 0 unless rollcall_view_valid == 0 unless rollcall_two_clusters == 1
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $labels.instance }} has {{ $value }} warnings"
          description: "Run rollcall status on the node to see the warnings and how to fix them."

      - alert: RollcallHookFailed
        expr: increase(rollcall_hooks_total{result="failed"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: a hook failed on {{ $labels.instance }}"
          description: "The hook's output is in the log of rollcalld."

      - alert: RollcallMachinesDown
        expr: sum by (cluster, exported_cluster, virtual) (rollcall_machines{state=~"waits|failed"}) > 0 unless on (cluster, exported_cluster) rollcall:away
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $value }} VMs of {{ $labels.virtual }} are not running"
          description: "Run rollcall vc show {{ $labels.virtual }} for their names and the reasons."

      - alert: RollcallMachinesLostData
        expr: sum by (cluster, exported_cluster, virtual) (rollcall_machines_lost_data) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $value }} VMs of {{ $labels.virtual }} have started without their data"
          description: "Run rollcall vc disks, and restore, delete or dismiss their old disks."

      - alert: RollcallMachinesAlone
        expr: sum by (cluster, exported_cluster, virtual) (rollcall_machines_alone) > 0 unless on (cluster, exported_cluster) rollcall:away
        for: 30m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $value }} VMs of {{ $labels.virtual }} cannot be restarted elsewhere if their host fails"
          description: "No other host has capacity for them. Run rollcall vc room to see the free capacity of each host."

      # This rule works only if Prometheus also scrapes the daemons inside the VMs.
      - alert: RollcallMachinesSilent
        expr: |
          sum by (cluster, exported_cluster, virtual) (rollcall_machines{state="runs"}) - on (virtual) group_left () max by (virtual) (
            label_replace(label_replace(rollcall_view_members * rollcall_view_valid, "virtual", "$1", "cluster", "(.+)"), "virtual", "$1", "exported_cluster", "(.+)")
          ) > 0 unless on (cluster, exported_cluster) rollcall:away
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $value }} VMs of {{ $labels.virtual }} are running but are not in its view"
          description: "Run rollcall vc show {{ $labels.virtual }} for their names and reasons."

      - alert: RollcallDaemonUnreachable
        expr: rollcall:unreachable and on (job) rollcall_view_valid == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus"
          description: "The node or rollcalld is down, the path to the node loses packets, or the http setting does not match the scrape target. Run rollcall why with the name of the node."

      # No other alert would notice a fault of these nodes. The gap is explained if a target is about to raise its own alert,
      # or if all unreported members of the view are announced.
      - alert: RollcallNodesUnreported
        expr: |
          rollcall:unreported_nodes > 0 and on (cluster, exported_cluster) rollcall_view_valid == 1
            unless on () (rollcall:unreachable and rollcall:unreachable offset 2m)
            unless on (cluster, exported_cluster) rollcall:expected_away
            unless on (cluster, exported_cluster)
              count by (cluster, exported_cluster) (
                rollcall:announced_members > time()
                  unless on (cluster, exported_cluster, group) label_replace(rollcall_members, "group", "$1", "exported_group", "(.+)")
              ) >= max by (cluster, exported_cluster) (rollcall_view_members and rollcall_view_valid == 1) - (
                  sum by (cluster, exported_cluster) (
                    max by (cluster, exported_cluster, group, exported_group, state) (rollcall_members{state=~"alive|stale|suspect|frozen"})
                  ) or 0 * rollcall:unreported_nodes
                )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: no leader reports {{ $value }} nodes to Prometheus"
          description: "Their faults would raise no alert. Run rollcall tree to see the leaders, and check that each is a scrape target and has the http setting."

      # A node that has left does not count, because it reports nothing about the others.
      - alert: RollcallNoDaemonAnswers
        expr: |
          max by (job) (rollcall:unreachable)
            unless on (job) (up{job="rollcall"} == 1 unless on (job, instance) rollcall_left == 1)
            unless on (job) rollcall:expected_away
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "no Rollcall daemon answers Prometheus"
          description: "All nodes are down, Prometheus is cut off from them, or the http setting does not match the scrape targets. Run rollcall status on a founder."
