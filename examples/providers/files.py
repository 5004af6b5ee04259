#!/usr/bin/env python3
"""A whole provider, whose machines and load balancers are files in the folder of the setting `folder`. Start your own from it."""

import json
import sys
from pathlib import Path
from typing import Any

Message = dict[str, Any]
OPERATIONS = ["list-machines", "power-off", "add-machine", "remove-machine", "ensure-load-balancer", "delete-load-balancer"]


def answer(operation: str, request: Message) -> Message:
    if operation == "describe":
        return {"operations": OPERATIONS}
    folder = Path(request["settings"]["folder"])
    if operation == "list-machines":
        # If the folder is missing, this fails. An empty list would say that all machines are gone.
        return {"machines": [json.loads(file.read_text()) for file in folder.iterdir() if file.suffix == ".machine"]}
    if operation.endswith("load-balancer"):
        file = folder / f"{request['loadBalancer']['name']}.balancer"
        if operation == "delete-load-balancer":
            file.unlink(missing_ok=True)
            return {}
        file.write_text(json.dumps(request["loadBalancer"]))
        return {"ingress": [{"hostname": f"{file.stem}.example.com"}]}

    name = request["machine"]["name"]
    file = folder / f"{name}.machine"
    # Any call can come twice. The name says whether the machine exists already.
    if operation == "add-machine" and not file.exists():
        file.write_text(json.dumps({"name": name, "id": f"files://{name}", "zone": request["machine"]["zone"], "power": "on"}))
    elif operation == "remove-machine":
        file.unlink(missing_ok=True)
    elif operation == "power-off":
        file.write_text(json.dumps(json.loads(file.read_text()) | {"power": "off"}))
        return {"power": "off"}
    return {}


if __name__ == "__main__":
    try:
        print(json.dumps(answer(sys.argv[1], json.load(sys.stdin))))
    except (OSError, KeyError) as error:
        sys.exit(f"{type(error).__name__}: {error}")
