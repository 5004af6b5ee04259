# Roles, certificate signing requests and reviews.
- create: { apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: { name: "app:Reader" }, rules: [{ verbs: [get], apiGroups: [""], resources: [pods] }] }
- try: { rules: [{}, { nonResourceURLs: [/a], resources: [pods] }] }
- try: { rules: null }
- try: { metadata: { name: a/b } }
- put: { metadata: { resourceVersion: null }, rules: [{ verbs: ["*"], apiGroups: ["*"], resources: ["*"] }] }
- table: {}
- delete: {}
- { request: PUT /apis/rbac.authorization.k8s.io/v1/namespaces/parity/roles/new, body: { metadata: { name: new } } }
- create: { apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: { name: a }, rules: [{ verbs: [get], nonResourceURLs: [/a] }] }
- try: { aggregationRule: {} }
- try: { aggregationRule: { clusterRoleSelectors: [{ matchLabels: { a: b } }] } }
- try: { aggregationRule: { clusterRoleSelectors: [{ matchExpressions: [{ key: a, operator: In }] }] } }
- create:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata: { name: a }
    roleRef: { kind: Role, name: reader }
    subjects: [{ kind: User, name: ann }, { kind: User, name: bo }, { kind: Group, name: team }, { kind: ServiceAccount, name: app }]
- try: { roleRef: { apiGroup: x, kind: Job, name: ".." }, subjects: [{}, { kind: User, apiGroup: x }, { kind: ServiceAccount, name: A, apiGroup: x }] }
- try: { roleRef: null }
- patch: { roleRef: { name: writer } }
  wording: the message prints a Go struct
- table: {}
- create: { apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: { name: a }, roleRef: { kind: ClusterRole, name: a } }
- try: { roleRef: { kind: Role }, subjects: [{ kind: ServiceAccount, name: app }] }
- table: {}

- create:
    apiVersion: certificates.k8s.io/v1
    kind: CertificateSigningRequest
    metadata: { name: Any_Name }
    spec: { signerName: example.com/a, usages: [client auth], expirationSeconds: 3600, username: forged, uid: forged, extra: { a: [b] }, request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlISU1IQUNBUUF3RGpFTU1Bb0dBMVVFQXd3RFlXNXVNRmt3RXdZSEtvWkl6ajBDQVFZSUtvWkl6ajBEQVFjRApRZ0FFZHh3RTdJNi8rNFpwZGlrWWwrMUo2cm9tSXRtN0RzeFRnL2w5RHRDeUV2V2RJRGVTQmRESit6ZkcwSXN5Cll3RWNRNEFnRTkzdTJOM3J2dUFFNmNmU3FhQUFNQW9HQ0NxR1NNNDlCQU1DQTBnQU1FVUNJRENHaVZLUDZoZ0oKalgzRVhlcFphTHdBOW0xSGNFajVzV3NKcEl3UmsrUnhBaUVBajVHalM5RE5XdzU5RVB5d2t1L0ZvSHBpSUlsNwo0cEZoMUplclFYYnljN0U9Ci0tLS0tRU5EIENFUlRJRklDQVRFIFJFUVVFU1QtLS0tLQo= }
    status: { conditions: [{ type: Approved, status: "True" }] }
- try: { spec: { request: YQ==, usages: [any, any, fun], expirationSeconds: 599, signerName: kubernetes.io/legacy-unknown } }
- try: { spec: null }
- try: { spec: { signerName: a } }
- try: { spec: { signerName: A/B } }
# The subject was changed after signing.
- try: { spec: { request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlISU1IQUNBUUF3RGpFTU1Bb0dBMVVFQXd3RFpYWmxNRmt3RXdZSEtvWkl6ajBDQVFZSUtvWkl6ajBEQVFjRFFnQUVkeHdFN0k2LworNFpwZGlrWWwrMUo2cm9tSXRtN0RzeFRnL2w5RHRDeUV2V2RJRGVTQmRESit6ZkcwSXN5WXdFY1E0QWdFOTN1Mk4zcnZ1QUU2Y2ZTCnFhQUFNQW9HQ0NxR1NNNDlCQU1DQTBnQU1FVUNJRENHaVZLUDZoZ0pqWDNFWGVwWmFMd0E5bTFIY0VqNXNXc0pwSXdSaytSeEFpRUEKajVHalM5RE5XdzU5RVB5d2t1L0ZvSHBpSUlsNzRwRmgxSmVyUVhieWM3RT0KLS0tLS1FTkQgQ0VSVElGSUNBVEUgUkVRVUVTVC0tLS0tCg== } }
# P-521
- try: { spec: { request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlJQlVUQ0Jzd0lCQURBT01Rd3dDZ1lEVlFRRERBTmhibTR3Z1pzd0VBWUhLb1pJemowQ0FRWUZLNEVFQUNNRApnWVlBQkFHMzRza3VJT3NaOXlUa3pIc1VCTkt2WVVpVTg4UTNPaXRrMThwc2JQQlVHMERTMlJXdGRHTmgxSVBjCmp6QlVFS3crM1J3b2psRFhEZWdFeU5YOG16Z2NMZ0NwVjk4OGk0RnFxUncvNWtiYlc0SWk1c2ZkQ1BCZDdlYzUKK0JYMDZIMW84di9RdS96RE41Ymg1M0JmcWVDc3pGRHE4bmpFSk5zVVpWS0pNdmtyck5hRVVhQUFNQW9HQ0NxRwpTTTQ5QkFNQ0E0R01BRENCaUFKQ0FZUU9SeFlTY1hlMFF1Y1JObmlqcXRGT2dIRUE5YzFnOFd1QlZjcVVQYnFJCmJpVnFnQVBVekhtclJhM2RLdTVlejNseEhBb1BmTkxHS014cXhPcXVzT2cwQWtJQnpQaUtIdEdPakpUVldEc0EKai93L25IRitzVUtvbWRqcktTY2hZSEdkLzBhcWwxQzNLOW51UVpEcTN4c1NTTnErOXlvUmVtUm5PekZPbllURQpCdFJKbUF3PQotLS0tLUVORCBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0K } }
- table: {}
- { list: {}, query: fieldSelector=spec.signerName=example.com/b }
- patch: { metadata: { annotations: { a: b } }, spec: { signerName: example.com/b } }
- { patch: { status: { conditions: [{ type: Approved, status: "True" }] } }, part: status }
- { patch: { status: { conditions: [{ type: Approved, status: "False" }, { type: Denied }, { type: Denied, status: "True" }, { status: Maybe }] } }, part: approval }
- { patch: { metadata: { annotations: { c: d } }, status: { certificate: YQ==, conditions: [{ type: Seen, status: "True" }] } }, part: approval }
- { put: { status: { conditions: [{ type: Approved, status: "True", lastTransitionTime: "2020-01-01T00:00:00Z" }] } }, part: approval }
- { get: {}, part: approval }
- { patch: { status: { conditions: [{ type: Approved, status: "True", reason: Changed }] } }, part: approval }
- { patch: { status: { conditions: [{ type: Approved, status: "True", reason: Ignored }, { type: Failed, status: "True" }] } }, part: status }
- { patch: { status: { conditions: null, certificate: YQ== } }, part: status }
- { patch: { status: { certificate: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlISU1IQUNBUUF3RGpFTU1Bb0dBMVVFQXd3RFlXNXVNRmt3RXdZSEtvWkl6ajBDQVFZSUtvWkl6ajBEQVFjRApRZ0FFZHh3RTdJNi8rNFpwZGlrWWwrMUo2cm9tSXRtN0RzeFRnL2w5RHRDeUV2V2RJRGVTQmRESit6ZkcwSXN5Cll3RWNRNEFnRTkzdTJOM3J2dUFFNmNmU3FhQUFNQW9HQ0NxR1NNNDlCQU1DQTBnQU1FVUNJRENHaVZLUDZoZ0oKalgzRVhlcFphTHdBOW0xSGNFajVzV3NKcEl3UmsrUnhBaUVBajVHalM5RE5XdzU5RVB5d2t1L0ZvSHBpSUlsNwo0cEZoMUplclFYYnljN0U9Ci0tLS0tRU5EIENFUlRJRklDQVRFIFJFUVVFU1QtLS0tLQo= } }, part: status }
- { patch: { metadata: { annotations: { e: f } }, status: { certificate: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCk1JSUJiekNDQVJXZ0F3SUJBZ0lVY1h1eFFGWnBFRThKM2R4VFl6RStiUWptL25zd0NnWUlLb1pJemowRUF3SXcKRFRFTE1Ba0dBMVVFQXd3Q1kyRXdIaGNOTWpZeE1qSTFNRFF4T0RBd1doY05NamN3TVRJME1EUXhPREF3V2pBTgpNUXN3Q1FZRFZRUUREQUpqWVRCWk1CTUdCeXFHU000OUFnRUdDQ3FHU000OUF3RUhBMElBQkhjY0JPeU92L3VHCmFYWXBHSmZ0U2VxNkppTFp1dzdNVTRQNWZRN1FzaEwxblNBM2tnWFF5ZnMzeHRDTE1tTUJIRU9BSUJQZDd0amQKNjc3Z0JPbkgwcW1qVXpCUk1CMEdBMVVkRGdRV0JCUmpqdFlOTUlGN3BGYXBWNUJaWHg2Z0RpZ0ErVEFmQmdOVgpIU01FR0RBV2dCUmpqdFlOTUlGN3BGYXBWNUJaWHg2Z0RpZ0ErVEFQQmdOVkhSTUJBZjhFQlRBREFRSC9NQW9HCkNDcUdTTTQ5QkFNQ0EwZ0FNRVVDSVFDcnV2L1R6d2t4NWNoTDdKRnJsYm9HSUFock9iV0RReVJrb00zZy9JWm4KbVFJZ0lMa0VqSW84Tm4xV0dWTHE5NGN2RWN5QmdGVHhKRVZLTXd6VEltT3RzQ289Ci0tLS0tRU5EIENFUlRJRklDQVRFLS0tLS0K } }, part: status }
- { patch: { status: { certificate: null } }, part: status }
- table: {}
- delete: {}

- create: { apiVersion: authentication.k8s.io/v1, kind: SelfSubjectReview }
- create: { apiVersion: authentication.k8s.io/v1, kind: TokenReview }
- create: { apiVersion: authentication.k8s.io/v1, kind: TokenReview, spec: { token: guessed } }
- list: {}
- create: { apiVersion: authorization.k8s.io/v1, kind: SelfSubjectRulesReview }
- create: { apiVersion: authorization.k8s.io/v1, kind: SelfSubjectRulesReview, spec: { namespace: parity } }
  ignore: [status.nonResourceRules]
  because: Kubernetes lists the rules in no fixed order
- create: { apiVersion: authorization.k8s.io/v1, kind: SelfSubjectAccessReview, spec: { resourceAttributes: { verb: get, resource: pods } } }
- try: {}
  wording: the message prints a Go struct
- create: { apiVersion: authorization.k8s.io/v1, kind: SubjectAccessReview }
- try: { metadata: null, spec: { user: ann, resourceAttributes: { verb: get, resource: pods } }, status: { allowed: true } }
- try: { metadata: null, spec: { groups: ["system:masters"], nonResourceAttributes: { verb: post, path: /a } } }
- try: { metadata: null, spec: { user: ann, resourceAttributes: {}, nonResourceAttributes: {} } }
  wording: the message prints a Go struct
- try: { metadata: null, spec: { user: ann, resourceAttributes: { fieldSelector: {}, labelSelector: { rawSelector: a, requirements: [{ key: "a b", operator: New }] } } } }
- try: { metadata: null, spec: { user: ann, resourceAttributes: { fieldSelector: { requirements: [{ operator: In }] } } } }
- create: { apiVersion: authorization.k8s.io/v1, kind: LocalSubjectAccessReview, spec: { user: ann, resourceAttributes: { namespace: parity } } }
- try: { metadata: null, spec: { resourceAttributes: { namespace: null } } }
- try: { spec: { resourceAttributes: null, nonResourceAttributes: {} } }
  wording: the message prints a Go struct
