# For `promtool test rules`: the site "sick" has every fault from the start, and the site "well" has none.
rule_files: [../../deploy/prometheus/fabric-fl.rules.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="fabric-fl",instance="sick"}', values: 0x400}
      - {series: 'up{job="fabric-fl",instance="well"}', values: 1x400}
      - {series: 'up{job="another",instance="well"}', values: 0x400}
      - {series: 'fabric_fl_job_problems{job="fabric-fl",instance="sick"}', values: 1x400}
      - {series: 'fabric_fl_job_problems{job="fabric-fl",instance="well"}', values: 0x400}
      - {series: 'fabric_fl_network_problems{job="fabric-fl",instance="sick"}', values: 2x400}
      - {series: 'fabric_fl_network_problems{job="fabric-fl",instance="well"}', values: 0x400}
      - {series: 'fabric_fl_channel_height{job="fabric-fl",instance="sick"}', values: 10+5x400}
      - {series: 'fabric_fl_channel_height{job="fabric-fl",instance="well"}', values: 10+5x400}
      - {series: 'ledger_blockchain_height{job="fabric-fl",instance="sick",node="peer"}', values: 10x400}
      - {series: 'ledger_blockchain_height{job="fabric-fl",instance="well",node="peer"}', values: 8+5x400}
      - {series: 'consensus_etcdraft_cluster_size{job="fabric-fl",instance="sick",node="orderer"}', values: 3x400}
      - {series: 'consensus_etcdraft_cluster_size{job="fabric-fl",instance="well",node="orderer"}', values: 3x400}
      - {series: 'consensus_etcdraft_active_nodes{job="fabric-fl",instance="sick",node="orderer"}', values: 2x400}
      - {series: 'consensus_etcdraft_active_nodes{job="fabric-fl",instance="well",node="orderer"}', values: 3x400}
      # A week has 10,080 minutes.
      - {series: 'fabric_fl_disk_free_bytes{job="fabric-fl",instance="sick"}', values: 9000-1x400}
      - {series: 'fabric_fl_disk_free_bytes{job="fabric-fl",instance="well"}', values: 12000-1x400}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertstate="firing"})
        eval_time: 390m
        exp_samples: [{labels: '{instance="sick"}', value: 6}]
