apiVersion: v2
name: rollcall
description: A presence and liveness registry
type: application
version: 0.1.0
kubeVersion: ">=1.30.0-0" # for the sleep action of preStop
home: https://github.com/rollcall/rollcall
