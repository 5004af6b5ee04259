apiVersion: v1
kind: Secret
metadata:
  name: "{{ .Release.Name }}"
stringData:
  currency: "{{ .Values.currency }}"
  password: "{{ .Values.password }}"
