# An example configuration. Each cluster needs a job of its own, whose name contains "ringleader".
global:
  scrape_interval: 15s
  evaluation_interval: 30s

rule_files:
  - recording-rules.yml
  - alert-rules.yml

scrape_configs:
  - job_name: ringleader
    # For a cluster with `credentials`: the id of an access key, and the output of `ringleader password`.
    # basic_auth: {username: admin, password_file: monitoring.password}
    static_configs:
      # The API address of every node and router. These are the nodes of `ringleader dev`.
      - targets: ["127.0.0.1:8000", "127.0.0.1:8001", "127.0.0.1:8002"]
