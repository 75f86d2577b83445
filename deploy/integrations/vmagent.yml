global:
  scrape_interval: 5s
scrape_configs:
  - job_name: http_sd # with -promscrape.httpSDCheckInterval=1s
    http_sd_configs:
      - url: http://rollcall.example:7700/v1/sd/prometheus?service=web&state=alive,held
  - job_name: consul_sd # with -promscrape.consulSDCheckInterval=1s
    consul_sd_configs:
      - server: rollcall.example:8500
        services: [web]
    relabel_configs:
      - {action: keep, source_labels: [__meta_consul_health], regex: passing}
  - job_name: dns_sd # with -promscrape.dnsSDCheckInterval=1s
    dns_sd_configs:
      - names: [_web._tcp.service.rollcall.]
