serversTransport:
  forwardingTimeouts: {dialTimeout: 1s} # a stopped container does not even refuse connections
providers:
  consulCatalog:
    watch: true
    stale: true
    exposedByDefault: false # only instances with the tag traefik.enable=true
    endpoint:
      address: 127.0.0.1:8500
      # Only for a node with a secret, in place of the agent:
      #scheme: https
      #token: READER_TOKEN
      #tls: {ca: ca.pem}
