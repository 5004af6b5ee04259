// Creates one object from YAML, after a dry run that shows it with its defaults.

import { Button } from "@patternfly/react-core";
import { type ReactElement, useState } from "react";
import { useNavigate } from "react-router";
import { useNamespace } from "../access/namespace";
import type { ServedResource } from "../api/discovery";
import { request } from "../api/request";
import { apiVersionOf, collectionPath, resourceId, withQuery } from "../api/resources";
import type { KubeObject } from "../api/types";
import { textAt } from "../lib/json";
import { WithResource } from "../lists/WithResource";
import { listAddress, objectAddress } from "../ui/addresses";
import { Problem } from "../ui/States";
import { useTask } from "../ui/useTask";
import { View } from "../ui/View";
import { useDraft } from "./drafts";
import { WRITE_OPTIONS } from "./save";
import { editablePart, fromYaml, toYaml } from "./text";
import { YamlDiff, YamlEditor } from "./YamlEditor";

function Create({ resource }: { resource: ServedResource }): ReactElement {
  const chosen = useNamespace();
  const namespace = resource.isNamespaced ? chosen || "default" : undefined;
  const [draft, setDraft] = useDraft(`new ${resourceId(resource)}`);
  const [preview, setPreview] = useState<string>();
  const navigate = useNavigate();
  const task = useTask();
  const text =
    draft?.text ?? toYaml({ apiVersion: apiVersionOf(resource), kind: resource.kind, metadata: { name: "example", namespace } });

  const send = (dryRun?: "All"): Promise<KubeObject> => {
    const body = fromYaml(text);
    const path = collectionPath(resource, textAt(body, "metadata.namespace") ?? namespace);
    return request(withQuery(path, { ...WRITE_OPTIONS, dryRun }), { method: "POST", body, isHarmless: dryRun !== undefined });
  };
  const review = async (): Promise<void> => setPreview(toYaml(editablePart(await send("All"), resource.subresources)));
  const leave = async (address: string): Promise<void> => {
    await navigate(address);
    setDraft(undefined);
  };
  const create = async (): Promise<void> => leave(objectAddress(resource, (await send()).metadata));

  return (
    <View title={`New ${resource.kind}`}>
      <div className="row">
        <Button isDisabled={task.isRunning} isLoading={task.isRunning} onClick={() => task.run(preview ? create : review)}>
          {preview ? "Create" : "Review"}
        </Button>
        {preview && (
          <Button variant="secondary" onClick={() => setPreview(undefined)}>
            Back to editor
          </Button>
        )}
        <Button variant="link" onClick={() => leave(listAddress(resource, chosen))}>
          Discard
        </Button>
        <span className="subtle">{preview ? "The server would store this." : "Ctrl+Space completes a field."}</span>
      </div>
      <Problem error={task.error} />
      {preview && <YamlDiff before="" after={preview} />}
      <YamlEditor
        resource={resource}
        text={text}
        onChange={(changed) => setDraft({ base: {}, text: changed })}
        isHidden={preview !== undefined}
      />
    </View>
  );
}

export default function CreatePage(): ReactElement {
  return <WithResource>{(resource) => <Create resource={resource} />}</WithResource>;
}
