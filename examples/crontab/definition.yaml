apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: crontabs.example.com
spec:
  group: example.com
  scope: Namespaced
  names: {kind: CronTab, plural: crontabs}
  versions:
    - name: v1
      served: true
      storage: true
      additionalPrinterColumns:
        - {name: Schedule, type: string, jsonPath: .spec.schedule}
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              required: [schedule, image]
              properties:
                schedule:
                  description: Minute, hour, day, month and weekday (0 is Sunday), in UTC. All five must match.
                  type: string
                  pattern: '^((\*(/[1-9]\d?)?|\d\d?(,\d\d?)*)( |$)){5}$'
                image: {type: string}
                command: {type: array, items: {type: string}}
