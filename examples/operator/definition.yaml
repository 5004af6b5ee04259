apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: websites.example.com
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Website, plural: websites, shortNames: [site]}
  versions:
    - name: v1
      served: true
      storage: true
      subresources:
        status: {}
        scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas}
      additionalPrinterColumns:
        - {name: Replicas, type: integer, jsonPath: .spec.replicas}
        - {name: URL, type: string, jsonPath: .status.url}
      schema:
        openAPIV3Schema:
          description: One web page, with the servers for it.
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              required: [html]
              properties:
                html:
                  description: The content of the page.
                  type: string
                  maxLength: 100000
                  x-kubernetes-validations:
                    - {rule: "!self.contains('<blink>')", message: pages must not blink}
                image: {description: An image with the httpd of BusyBox., type: string, default: busybox}
                replicas: {description: How many servers run., type: integer, minimum: 0, default: 1}
            status:
              type: object
              properties:
                observedGeneration: {type: integer}
                replicas: {type: integer}
                url: {type: string}
