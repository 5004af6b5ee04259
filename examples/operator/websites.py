"""An operator: runs servers for each Website, and lists its URL in the ConfigMap `website-directory`."""

from kubernetes import client, config, dynamic

MANAGER = "website-operator"
FINALIZER = "example.com/directory"
# After this time, the operator retries what failed, repairs what others changed, and refreshes the status.
RESYNC_SECONDS = 10


def children(site):
    """The objects that a Website owns. The garbage collector deletes them with it."""
    name, spec = site.metadata.name, site.spec
    owner = {"apiVersion": site.apiVersion, "kind": site.kind, "name": name, "uid": site.metadata.uid, "controller": True}
    metadata = {"name": f"{name}-site", "namespace": site.metadata.namespace, "ownerReferences": [owner]}
    labels = {"example.com/website": name}
    server = {
        "name": "httpd",
        "image": spec.image,
        "command": ["httpd", "-f", "-h", "/page"],
        "volumeMounts": [{"name": "page", "mountPath": "/page"}],
    }
    pod = {"containers": [server], "volumes": [{"name": "page", "configMap": {"name": metadata["name"]}}]}
    template = {"metadata": {"labels": labels}, "spec": pod}
    deployment = {"replicas": spec.replicas, "selector": {"matchLabels": labels}, "template": template}
    return [
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"index.html": spec.html}},
        {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"selector": labels, "ports": [{"port": 80}]}},
        {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": deployment},
    ]


def apply(api, body, manager=MANAGER):
    """Server-side apply: sets these fields, and removes those that the same manager set before."""
    resource = api.resources.get(api_version=body["apiVersion"], kind=body["kind"])
    if "status" in body:
        resource = resource.status
    return api.server_side_apply(resource, body, field_manager=manager, force_conflicts=True)


def part_of(site, **metadata):
    """The start of a change to a Website. With the UID, applying it cannot bring a deleted Website back."""
    identity = {"name": site.metadata.name, "namespace": site.metadata.namespace, "uid": site.metadata.uid}
    return {"apiVersion": site.apiVersion, "kind": site.kind, "metadata": identity | metadata}


def set_directory_entries(api, site, entries):
    """All Websites share the directory, so each has a manager of its own, and needs a finalizer to remove its entry."""
    metadata = {"name": "website-directory", "namespace": site.metadata.namespace}
    directory = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": entries}
    apply(api, directory, manager=f"{MANAGER}-{site.metadata.uid}")


def reconcile(api, site):
    apply(api, part_of(site, finalizers=[FINALIZER]))
    _, service, deployment = (apply(api, child) for child in children(site))
    url = f"http://{service.metadata.name}.{service.metadata.namespace}"
    set_directory_entries(api, site, {site.metadata.name: url})
    status = {"observedGeneration": site.metadata.generation, "replicas": deployment.status.replicas or 0, "url": url}
    apply(api, part_of(site) | {"status": status})


def finalize(api, site):
    try:
        set_directory_entries(api, site, {})
    except dynamic.exceptions.ForbiddenError as error:
        # The directory has already been deleted with its namespace.
        if "NamespaceTerminating" not in str(error.body):
            raise
    apply(api, part_of(site, finalizers=[]))


def main():
    config.load_config()
    api = dynamic.DynamicClient(client.ApiClient())
    websites = api.resources.get(api_version="example.com/v1", kind="Website")
    while True:
        for event in api.watch(websites, timeout=RESYNC_SECONDS):
            site = event["object"]
            if event["type"] == "DELETED":
                continue
            try:
                if site.metadata.deletionTimestamp:
                    finalize(api, site)
                else:
                    reconcile(api, site)
            except client.ApiException as error:
                print(f"failed to reconcile {site.metadata.name}; retrying: {error.body}")


if __name__ == "__main__":
    main()
