// Applies YAML with any number of objects, after a dry run that shows what happens to each.

import { Alert, Button } from "@patternfly/react-core";
import { type ReactElement, useRef, useState } from "react";
import { Link } from "react-router";
import { NamespacePicker } from "../access/NamespacePicker";
import { useNamespace } from "../access/namespace";
import { DISCOVERY_KEY, useDiscovery } from "../api/discovery";
import { queryClient } from "../api/poll";
import { isKind, SECRETS } from "../api/resources";
import { useDraft } from "../editor/drafts";
import { YamlEditor } from "../editor/YamlEditor";
import { counted } from "../lib/format";
import { ChangeList } from "../timeline/ChangeList";
import { objectAddress } from "../ui/addresses";
import { Toggle } from "../ui/Inputs";
import { SmallTable } from "../ui/SmallTable";
import { Problem } from "../ui/States";
import { Status } from "../ui/Status";
import type { Health } from "../ui/tone";
import { useTask } from "../ui/useTask";
import { View } from "../ui/View";
import { decodeFile, MAX_FILE_BYTES, readManifests } from "./manifests";
import { type ApplyOptions, applyStep, isBlocked, type Outcome, planSteps, type Step } from "./steps";

const OUTCOMES: Record<Outcome["kind"], Health> = {
  create: { text: "Will be created", tone: "info" },
  change: { text: "Will be changed", tone: "info" },
  unchecked: { text: "Will be created, and is checked once its namespace or CRD exists", tone: "info" },
  unchanged: { text: "Unchanged", tone: "neutral" },
  applied: { text: "Applied", tone: "success" },
  conflict: { text: "Another tool manages a field", tone: "warning" },
  refused: { text: "Refused", tone: "danger" },
  failed: { text: "Failed", tone: "danger" },
};

interface Review {
  steps: Step[];
  options: ApplyOptions;
  stage: "planned" | "applying" | "done";
}

function StepOutcome({ object, outcome }: Step): ReactElement {
  const changes = outcome.kind === "change" ? outcome.changes : undefined;
  return (
    <>
      <Status {...OUTCOMES[outcome.kind]} />
      {"message" in outcome && <p>{outcome.message}</p>}
      {changes &&
        (isKind(object, SECRETS) ? (
          <p>The values stay hidden: {changes.map(({ path }) => path).join(", ")}</p>
        ) : (
          <ChangeList changes={changes} />
        ))}
    </>
  );
}

function StepName({ object: { kind, metadata }, resource, outcome }: Step): ReactElement {
  const name = `${kind} ${metadata.namespace ? `${metadata.namespace}/` : ""}${metadata.name}`;
  const exists = ["applied", "unchanged", "change"].includes(outcome.kind);
  return resource && exists ? <Link to={objectAddress(resource, metadata)}>{name}</Link> : <span>{name}</span>;
}

function Summary({ steps, stage }: Review): ReactElement {
  const blocked = steps.filter(isBlocked).length;
  const all = counted(steps.length, "object");
  const titles = {
    planned:
      blocked > 0
        ? `${blocked} of ${all} cannot be applied. Nothing is applied yet.`
        : `The server accepts ${all}. Nothing is applied yet.`,
    applying: `Applying ${all}.`,
    done: blocked > 0 ? `${blocked} of ${all} failed. The others are applied.` : `Applied ${all}.`,
  };
  const variant = stage === "done" ? "success" : "info";
  return <Alert variant={blocked > 0 ? "danger" : variant} isInline component="p" role="status" title={titles[stage]} />;
}

export default function ApplyPage(): ReactElement {
  const namespace = useNamespace() || "default";
  const served = useDiscovery().data;
  const [draft, setDraft] = useDraft("apply");
  const [review, setReview] = useState<Review>();
  const fileInput = useRef<HTMLInputElement>(null);
  const task = useTask();
  const text = draft?.text ?? "";
  const setText = (changed: string): void => setDraft(changed ? { base: {}, text: changed } : undefined);

  const plan = async (planned: string, isForced: boolean): Promise<void> => {
    const options = { namespace, isForced };
    setReview({ steps: await planSteps(readManifests(planned), served ?? [], options), options, stage: "planned" });
  };
  const openFile = async (file: File): Promise<void> => {
    const opened = decodeFile(new Uint8Array(await file.slice(0, MAX_FILE_BYTES + 1).arrayBuffer()));
    setText(opened);
    await plan(opened, false);
  };
  const apply = async ({ steps: planned, options }: Review): Promise<void> => {
    let steps = planned;
    for (const [index, step] of planned.entries()) {
      steps = steps.with(index, await applyStep(step, options));
      setReview({ steps, options, stage: "applying" });
    }
    setReview({ steps, options, stage: "done" });
    if (!steps.some(isBlocked)) {
      setText("");
    }
    await queryClient.invalidateQueries({ queryKey: DISCOVERY_KEY });
  };

  const isBusy = task.isRunning || !served;
  const mayForce =
    review?.stage === "planned" && (review.options.isForced || review.steps.some(({ outcome }) => outcome.kind === "conflict"));
  return (
    <View
      title="Apply YAML"
      description={`Objects that name no namespace go to ${review?.options.namespace ?? namespace}.`}
      actions={!review && <NamespacePicker />}
    >
      <div className="row">
        {!review && (
          <>
            <Button isDisabled={isBusy || !text} isLoading={task.isRunning} onClick={() => task.run(() => plan(text, false))}>
              Review
            </Button>
            <Button variant="secondary" isDisabled={isBusy} onClick={() => fileInput.current?.click()}>
              Open a file
            </Button>
          </>
        )}
        {review && review.stage !== "done" && (
          <Button
            isDisabled={isBusy || review.steps.some(isBlocked)}
            isLoading={task.isRunning}
            onClick={() => task.run(() => apply(review))}
          >
            Apply
          </Button>
        )}
        {review && (
          <Button variant="secondary" isDisabled={isBusy} onClick={() => setReview(undefined)}>
            Back to editor
          </Button>
        )}
        {mayForce && (
          <Toggle
            label="Take over the fields of other tools"
            value={review.options.isForced}
            onChange={(isForced) => task.run(() => plan(text, isForced))}
          />
        )}
        <input
          ref={fileInput}
          type="file"
          hidden
          onChange={({ target }) => {
            const file = target.files?.[0];
            // Otherwise choosing the same file again would not be noticed.
            target.value = "";
            if (file) {
              task.run(() => openFile(file));
            }
          }}
        />
      </div>
      <Problem error={task.error} />
      {review && <Summary {...review} />}
      {review && (
        <SmallTable
          label="Objects"
          rows={review.steps.map((step, index) => ({ step, index }))}
          rowKey={({ index }) => index}
          mainColumn="Result"
          columns={{ Object: ({ step }) => <StepName {...step} />, Result: ({ step }) => <StepOutcome {...step} /> }}
        />
      )}
      {!review && <YamlEditor text={text} onChange={setText} />}
    </View>
  );
}
