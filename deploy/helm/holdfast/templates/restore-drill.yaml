{{- /* `helm upgrade --reuse-values` from an earlier chart has no `restoreDrill`. */}}
{{- $drill := default dict .Values.restoreDrill }}
{{- if $drill.schedule }}
{{- $name := include "holdfast.name" . }}
{{- $env := default .Values.env $drill.env }}
{{- $envFrom := default .Values.envFrom $drill.envFrom }}
{{- if not (or $drill.from (dig "backup-to" "" (default dict .Values.config)) $env $envFrom) }}
{{- fail "restoreDrill.schedule requires restoreDrill.from or config.backup-to" }}
{{- end }}
{{- $resources := deepCopy (default (default dict .Values.data.resources) $drill.resources) }}
{{- $memory := dig "requests" "memory" "" $resources }}
{{- if and $memory .Values.limitMemory }}
{{- $resources = merge $resources (dict "limits" (dict "memory" $memory)) }}
{{- end }}
{{- $extraVolumes := list }}
{{- range .Values.extraVolumes }}{{ $extraVolumes = append $extraVolumes .name }}{{ end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-drill
  labels: {{- include "holdfast.labels" . | nindent 4 }}
  annotations:
    # Argo CD would count a failed drill against the application's health, and so fail the sync that repairs its cause.
    argocd.argoproj.io/ignore-healthcheck: 'true'
spec:
  schedule: {{ $drill.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # Damage does not go away, and a failed Job is the signal.
      backoffLimit: 0
      # No drill starts while another is active, so a pod that stays Pending would otherwise end all later ones.
      activeDeadlineSeconds: {{ mul (int (default 12 $drill.deadlineHours)) 3600 }}
      template:
        metadata:
          # The Services and disruption budgets must not select this pod.
          labels:
            app.kubernetes.io/name: holdfast-restore-drill
            app.kubernetes.io/instance: {{ .Release.Name | quote }}
          annotations:
            {{- if .Values.istio.enabled }}
            # An ordinary sidecar would keep the Job from completing.
            sidecar.istio.io/nativeSidecar: 'true'
            {{- end }}
            {{- with .Values.podAnnotations }}{{ toYaml . | nindent 12 }}{{ end }}
        spec:
          restartPolicy: Never
          {{- with default .Values.serviceAccountName $drill.serviceAccountName }}
          serviceAccountName: {{ . | quote }}
          {{- else }}
          automountServiceAccountToken: false
          {{- end }}
          {{- include "holdfast.podSettings" . | nindent 10 }}
          containers:
            - name: drill
              {{- include "holdfast.containerSettings" . | nindent 14 }}
              args:
                - drill
                - restore
                - --config=/etc/holdfast/config/holdfast.yaml
                {{- with $drill.from }}
                - {{ printf "--from=%s" . | quote }}
                {{- end }}
              env: {{ toJson (default list $env) }}
              envFrom: {{ toJson (default list $envFrom) }}
              resources: {{ toJson $resources }}
              volumeMounts:
                - { name: tmp, mountPath: /tmp }
                - { name: config, mountPath: /etc/holdfast/config, readOnly: true }
                {{- range .Values.extraVolumeMounts }}
                {{- if has .name $extraVolumes }}
                - {{ set (deepCopy .) "readOnly" true | toJson }}
                {{- end }}
                {{- end }}
          volumes:
            - {{ set (deepCopy (default (dict "emptyDir" dict) $drill.scratch)) "name" "tmp" | toJson }}
            - { name: config, configMap: { name: {{ $name }} } }
            {{- with .Values.extraVolumes }}{{ toYaml . | nindent 12 }}{{ end }}
{{- end }}
