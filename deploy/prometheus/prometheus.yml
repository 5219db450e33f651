# Scrapes one site of fabric-fl. `fabric-fl participant prometheus FOLDER` writes this file, the rules and the token.
rule_files:
  - fabric-fl.rules.yml

scrape_configs:
  - job_name: fabric-fl
    scrape_interval: 15s
    authorization:
      credentials_file: fabric-fl.token
    # From another machine, also set `scheme: https`, and your company's authority as `tls_config: {ca_file: …}`.
    static_configs:
      - targets: ["127.0.0.1:9686"]
