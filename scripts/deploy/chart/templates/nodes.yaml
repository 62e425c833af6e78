{{- if lt (int .Values.nodes) 3 }}{{ fail "nodes must be at least 3" }}{{ end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "quorate.nodeLabels" . | nindent 4 }}
spec:
  replicas: {{ .Values.nodes }}
  serviceName: {{ .Release.Name }}-nodes
  # No node is ready without a majority, so all start together. Upgrades still go one by one.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels: {{- include "quorate.nodeLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "quorate.nodeLabels" . | nindent 8 }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- include "quorate.pod" . | nindent 6 }}
      serviceAccountName: {{ .Values.serviceAccountName | default "default" }}
      terminationGracePeriodSeconds: {{ .Values.stopSeconds }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "quorate.nodeLabels" . | nindent 18 }}
      {{- if include "quorate.hasZones" . }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{- include "quorate.nodeLabels" . | nindent 14 }}
      {{- end }}
      containers:
        - name: quorate
          {{- include "quorate.container" . | nindent 10 }}
          args:
            - start
            - --data-dir=/var/lib/quorate/data
            - --certs-dir=/etc/quorate/certs
            - --password-file=/etc/quorate/certs/password
            - --sql-addr=0.0.0.0:26257
            - --rpc-addr=0.0.0.0:26258
            - --http-addr=0.0.0.0:8080
            - --advertise-sql-addr=$(POD).{{ include "quorate.domain" . }}:26257
            - --advertise-rpc-addr=$(POD).{{ include "quorate.domain" . }}:26258
            - --join={{ include "quorate.seeds" . }}
            {{- if include "quorate.hasZones" . }}
            - --locality=zone=$(ZONE)
            {{- end }}
            {{- range .Values.args }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
          envFrom: {{ toJson .Values.envFrom }}
          ports:
            - {name: sql, containerPort: 26257}
            - {name: rpc, containerPort: 26258}
            - {name: https, containerPort: 8080}
          # Kubernetes may delete a pod while another is not ready. The node then waits for that one.
          lifecycle:
            preStop:
              httpGet: {scheme: HTTPS, port: 8080, path: /health/stop}
          livenessProbe:
            httpGet: {scheme: HTTPS, port: https, path: /health/live}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {scheme: HTTPS, port: https, path: /health/ready}
            periodSeconds: 2
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/quorate}
            - {name: certs, mountPath: /etc/quorate/certs, readOnly: true}
            - {name: tmp, mountPath: /tmp}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "quorate.nodeLabels" . | nindent 6 }}
