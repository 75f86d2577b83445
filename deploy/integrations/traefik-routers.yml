http:
  routers:
    web:
      rule: Host(`www.example.com`)
      service: web@http
      middlewares: [retry]
  middlewares:
    retry: # tries another instance if one refuses the connection
      retry: {attempts: 3}
