scrape_configs:
  - job_name: web
    http_sd_configs:
      - url: http://rollcall.example:7700/v1/sd/prometheus?service=web&state=alive,held
        refresh_interval: 1s
    relabel_configs:
      - source_labels: [__meta_rollcall_id]
        target_label: instance
