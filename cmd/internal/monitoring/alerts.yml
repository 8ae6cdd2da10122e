# Alert rules for Prometheus. Thresholds and times are meant to be changed; README.md beside this file has the metrics.
# Where targets have a label "cluster" or "node" of their own, Prometheus calls Rollcall's exported_cluster and
# exported_node: the rules know both.
groups:
  - name: rollcall
    rules:
      # Who should be in the view and is not. Of a virtual cluster the hosts know that: it has names for more machines
      # than there are, and some may be stopped. Daemons before rollcall_virtual do not say whether they are of one.
      - record: rollcall:missing_nodes
        expr: |
          sum by (cluster, exported_cluster, group) (
            rollcall_members{state=~"gone|quarantined|probation"} unless on (job, instance) rollcall_virtual == 1
              or rollcall_members{state="absent"} and on (job, instance) rollcall_virtual == 0
          )

      - alert: RollcallNodesGone
        expr: rollcall:missing_nodes > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $value }} missing in {{ $labels.group }}"
          description: "rollcall view has their names, rollcall events the reasons. Who is down by order does not count."

      # All are missing where nobody has a valid view any more.
      - alert: RollcallManyNodesMissing
        expr: |
          sum by (cluster, exported_cluster) (rollcall:missing_nodes) / max by (cluster, exported_cluster) (rollcall_nodes) > 0.1
            or 1 + (max by (cluster, exported_cluster) (rollcall_view_members * rollcall_view_valid unless rollcall_left == 1) == 0)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $value | humanizePercentage }} of the nodes are not in the view"
          description: "A switch or the power of several racks may have failed. rollcall tree --down shows where. Who is down by order does not count."

      - alert: RollcallNodeCutOff
        expr: |
          rollcall_view_valid == 0 unless rollcall_left == 1
            unless on (job, instance) (
              label_replace(rollcall_node_info, "node", "$1", "exported_node", "(.+)")
                and on (cluster, exported_cluster, node) label_replace(rollcall_expected_down, "node", "$1", "exported_node", "(.+)")
            )
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $labels.instance }} has no valid view"
          description: "It is cut off from the others, or waits to come in. rollcall status on it says what it waits for."

      - alert: RollcallDaemonsSilent
        expr: |
          sum by (cluster, exported_cluster, group) (rollcall_members{state="stale"})
            - (count by (cluster, exported_cluster, group) (rollcall_expected_down{state="stale"}) or 0 * sum by (cluster, exported_cluster, group) (rollcall_members)) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $value }} silent daemons in {{ $labels.group }}"
          description: "The kernels of these nodes answer, their daemons do not. rollcall view -s stale has their names."

      # Who is cut off or left may hold a view of long ago, or of an earlier instance with higher numbers.
      - alert: RollcallViewBehind
        expr: |
          max by (cluster, exported_cluster) (rollcall_view_epoch and rollcall_view_valid == 1) - on (cluster, exported_cluster) group_right ()
            (rollcall_view_epoch and rollcall_view_valid == 1) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $labels.instance }} is {{ $value }} views behind"
          description: "rollcall verify asks every daemon which view it holds."

      - alert: RollcallViewsDisagree
        expr: |
          max by (cluster, exported_cluster) (rollcall_view_hash unless rollcall_view_valid == 0)
              != min by (cluster, exported_cluster) (rollcall_view_hash unless rollcall_view_valid == 0)
            and on (cluster, exported_cluster) max by (cluster, exported_cluster) (rollcall_view_epoch unless rollcall_view_valid == 0)
              == min by (cluster, exported_cluster) (rollcall_view_epoch unless rollcall_view_valid == 0)
            and on (cluster, exported_cluster) max by (cluster, exported_cluster) (rollcall_view_instance unless rollcall_view_valid == 0)
              == min by (cluster, exported_cluster) (rollcall_view_instance unless rollcall_view_valid == 0)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: nodes hold different views under one number"
          description: "This must never happen. Save what rollcall verify and rollcall events say, and report it."

      - alert: RollcallRailLost
        expr: rollcall_rail_lost_members > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $labels.interface }} of {{ $labels.instance }} does not reach {{ $value }} members"
          description: "Another interface still does. rollcall status on that node names them."

      # A node that is rebooted by order makes two views, and changes the numbers of those who are down by order twice.
      - alert: RollcallUnsteady
        expr: |
          max by (cluster, exported_cluster) (changes(rollcall_view_epoch[1h]))
            - (sum by (cluster, exported_cluster) (changes(rollcall_members{state=~"left|planned"}[1h])) or 0 * max by (cluster, exported_cluster) (rollcall_view_epoch)) > 60
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $value }} new views within an hour"
          description: "Nodes come and go, one after another. rollcall events says which, and why."

      - alert: RollcallForeignFrames
        expr: sum by (cluster, exported_cluster, instance) (rate(rollcall_frames_total{reason=~"bad_tag|unknown_key"}[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $labels.instance }} is sent frames that are signed with another key"
          description: "A node has an old key file, or another cluster uses the same port."

      - alert: RollcallWarning
        expr: rollcall_warnings > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $labels.instance }} has {{ $value }} warnings"
          description: "rollcall status on it says what keeps a promise from holding there, and what to do."

      - alert: RollcallHookFailed
        expr: increase(rollcall_hooks_total{result="failed"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: a hook failed on {{ $labels.instance }}"
          description: "The log of rollcalld has what it said."

      - alert: RollcallMachinesDown
        expr: sum by (cluster, exported_cluster, virtual) (rollcall_machines{state=~"waits|failed"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $value }} machines of {{ $labels.virtual }} do not run"
          description: "rollcall vc show has their names, and why."

      - alert: RollcallMachinesAlone
        expr: sum by (cluster, exported_cluster, virtual) (rollcall_machines_alone) > 0
        for: 30m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $value }} machines of {{ $labels.virtual }} have nowhere to go if their host fails"
          description: "The other hosts have no room for them. rollcall vc room shows what each has left."

      # Where Prometheus reads the machines, too.
      - alert: RollcallMachinesSilent
        expr: |
          sum by (cluster, exported_cluster, virtual) (rollcall_machines{state="runs"}) - on (virtual) group_left () max by (virtual) (
            label_replace(label_replace(rollcall_view_members * rollcall_view_valid, "virtual", "$1", "cluster", "(.+)"), "virtual", "$1", "exported_cluster", "(.+)")
          ) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.exported_cluster }}/{{ . }}{{ end }}: {{ $value }} machines of {{ $labels.virtual }} run, and are not in its view"
          description: "rollcall vc show has their names, and what their consoles say."

      # Whether a node is down by order is known where the target begins with the node's name, as cn007:7747 does.
      - alert: RollcallDaemonUnreachable
        expr: |
          up{job="rollcall"} == 0 unless on (job, instance) (
            label_replace(up{job="rollcall"}, "node", "$1", "instance", "([^.:]+).*")
              and on (node) label_replace(rollcall_expected_down or rollcall_member_state{state="left"}, "node", "$1", "exported_node", "(.+)")
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus"
          description: "Its node is down, or rollcalld, or the address of the key http is another."
