"""Runs the job of each CronTab as a pod, in every minute that its schedule names, in UTC."""

from datetime import datetime, timezone

from kubernetes import client, config, watch

CRONTABS = ("example.com", "v1", "crontabs")


def matches(field, value, lowest):
    """A field is `*`, `*/STEP` or a list of numbers. The definition's pattern refuses everything else."""
    if field.startswith("*"):
        return (value - lowest) % int(field[2:] or 1) == 0
    return value in map(int, field.split(","))


def is_due(schedule, time):
    values = (time.minute, time.hour, time.day, time.month, time.isoweekday() % 7)
    return all(map(matches, schedule.split(), values, (0, 0, 1, 1, 0)))


def start_job(core, crontab, time):
    metadata, spec = crontab["metadata"], crontab["spec"]
    # The name contains the minute, so no job starts twice, even if this program restarts.
    name = f"{metadata['name']}-{time:%Y%m%d%H%M}"
    owner = {"apiVersion": crontab["apiVersion"], "kind": crontab["kind"], "name": metadata["name"], "uid": metadata["uid"]}
    pod = {"restartPolicy": "Never", "containers": [{"name": "job", "image": spec["image"], "command": spec.get("command")}]}
    job = {"metadata": {"name": name, "ownerReferences": [owner], "labels": {"crontab": metadata["uid"]}}, "spec": pod}
    try:
        core.create_namespaced_pod(metadata["namespace"], job)
        print(f"created {name}")
        finished = f"metadata.name!={name},status.phase!=Pending,status.phase!=Running"
        core.delete_collection_namespaced_pod(metadata["namespace"], label_selector=f"crontab={metadata['uid']}", field_selector=finished)
    except client.ApiException as error:
        if error.status != 409:
            print(f"failed to create {name}: {error.body}")


def main():
    config.load_config()
    core, custom = client.CoreV1Api(), client.CustomObjectsApi()
    while True:
        # Each watch lasts until the next minute.
        now = datetime.now(timezone.utc)
        for event in watch.Watch().stream(custom.list_cluster_custom_object, *CRONTABS, timeout_seconds=60 - now.second):
            if event["type"] != "DELETED" and is_due(event["object"]["spec"]["schedule"], now):
                start_job(core, event["object"], now)


if __name__ == "__main__":
    main()
