# Only the replica that holds the lock "scheduler" runs the program: see docs/operating/kubernetes.md.
# Set your image, your program in args, the lock's name, and the Secret with its token.
#
# Do not add a probe of the program. A standby does not run it, so the probe would restart that pod
# or block a rolling update. To detect a hung program, give --check to rollcall lock.
#
# For the same reason, a rolling update cannot tell that the new program crashes: an incident does.
# While rollcall has no quorum, no replica works.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: scheduler
spec:
  replicas: 2
  minReadySeconds: 10 # a refused token then stops a rolling update
  selector:
    matchLabels: {app: scheduler}
  template:
    metadata:
      labels: {app: scheduler}
    spec:
      # The standby waits on another machine, if there is one.
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {app: scheduler}
          matchLabelKeys: [pod-template-hash]
      containers:
        - name: scheduler
          image: registry.example.com/shop:1
          # If the lock is lost, rollcall stops the program and exits. The restarted container is a standby.
          command: [rollcall, lock, scheduler, --]
          args: [/shop, schedule]
          env:
            # RELEASE.NAMESPACE.svc and the nodes, as the chart's notes print them.
            - name: ROLLCALL_ADDR
              value: rollcall.rollcall.svc,rollcall-0.rollcall-nodes.rollcall.svc,rollcall-1.rollcall-nodes.rollcall.svc,rollcall-2.rollcall-nodes.rollcall.svc
            - name: ROLLCALL_TOKEN
              valueFrom: {secretKeyRef: {name: scheduler-rollcall, key: token}}
          # Without a request, a busy machine may give the pod too little CPU time for its heartbeats.
          resources:
            requests: {cpu: 100m}
