{{- $name := include "holdfast.name" . }}
{{- range $component := list "data" "gateway" }}
{{- $nodes := get $.Values $component }}
{{- if gt (int $nodes.replicas) 0 }}
{{- $isIdle := and $.Values.maintenance (eq $component "data") }}
{{- $restores := and ($.Values.restore).from (eq $component "data") (not $isIdle) }}
{{- $selector := printf "%s\napp.kubernetes.io/component: %s" (include "holdfast.selector" $) $component }}
{{- $resources := deepCopy (default dict $nodes.resources) }}
{{- $memory := dig "requests" "memory" "" $resources }}
{{- if and $memory $.Values.limitMemory (not (dig "max-memory" "" (default dict $.Values.config))) }}
{{- $resources = merge $resources (dict "limits" (dict "memory" $memory)) }}
{{- end }}
{{- /* The API server normalises quantities, so only integers with the same unit are compared. It refuses other changes itself. */}}
{{- $set := printf "%s-%s" $name $component }}
{{- range dig "spec" "volumeClaimTemplates" list (lookup "apps/v1" "StatefulSet" $.Release.Namespace $set) }}
{{- $size := .spec.resources.requests.storage }}
{{- $wanted := toString $nodes.storage }}
{{- if and (ne $size $wanted) (eq (trimAll "0123456789" $size) (trimAll "0123456789" $wanted)) }}
{{- fail (printf `nothing was changed: %s.storage is %s, and a StatefulSet cannot resize its volumes. To expand them, run this, which restarts no pod, and repeat the upgrade: kubectl get pvc --namespace %s --selector app.kubernetes.io/name=holdfast,app.kubernetes.io/instance=%s,app.kubernetes.io/component=%s --output name | xargs kubectl patch --namespace %s --patch '{"spec":{"resources":{"requests":{"storage":"%s"}}}}' && kubectl delete statefulset --namespace %s %s --cascade=orphan` $component $size $.Release.Namespace $.Release.Name $component $.Release.Namespace $wanted $.Release.Namespace $set) }}
{{- end }}
{{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}-{{ $component }}
  labels: {{- include "holdfast.labels" $ | nindent 4 }}
spec:
  # A group has three replicas however many pods there are.
  maxUnavailable: 1
  selector:
    matchLabels: {{- $selector | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}-{{ $component }}
  labels: {{- include "holdfast.labels" $ | nindent 4 }}
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ if and $.Values.maintenance (eq $component "gateway") }}0{{ else }}{{ $nodes.replicas }}{{ end }}
  # Bootstrap, and recovery from a full stop, need several pods before any is ready.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  {{- if and (eq $component "data") (include "holdfast.hasRollout" $) }}
  # The rollout Job replaces the pods. The null removes the default that an installed StatefulSet has stored.
  updateStrategy: { type: OnDelete, rollingUpdate: null }
  {{- end }}
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- $selector | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: holdfast
        checksum/config: {{ list (include "holdfast.config" $) $.Values.auth | toJson | sha256sum | quote }}
        checksum/secrets: {{ include "holdfast.secretVersions" $ | sha256sum | quote }}
        {{- if $isIdle }}
        holdfast/maintenance: 'true'
        {{- end }}
        {{- if $.Values.istio.enabled }}
        # Nodes detect a crashed peer by its closed connection, which a sidecar would delay.
        traffic.sidecar.istio.io/excludeInboundPorts: {{ $.Values.ports.peer | quote }}
        traffic.sidecar.istio.io/excludeOutboundPorts: {{ $.Values.ports.peer | quote }}
        {{- end }}
        {{- with $.Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- with $.Values.serviceAccountName }}
      serviceAccountName: {{ . | quote }}
      {{- else }}
      automountServiceAccountToken: false
      {{- end }}
      terminationGracePeriodSeconds: {{ add $.Values.drain.delaySeconds $.Values.drain.timeoutSeconds 25 }}
      {{- include "holdfast.podSettings" $ | nindent 6 }}
      affinity:
        podAntiAffinity:
          {{- if eq $.Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- $selector | nindent 18 }}
          {{- end }}
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
            - weight: 100
              podAffinityTerm:
                topologyKey: {{ . }}
                labelSelector:
                  matchLabels: {{- $selector | nindent 20 }}
            {{- end }}
      {{- if or $.Values.chownVolume $.Values.initContainers $restores }}
      initContainers:
        {{- if $.Values.chownVolume }}
        - name: chown-volume
          image: {{ include "holdfast.image" $ | quote }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command: [chown, '1000:1000', /var/lib/holdfast]
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL], add: [CHOWN] }
          resources: {{ toJson $resources }}
          volumeMounts: [{ name: data, mountPath: /var/lib/holdfast }]
        {{- end }}
        {{- with $.Values.initContainers }}{{ toYaml . | nindent 8 }}{{ end }}
        {{- if $restores }}
        - name: restore
          {{- include "holdfast.containerSettings" $ | nindent 10 }}
          command: [node, /etc/holdfast/config/restore.mjs]
          args:
            {{- range $flag, $value := $.Values.restore }}
            {{- if $value }}
            - {{ printf "--%s=%v" $flag $value | quote }}
            {{- end }}
            {{- end }}
          env:
            - { name: RESTORE_STATEFUL_SET, value: {{ $set }} }
            - { name: RESTORE_REPLICAS, value: {{ $nodes.replicas | quote }} }
            - { name: RESTORE_PEER_DOMAIN, value: {{ include "holdfast.peerDomain" $ }} }
            {{- include "holdfast.nodeVariables" $ | nindent 12 }}
          envFrom: {{ toJson $.Values.envFrom }}
          resources: {{ toJson $resources }}
          volumeMounts: {{- include "holdfast.nodeMounts" $ | nindent 12 }}
        {{- end }}
      {{- end }}
      containers:
        - name: holdfast
          {{- include "holdfast.containerSettings" $ | nindent 10 }}
          env: {{- include "holdfast.nodeVariables" $ | nindent 12 }}
          envFrom: {{ toJson $.Values.envFrom }}
          ports:
            {{- range $port, $number := $.Values.ports }}
            - { name: {{ $port }}, containerPort: {{ $number }} }
            {{- end }}
          {{- if $isIdle }}
          # The pod stays unready, and the data directory is free for offline commands.
          command: [sh, -c, 'trap "exit 0" TERM; echo "maintenance mode: the node is stopped"; sleep infinity & wait']
          {{- else }}
          args: [start{{ if eq $component "gateway" }}, --gateway-only{{ end }}]
          # Startup and liveness ignore quorum: a restart cannot restore it.
          startupProbe:
            httpGet: { path: /livez, port: livez }
            {{- toYaml $.Values.probes.startup | nindent 12 }}
          livenessProbe:
            httpGet: { path: /livez, port: livez }
            {{- /* A stalled process cannot drain. The default is here for upgrades with --reuse-values. */}}
            {{- merge (dict) (default dict $.Values.probes.liveness) (dict "terminationGracePeriodSeconds" 2) | toYaml | nindent 12 }}
          lifecycle:
            preStop:
              exec: { command: [sleep, {{ $.Values.drain.delaySeconds | quote }}] }
          {{- end }}
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            {{- toYaml $.Values.probes.readiness | nindent 12 }}
          resources: {{ toJson $resources }}
          volumeMounts: {{- include "holdfast.nodeMounts" $ | nindent 12 }}
      volumes:
        - { name: tmp, emptyDir: {} }
        - { name: config, configMap: { name: {{ $name }} } }
        - { name: auth, secret: { secretName: {{ default $name $.Values.auth.existingSecret | quote }}, defaultMode: 288 } }
        {{- with $.Values.peerTlsSecret }}
        - { name: peers, secret: { secretName: {{ . | quote }}, defaultMode: 288 } }
        {{- end }}
        {{- include "holdfast.clientTlsVolumes" $ | nindent 8 }}
        {{- with $.Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.Values.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests: { storage: {{ $nodes.storage | quote }} }
{{- end }}
{{- end }}
