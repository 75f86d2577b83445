# Registers each pod as an instance of the service web: see docs/operating/kubernetes.md.
# Set your image, your program in args, the service's name, and the Secret with its token.
# The port and the health path each stand twice: for rollcall, and in the readiness probe.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  replicas: 3
  # rollcall checks on its own schedule, so a ready pod needs a moment more to be listed.
  minReadySeconds: 5
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      # It must cover the drain wait, your program's shutdown, and 5 s more.
      terminationGracePeriodSeconds: 30
      containers:
        - name: web
          image: registry.example.com/shop:1
          command:
            - rollcall
            - run
            - --service=web
            - --id=$(POD_NAME)
            - --address=[$(POD_IP)]:$(PORT) # the brackets allow for IPv6
            - --check=http://localhost:$(PORT)/healthz
            # The program gets SIGTERM only after clients have stopped choosing the pod.
            - --drain-wait=5s
            # Reports a container that was killed as a whole, as for lack of memory, as soon as it restarts.
            - --report-restart
            - --
          args: [/shop, serve]
          env:
            - {name: PORT, value: "8080"}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            # RELEASE.NAMESPACE.svc and the nodes, as the chart's notes print them.
            - name: ROLLCALL_ADDR
              value: rollcall.rollcall.svc,rollcall-0.rollcall-nodes.rollcall.svc,rollcall-1.rollcall-nodes.rollcall.svc,rollcall-2.rollcall-nodes.rollcall.svc
            - name: ROLLCALL_TOKEN
              valueFrom: {secretKeyRef: {name: web-rollcall, key: token}}
          # A rolling update stops an old pod only after a new one has passed this probe.
          readinessProbe:
            httpGet: {path: /healthz, port: 8080}
            periodSeconds: 2
          # Without a request, a busy machine may give the pod too little CPU time for its heartbeats.
          resources:
            requests: {cpu: 100m}
