apiVersion: trireme.io/v1alpha1
kind: Provider
metadata:
  name: ec2
spec:
  executable: ec2.py
  # With the keys accessKeyId and secretAccessKey. Without it, the masters' instance role is used.
  secretName: aws
  settings:
    region: eu-central-1
    cluster: production
  fencing: {}
---
apiVersion: trireme.io/v1alpha1
kind: MachineGroup
metadata:
  name: workers
spec:
  provider: ec2
  zones: [eu-central-1a, eu-central-1b, eu-central-1c]
  max: 30
  capacity: {cpu: 2, memory: 7Gi}
  settings:
    instanceType: m6i.large
    # An image with Trireme's package. Or install that with shell commands in the setting `prepare`.
    image: ami-0123456789abcdef0
    # Optional: securityGroups (ids, separated by commas), instanceProfile, and subnet.ZONE for each zone.
