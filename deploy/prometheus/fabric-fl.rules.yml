# Alarms for a site of fabric-fl. The waiting times let a reboot or a renewal of certificates pass.
groups:
  - name: fabric-fl
    interval: 15s
    rules:
      - alert: FabricFLSiteDown
        expr: up{job="fabric-fl"} == 0 or fabric_fl_ledger_reachable == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer, or cannot reach the ledger."
          description: "Run `systemctl status fabric-fl` and `fabric-fl doctor` there."

      - alert: FabricFLJobProblem
        expr: fabric_fl_job_problems > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "At {{ $labels.instance }}, a job fails, holds up a round or has ended too early, a task cannot continue, or assignments.yaml is not valid."
          description: "`fabric-fl doctor` names the problem and its remedy."

      - alert: FabricFLNetworkProblem
        expr: fabric_fl_network_problems > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "`fabric-fl doctor` finds a problem at {{ $labels.instance }}."
          description: "Run it there: it names the remedy."

      - alert: FabricFLNodeBehind
        expr: ledger_blockchain_height{job="fabric-fl"} < on (job, instance) group_left fabric_fl_channel_height offset 5m
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node }} lacks blocks that another peer had five minutes ago."
          description: "`fabric-fl network logs {{ $labels.node }}` shows why it receives none."

      - alert: FabricFLOrdererMissing
        expr: consensus_etcdraft_active_nodes{job="fabric-fl"} < consensus_etcdraft_cluster_size
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node }} knows of only {{ $value }} active orderers; 0 means that it has no leader."
          description: "`fabric-fl network logs {{ $labels.node }}` shows which orderers it cannot reach."

      - alert: FabricFLDiskFilling
        expr: predict_linear(fabric_fl_disk_free_bytes[1d], 7 * 86400) < 0
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "At the last day's rate, the disk of {{ $labels.instance }} is full within a week."
          description: "A full disk stops the peer and the orderer. Free some space, or enlarge the disk."
