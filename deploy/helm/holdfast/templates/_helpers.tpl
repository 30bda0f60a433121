{{/* Short enough for the suffixes that a StatefulSet adds to its 63-character labels. */}}
{{- define "holdfast.name" -}}
{{- ternary .Release.Name (printf "%s-holdfast" .Release.Name) (contains "holdfast" .Release.Name) | trunc 43 | trimSuffix "-" -}}
{{- end -}}

{{- define "holdfast.selector" -}}
app.kubernetes.io/name: holdfast
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "holdfast.labels" -}}
{{ include "holdfast.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{- define "holdfast.peerDomain" -}}
{{ include "holdfast.name" . }}-peers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "holdfast.members" -}}
{{- range $index := until (int .Values.bootstrapReplicas) -}}
{{ if $index }},{{ end }}{{ include "holdfast.name" $ }}-data-{{ $index }}.{{ include "holdfast.peerDomain" $ }}:{{ $.Values.ports.peer }}
{{- end -}}
{{- end -}}

{{/* Not empty unless the Job is disabled. `helm upgrade --reuse-values` from an earlier chart has no `rollout`. */}}
{{- define "holdfast.hasRollout" -}}
{{- if dig "enabled" true (default dict .Values.rollout) }}true{{ end -}}
{{- end -}}

{{/* The Services and disruption budgets must not select the pod of a Job. */}}
{{- define "holdfast.jobPodMetadata" -}}
labels:
  app.kubernetes.io/name: holdfast-rollout
  app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- if .Values.istio.enabled }}
annotations:
  # An ordinary sidecar would keep the Job from completing.
  sidecar.istio.io/nativeSidecar: 'true'
{{- end }}
{{- end -}}

{{/* Not empty if the installed client Service selects data pods, and the gateways that replace them are not all ready. */}}
{{- define "holdfast.awaitsGateways" -}}
{{- $name := include "holdfast.name" . -}}
{{- $service := lookup "v1" "Service" .Release.Namespace $name -}}
{{- if and $service (ne (dig "spec" "selector" "app.kubernetes.io/component" "" $service) "gateway") -}}
{{- $gateways := lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-gateway" $name) -}}
{{- if lt (int (dig "status" "readyReplicas" 0 $gateways)) (int .Values.gateway.replicas) }}true{{ end -}}
{{- end -}}
{{- end -}}

{{- define "holdfast.config" -}}
{{ toYaml (default dict .Values.config) }}
{{- end -}}

{{- define "holdfast.podSettings" -}}
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
securityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- end -}}

{{- define "holdfast.image" -}}
{{ printf "%s:%v" .Values.image.repository (default .Chart.AppVersion .Values.image.tag) }}
{{- end -}}

{{- define "holdfast.containerSettings" -}}
image: {{ include "holdfast.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end -}}

{{- define "holdfast.nodeVariables" -}}
- name: HOLDFAST_NODE_ID
  valueFrom: { fieldRef: { fieldPath: metadata.name } }
# Empty, and ignored, unless Kubernetes copies the label from the pod's node.
- name: HOLDFAST_ZONE
  valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
- { name: HOLDFAST_IDLE_WHEN_REMOVED, value: 'true' }
- { name: HOLDFAST_ADVERTISE_HOST, value: "$(HOLDFAST_NODE_ID).{{ include "holdfast.peerDomain" $ }}" }
- { name: HOLDFAST_MEMBERS, value: {{ include "holdfast.members" $ | quote }} }
- { name: HOLDFAST_CONFIG, value: /etc/holdfast/config/holdfast.yaml }
- { name: HOLDFAST_PASSWORD_FILE, value: /etc/holdfast/auth/password }
- { name: HOLDFAST_DRAIN_TIMEOUT, value: "{{ $.Values.drain.timeoutSeconds }}s" }
{{- range $port, $number := $.Values.ports }}
- { name: HOLDFAST_{{ upper $port }}_PORT, value: {{ $number | quote }} }
{{- end }}
{{- if $.Values.peerTlsSecret }}
- { name: HOLDFAST_PEER_TLS_DIR, value: /etc/holdfast/peers }
{{- end }}
{{- include "holdfast.clientTlsVariables" $ | nindent 0 }}
{{- with $.Values.env }}{{ toYaml . | nindent 0 }}{{ end }}
{{- end -}}

{{- define "holdfast.nodeMounts" -}}
- { name: data, mountPath: /var/lib/holdfast }
- { name: tmp, mountPath: /tmp }
- { name: config, mountPath: /etc/holdfast/config, readOnly: true }
- { name: auth, mountPath: /etc/holdfast/auth, readOnly: true }
{{- if $.Values.peerTlsSecret }}
- { name: peers, mountPath: /etc/holdfast/peers, readOnly: true }
{{- end }}
{{- include "holdfast.clientTlsMounts" $ | nindent 0 }}
{{- with $.Values.extraVolumeMounts }}{{ toYaml . | nindent 0 }}{{ end }}
{{- end -}}

{{- define "holdfast.clientTlsVariables" -}}
{{- if .Values.clientTlsSecret }}
- { name: HOLDFAST_CLIENT_TLS_DIR, value: /etc/holdfast/client-tls }
{{- end }}
{{- if .Values.clientCaSecret }}
- { name: HOLDFAST_CLIENT_CA_FILE, value: /etc/holdfast/client-ca/ca.crt }
{{- end }}
{{- end -}}

{{- define "holdfast.clientTlsMounts" -}}
{{- if .Values.clientTlsSecret }}
- { name: client-tls, mountPath: /etc/holdfast/client-tls, readOnly: true }
{{- end }}
{{- if .Values.clientCaSecret }}
- { name: client-ca, mountPath: /etc/holdfast/client-ca, readOnly: true }
{{- end }}
{{- end -}}

{{- define "holdfast.clientTlsVolumes" -}}
{{- with .Values.clientTlsSecret }}
- { name: client-tls, secret: { secretName: {{ . | quote }}, defaultMode: 288 } }
{{- end }}
{{- with .Values.clientCaSecret }}
- { name: client-ca, secret: { secretName: {{ . | quote }}, defaultMode: 288 } }
{{- end }}
{{- end -}}

{{/*
Changes whenever a Secret changes that nodes read only at startup. They reload certificates by themselves.
It holds versions, not contents, because more users can read a pod than a Secret.
*/}}
{{- define "holdfast.secretVersions" -}}
{{- $names := list .Values.auth.existingSecret -}}
{{- range .Values.env }}{{ $names = append $names (dig "valueFrom" "secretKeyRef" "name" "" .) }}{{ end -}}
{{- range .Values.envFrom }}{{ $names = append $names (dig "secretRef" "name" "" .) }}{{ end -}}
{{- range compact $names -}}
{{ . }}={{ dig "metadata" "resourceVersion" "" (lookup "v1" "Secret" $.Release.Namespace .) }};
{{- end -}}
{{- end -}}

{{- define "holdfast.validate" -}}
{{- if not .Values.image.repository }}{{ fail "set image.repository to an image built from deploy/docker/Dockerfile" }}{{ end -}}
{{- if eq (empty .Values.auth.existingSecret) (empty .Values.auth.password) }}{{ fail "set exactly one of auth.existingSecret and auth.password" }}{{ end -}}
{{- if or (lt (int .Values.bootstrapReplicas) 1) (lt (int .Values.data.replicas) (int .Values.bootstrapReplicas)) }}{{ fail "bootstrapReplicas must be from 1 to data.replicas" }}{{ end -}}
{{- if not (has .Values.antiAffinity (list "required" "preferred")) }}{{ fail "antiAffinity must be required or preferred" }}{{ end -}}
{{- if not (kindIs "bool" (default false .Values.maintenance)) }}{{ fail "maintenance must be true or false" }}{{ end -}}
{{- range $key, $value := .Values.restore -}}
{{- if not (has $key (list "from" "at" "name" "cluster")) }}{{ fail (printf "restore.%s is unknown: use from, at, name or cluster" $key) }}{{ end -}}
{{- if kindIs "float64" $value }}{{ fail (printf "restore.%s must be in quotes, because YAML reads it as a number" $key) }}{{ end -}}
{{- if and $value (not $.Values.restore.from) }}{{ fail (printf "restore.%s requires restore.from" $key) }}{{ end -}}
{{- end -}}
{{- if gt (int .Values.drain.timeoutSeconds) 60 }}{{ fail "drain.timeoutSeconds must be at most 60" }}{{ end -}}
{{- end -}}
