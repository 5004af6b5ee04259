"""Binds each pod with `schedulerName: random` to a random node that is ready and not cordoned."""

import random

from kubernetes import client, config, watch

WAITING_PODS = "spec.schedulerName=random,spec.nodeName="
RETRY_SECONDS = 10


def is_ready(node):
    return any(condition.type == "Ready" and condition.status == "True" for condition in node.status.conditions or [])


def schedule(core, pod):
    name = pod.metadata.name
    nodes = [node for node in core.list_node(field_selector="spec.unschedulable=false").items if is_ready(node)]
    if not nodes:
        print(f"no node for {name}; retrying")
        return
    node = random.choice(nodes).metadata.name
    binding = {"metadata": {"name": name, "uid": pod.metadata.uid}, "target": {"kind": "Node", "name": node}}
    try:
        # The server answers with a Status, which the package would fail to parse as a Binding.
        core.create_namespaced_pod_binding(name, pod.metadata.namespace, binding, _preload_content=False).read()
        print(f"bound {name} to {node}")
    except client.ApiException as error:
        print(f"failed to bind {name}: {error.body}")


def main():
    config.load_config()
    core = client.CoreV1Api()
    while True:
        events = watch.Watch().stream(core.list_pod_for_all_namespaces, field_selector=WAITING_PODS, timeout_seconds=RETRY_SECONDS)
        for event in events:
            if event["type"] != "DELETED":
                schedule(core, event["object"])


if __name__ == "__main__":
    main()
