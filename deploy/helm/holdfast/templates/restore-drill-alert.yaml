{{- $drill := default dict .Values.restoreDrill }}
{{- $hours := int (dig "alertAfterHours" 50 $drill) }}
{{- if and $drill.schedule .Values.serviceMonitor.enabled $hours }}
{{- $name := printf "%s-drill" (include "holdfast.name" .) }}
{{- $cronJob := printf "{namespace=%q, cronjob=%q}" .Release.Namespace $name }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  groups:
    - name: {{ $name }}
      rules:
        # The age of the last success also covers drills that never start. Before the first success, the CronJob's age counts.
        - alert: HoldfastRestoreDrillOverdue
          expr: >-
            time() - max by (namespace, cronjob) (kube_cronjob_status_last_successful_time{{ $cronJob }} or kube_cronjob_created{{ $cronJob }})
            > {{ mul $hours 3600 }}
          labels: { severity: warning }
          annotations:
            summary: No restore drill has succeeded for {{ $hours }} hours
            description: Read the log and the events of the latest Job of the CronJob {{ $name }}.
{{- end }}
