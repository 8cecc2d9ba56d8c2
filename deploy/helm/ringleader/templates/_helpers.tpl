{{/* Short enough for the suffixes of the Job and of the StatefulSet's revisions. */}}
{{- define "ringleader.name" -}}
{{- $name := contains "ringleader" .Release.Name | ternary .Release.Name (print .Release.Name "-ringleader") -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,47}$" $name) -}}
{{- fail (printf "the release name gives %q, which must start with a letter and have at most 48 letters, digits and hyphens" $name) -}}
{{- end -}}
{{- $name -}}
{{- end }}

{{- define "ringleader.selector" -}}
app.kubernetes.io/name: ringleader
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "ringleader.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "ringleader.selector" . | nindent 2 }}
  app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The DNS name with the addresses of all nodes. */}}
{{- define "ringleader.peers" -}}
{{ include "ringleader.name" . }}-peers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* That name and the names of the first pods. Takes the context and their number. */}}
{{- define "ringleader.seeds" -}}
{{- $peers := include "ringleader.peers" (first .) -}}
{{- $name := include "ringleader.name" (first .) -}}
{{ $peers }}:7000{{ range until (int (last .)) }},{{ $name }}-{{ . }}.{{ $peers }}:7000{{ end }}
{{- end }}

{{- define "ringleader.zoneSource" -}}
{{- if ne .Values.zones.source "auto" -}}
{{ .Values.zones.source }}
{{- else -}}
{{ semverCompare ">=1.35.0-0" .Capabilities.KubeVersion.Version | ternary "pod" "node" }}
{{- end -}}
{{- end }}

{{- define "ringleader.authSecret" -}}
{{ .Values.auth.existingSecret | default (print (include "ringleader.name" .) "-auth") }}
{{- end }}

{{- define "ringleader.tlsSecret" -}}
{{ .Values.tls.existingSecret | default (print (include "ringleader.name" .) "-tls") }}
{{- end }}

{{/* The settings that nodes and routers share. */}}
{{- define "ringleader.settings" -}}
api_address = {{ print .Values.listenHost ":8000" | quote }}
join_timeout = 0
credentials = "/etc/ringleader/auth/credentials"
peer_secret_file = "/etc/ringleader/auth/peer.secret"
{{- if or (not .Values.auth.existingSecret) .Values.auth.hasAccessSecret }}
access_secret_file = "/etc/ringleader/auth/access.secret"
{{- end }}
{{- if .Values.tls.enabled }}
{{- $identity := `certificate = "/etc/ringleader/tls/tls.crt", key = "/etc/ringleader/tls/tls.key"` }}
api_tls = { {{ $identity }} }
peer_tls = { {{ $identity }}, authority = "/etc/ringleader/tls/ca.crt" }
{{- end }}
{{- end }}

{{/* The further settings of a router: those of the nodes that apply to it, and then its own. */}}
{{- define "ringleader.routerSettings" -}}
{{- $nodes := include "ringleader.parsed" (list "config" .Values.config) | fromJson -}}
{{- $shared := pick $nodes "access_secret_file" "access_grace" "allowed_origins" "audit_when_full" "error_wording" "frontend_threads" -}}
{{- $own := include "ringleader.parsed" (list "routers.config" .Values.routers.config) | fromJson -}}
{{- range $name, $value := mergeOverwrite $shared $own }}
{{ $name }} = {{ toJson $value }}
{{- end }}
{{- end }}

{{/* The settings in a value as JSON. Takes the value's name and its text. */}}
{{- define "ringleader.parsed" -}}
{{- $settings := last . | default "" | fromToml -}}
{{- with $settings.Error }}{{ fail (printf "%s is not TOML: %s" (first $) .) }}{{ end -}}
{{ toJson $settings }}
{{- end }}

{{/* Continues a list of environment variables. */}}
{{- define "ringleader.extraEnv" -}}
{{- range .Values.extraEnv }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* What all pods have. It ends with the list of volumes, which a caller may continue. */}}
{{- define "ringleader.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
volumes:
  - name: config
    configMap: {name: {{ include "ringleader.name" . }}}
  - name: auth
    secret: {secretName: {{ include "ringleader.authSecret" . | quote }}, defaultMode: 0440}
  {{- if .Values.tls.enabled }}
  - name: tls
    secret: {secretName: {{ include "ringleader.tlsSecret" . | quote }}, defaultMode: 0440}
  {{- end }}
  {{- range .Values.extraVolumes }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{/* What all containers have. It ends with the list of mounts, which a caller may continue. */}}
{{- define "ringleader.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
volumeMounts:
  - {name: config, mountPath: /etc/ringleader/config, readOnly: true}
  - {name: auth, mountPath: /etc/ringleader/auth, readOnly: true}
  {{- if .Values.tls.enabled }}
  - {name: tls, mountPath: /etc/ringleader/tls, readOnly: true}
  {{- end }}
  {{- range .Values.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{/* What a container has that opens a node's data. Takes the context. */}}
{{- define "ringleader.nodeContainer" -}}
{{- $zone := include "ringleader.zoneSource" . -}}
env:
  - name: POD_NAME
    valueFrom: {fieldRef: {fieldPath: metadata.name}}
  - name: POD_UID
    valueFrom: {fieldRef: {fieldPath: metadata.uid}}
  - name: REPAIR
    valueFrom: {fieldRef: {fieldPath: "metadata.annotations['ringleader/repair']"}}
  - name: RINGLEADER_ADVERTISE_ADDRESS
    value: $(POD_NAME).{{ include "ringleader.peers" . }}:7000
  {{- if eq $zone "pod" }}
  - name: RINGLEADER_ZONE
    valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
  {{- end }}
  {{- if (.Values.encryption).existingSecret }}
  - {name: RINGLEADER_ENCRYPTION_KEY_FILE, value: /etc/ringleader/encryption/master.key}
  {{- end }}
  {{- include "ringleader.extraEnv" . | indent 2 }}
{{- with (.Values.backups).existingSecret }}
envFrom:
  - secretRef: {name: {{ quote . }}}
{{- end }}
resources: {{ toJson .Values.resources }}
{{ include "ringleader.container" . }}
  - {name: data, mountPath: /var/lib/ringleader}
  {{- if (.Values.encryption).existingSecret }}
  - {name: encryption, mountPath: /etc/ringleader/encryption, readOnly: true}
  {{- end }}
  {{- if eq $zone "node" }}
  - {name: zoned, mountPath: /etc/ringleader/zoned, readOnly: true}
  {{- end }}
{{- end }}

{{- define "ringleader.probes" -}}
{{- $scheme := .Values.tls.enabled | ternary "HTTPS" "HTTP" -}}
# The API does not answer while the process waits for its cluster or replays its log. That may take an hour.
startupProbe:
  httpGet: {path: /livez, port: api, scheme: {{ $scheme }}}
  periodSeconds: 5
  timeoutSeconds: 3
  failureThreshold: 720
livenessProbe:
  httpGet: {path: /livez, port: api, scheme: {{ $scheme }}}
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
# In an evacuated region, replication still comes through the Service.
readinessProbe:
  httpGet: {path: "/readyz?exclude=evacuation", port: api, scheme: {{ $scheme }}}
  periodSeconds: 2
  timeoutSeconds: 2
  failureThreshold: 3
# The Service needs a moment to stop sending new connections.
lifecycle:
  preStop:
    exec: {command: [sleep, "5"]}
{{- end }}
