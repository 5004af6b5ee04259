"""Deletes the Secrets of one namespace whose password is shorter than 10 characters. Usage: weak_secrets.py NAMESPACE"""

import base64
import sys

from kubernetes import client, config, watch

MIN_PASSWORD_CHARACTERS = 10


def is_weak(secret):
    encoded = (secret.data or {}).get("password")
    return encoded is not None and len(base64.b64decode(encoded).decode(errors="replace")) < MIN_PASSWORD_CHARACTERS


def delete(core, secret):
    # The precondition saves a Secret that got a better password in the meantime.
    unchanged = {"preconditions": {"resourceVersion": secret.metadata.resource_version}}
    try:
        core.delete_namespaced_secret(secret.metadata.name, secret.metadata.namespace, body=unchanged)
        print(f"deleted {secret.metadata.name}")
    except client.ApiException as error:
        if error.status not in (404, 409):
            raise


def main(namespace):
    config.load_config()
    core = client.CoreV1Api()
    while True:
        for event in watch.Watch().stream(core.list_namespaced_secret, namespace, timeout_seconds=300):
            if event["type"] != "DELETED" and is_weak(event["object"]):
                delete(core, event["object"])


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])
