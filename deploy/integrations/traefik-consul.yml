serversTransport:
  forwardingTimeouts: {dialTimeout: 1s} # a stopped container does not even refuse connections
providers:
  consulCatalog:
    watch: true
    stale: true
    exposedByDefault: false # only instances with the tag traefik.enable=true
    endpoint:
      address: rollcall.example:8500
      # With a secret:
      #scheme: https
      #token: READER_TOKEN
      #tls: {ca: ca.pem}
