scrape_configs:
  - job_name: http_sd # with -promscrape.httpSDCheckInterval=1s
    http_sd_configs:
      - url: https://rollcall.example:7700/v1/sd/prometheus?service=web&state=alive,held
        authorization: {credentials_file: reader.token}
        tls_config: {ca_file: ca.pem}
  - job_name: consul_sd # with -promscrape.consulSDCheckInterval=1s
    consul_sd_configs:
      - server: https://rollcall.example:8500
        services: [web]
        authorization: {credentials_file: reader.token}
        tls_config: {ca_file: ca.pem}
    relabel_configs:
      - {action: keep, source_labels: [__meta_consul_health], regex: passing}
