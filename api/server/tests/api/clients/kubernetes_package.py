"""The `kubernetes` package parses answers into classes, and fails if a required field is missing."""

import json

from kubernetes import client, config, dynamic, utils, watch

config.load_kube_config()
api = client.ApiClient()
batch = client.BatchV1Api(api)

assert client.VersionApi(api).get_code().minor == "36"
assert "batch" in [group.name for group in client.ApisApi(api).get_api_versions().groups]
assert client.CoreApi(api).get_api_versions().versions == ["v1"]
assert "jobs/status" in [resource.name for resource in batch.get_api_resources().resources]

start = batch.list_namespaced_job("default").metadata.resource_version
utils.create_from_yaml(api, "clients/kinds.yaml")
job = batch.read_namespaced_job("once", "default")
assert (job.spec.backoff_limit, job.metadata.managed_fields[0].operation) == (6, "Update"), job
job.spec.parallelism = 2
assert batch.replace_namespaced_job("once", "default", job).metadata.generation == 2
try:
    batch.replace_namespaced_job("once", "default", job)
    raise AssertionError("an old resourceVersion was accepted")
except client.ApiException as error:
    assert (error.status, json.loads(error.body)["reason"]) == (409, "Conflict"), error
assert batch.patch_namespaced_job("once", "default", {"spec": {"parallelism": 3}}).spec.parallelism == 3
assert batch.delete_namespaced_job("once", "default", propagation_policy="Background").status == "Success"

events = watch.Watch().stream(batch.list_namespaced_job, "default", resource_version=start, timeout_seconds=1)
seen = [(event["type"], event["object"].spec.parallelism) for event in events]
assert seen == [("ADDED", 1), ("MODIFIED", 2), ("MODIFIED", 3), ("DELETED", 3)], seen

core = client.CoreV1Api(api)
first = core.list_namespace(limit=1)
assert first.items + core.list_namespace(_continue=first.metadata._continue).items == core.list_namespace().items

classes = dynamic.DynamicClient(api).resources.get(api_version="storage.k8s.io/v1", kind="StorageClass")
assert classes.get(name="fast").reclaimPolicy == "Delete"
