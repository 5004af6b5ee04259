// An object as YAML. An edit goes through a dry run and a diff before it is applied.

import { Alert, Button } from "@patternfly/react-core";
import { EyeSlashIcon } from "@patternfly/react-icons";
import { type ReactElement, useMemo, useState } from "react";
import { useCan } from "../access/rights";
import type { ServedResource } from "../api/discovery";
import { isKind, SECRETS } from "../api/resources";
import type { KubeObject } from "../api/types";
import { applyMergePatch, createMergePatch, isEqual, type JsonObject } from "../lib/json";
import { Empty, Problem } from "../ui/States";
import { showToast } from "../ui/toasts";
import { useTask } from "../ui/useTask";
import { type Draft, useDraft } from "./drafts";
import { type Outcome, saveDraft } from "./save";
import { editablePart, fromYaml, toYaml } from "./text";
import { YamlDiff, YamlEditor } from "./YamlEditor";

interface YamlTabProps {
  resource: ServedResource;
  object: KubeObject;
}

interface EditProps extends YamlTabProps {
  draft: Draft;
  setDraft: (draft: Draft | undefined) => void;
}

function Edit({ resource, object, draft, setDraft }: EditProps): ReactElement {
  const [outcome, setOutcome] = useState<Outcome>();
  const task = useTask();

  const review = async (reviewed: Draft): Promise<void> =>
    setOutcome(await saveDraft(resource, object.metadata, reviewed, "dryRun"));
  const apply = async (): Promise<void> => {
    const applied = await saveDraft(resource, object.metadata, draft, "apply");
    setOutcome(applied);
    if (applied.kind === "accepted") {
      showToast(`Applied your changes to ${object.metadata.name}.`);
      setDraft(undefined);
    }
  };
  const merge = async (newest: JsonObject): Promise<void> => {
    const merged = { base: newest, text: toYaml(applyMergePatch(newest, createMergePatch(draft.base, fromYaml(draft.text)))) };
    setDraft(merged);
    setOutcome(undefined);
    await review(merged);
  };
  const action = (title: string, work: () => Promise<void>, isDisabled = false): ReactElement => (
    <Button isDisabled={isDisabled || task.isRunning} isLoading={task.isRunning} onClick={() => task.run(work)}>
      {title}
    </Button>
  );

  const isUnchanged = outcome?.kind === "accepted" && isEqual(outcome.result, draft.base);
  const reviewHint = isUnchanged ? "This changes nothing." : "The server accepts these changes. Nothing is applied yet.";
  return (
    <>
      <div className="row">
        {!outcome && action("Review changes", () => review(draft))}
        {outcome?.kind === "accepted" && action("Apply", apply, isUnchanged)}
        {outcome?.kind === "conflict" && action("Merge and review", () => merge(outcome.newest))}
        {outcome && (
          <Button variant="secondary" onClick={() => setOutcome(undefined)}>
            Back to editor
          </Button>
        )}
        <Button variant="link" onClick={() => setDraft(undefined)}>
          Discard
        </Button>
        {!outcome && <span className="subtle">Ctrl+Space completes a field. Hover over a field to see its description.</span>}
        {outcome?.kind === "accepted" && <span className="subtle">{reviewHint}</span>}
      </div>
      <Problem error={task.error} />
      {outcome?.kind === "conflict" && (
        <Alert
          variant="warning"
          isInline
          component="p"
          role="alert"
          title="The object has changed since you started editing. Your edits are kept."
        >
          These are the other changes. Merging applies your edits on top. If both change the same field or list, your edit wins.
        </Alert>
      )}
      {outcome && (
        <YamlDiff before={toYaml(draft.base)} after={toYaml(outcome.kind === "accepted" ? outcome.result : outcome.newest)} />
      )}
      <YamlEditor
        resource={resource}
        text={draft.text}
        onChange={(text) => setDraft({ ...draft, text })}
        isHidden={outcome !== undefined}
      />
    </>
  );
}

export default function YamlTab({ resource, object }: YamlTabProps): ReactElement {
  const { namespace, name } = object.metadata;
  const mayEdit = useCan({ verb: "patch", resource, namespace, name }) && resource.verbs.includes("patch");
  const [draft, setDraft] = useDraft(`${resource.group}/${resource.plural}/${namespace}/${name}`);
  const [isShown, setShown] = useState(!isKind(object, SECRETS));
  const text = useMemo(() => toYaml(object), [object]);

  if (!isShown) {
    return (
      <Empty title="The YAML contains the values of this Secret" icon={EyeSlashIcon}>
        <Button variant="secondary" onClick={() => setShown(true)}>
          Show the YAML
        </Button>
      </Empty>
    );
  }
  if (draft) {
    return <Edit resource={resource} object={object} draft={draft} setDraft={setDraft} />;
  }
  const edit = (): void => {
    const base = editablePart(object, resource.subresources);
    setDraft({ base, text: toYaml(base) });
  };
  return (
    <>
      {mayEdit && (
        <div className="row">
          <Button onClick={edit}>Edit</Button>
        </div>
      )}
      <YamlEditor resource={resource} text={text} />
    </>
  );
}
