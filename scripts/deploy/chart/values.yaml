# docs/operating/installing.md explains how to build the image and the secret.
image: quorate:0.17.0
imagePullSecrets: []

# Three or more. Decommission the last node before you lower this.
nodes: 3

# A secret with ca.crt, node.crt, node.key, metrics.token and password. Default: RELEASE-certs.
secret: ""

# Spread the pods over zones, and the replicas of each range too. This needs Kubernetes 1.35, which
# gives a pod the zone of its machine as a label; "auto" is true from there on. Without it, only the
# machines differ.
zones: auto

storage:
  size: 100Gi
  className: ""

# A node sizes its caches by the memory limit.
resources:
  requests: {cpu: 2, memory: 8Gi}
  limits: {memory: 8Gi}

# How long a restarted node has to be ready before the next one stops.
minReadySeconds: 30

# How long a deleted pod may take to stop. It waits while some range needs it for its majority,
# and then needs up to a minute.
stopSeconds: 600

clusterDomain: cluster.local
serviceAccountName: ""
nodeSelector: {}
tolerations: []
podAnnotations: {}

# Further flags of `quorate start`, and sources of variables such as those for backups.
args: []
envFrom: []
