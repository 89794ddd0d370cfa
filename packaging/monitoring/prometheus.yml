global:
  scrape_interval: 5s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # The alerts and the dashboard expect a job whose name starts with "stator", one for each cluster.
  - job_name: stator
    static_configs:
      - targets: ["node1:7401", "node2:7401", "node3:7401"]
