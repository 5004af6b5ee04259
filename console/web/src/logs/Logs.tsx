// The log of a pod, or those of all pods of a workload.

import { Alert, Button } from "@patternfly/react-core";
import { type ReactElement, type ReactNode, useCallback, useMemo, useState } from "react";
import { isKind, PODS } from "../api/resources";
import type { KubeObject, Pod } from "../api/types";
import { compareText, counted, formatCount } from "../lib/format";
import { containersOf } from "../pods/containers";
import { useOwnPods } from "../pods/useOwnPods";
import { Choice, FilterInput, Toggle } from "../ui/Inputs";
import { Empty, WhenLoaded } from "../ui/States";
import { useParameter, useSwitchParameter } from "../ui/useParameter";
import type { LogSource } from "./follow";
import { LogView } from "./LogView";
import type { LogLine } from "./lines";
import { useLogs } from "./useLogs";

const MAX_SOURCES = 30;
/** Lines wrap by default here, because little more than their source would fit. */
const isPhone = matchMedia("(max-width: 48rem)");

interface Selection {
  isWorkload: boolean;
  /** Empty for all. */
  container: string;
  isPrevious: boolean;
}

/** The containers that have a log, those of the newest pods first. */
function sourcesOf(pods: Pod[], { isWorkload, container, isPrevious }: Selection): LogSource[] {
  const newestFirst = pods.toSorted((left, right) =>
    compareText(right.metadata.creationTimestamp ?? "", left.metadata.creationTimestamp ?? ""),
  );
  return newestFirst.flatMap((pod) => {
    const containers = containersOf(pod).filter(({ name }) => !container || name === container);
    return containers.flatMap(({ name, status }) => {
      const hasEnded = status?.lastState?.terminated !== undefined;
      const isRunning = status?.state?.running !== undefined;
      if (!hasEnded && (isPrevious || !(isRunning || status?.state?.terminated))) {
        return [];
      }
      const inWorkload =
        (pod.spec?.containers.length ?? 0) + (pod.spec?.initContainers?.length ?? 0) > 1
          ? `${pod.metadata.name}/${name}`
          : pod.metadata.name;
      const run = `${pod.metadata.uid} ${status?.restartCount} ${isRunning}`;
      return [{ label: isWorkload ? inWorkload : name, pod: pod.metadata, container: name, isPrevious, run, isRunning }];
    });
  });
}

function download(name: string, text: string): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([text], { type: "text/plain" }));
  link.download = `${name}.log`;
  link.click();
  URL.revokeObjectURL(link.href);
}

function Lines({
  name,
  pods,
  selection,
  search,
}: {
  name: string;
  pods: Pod[];
  selection: Selection;
  search: string;
}): ReactElement {
  const [hasTimes, setTimes] = useSwitchParameter("times");
  const [wrap, setWrap] = useParameter("wrap");
  const isWrapped = wrap ? wrap === "true" : isPhone.matches;
  const [isFollowing, setFollowing] = useState(true);
  const sources = sourcesOf(pods, selection);
  const { lines, problems } = useLogs(sources.slice(0, MAX_SOURCES));
  const hasSources = selection.isWorkload || sources.length > 1;
  const format = useCallback(
    ({ time, source, text }: LogLine): string =>
      `${hasTimes ? `${time.slice(0, 23)}Z ` : ""}${hasSources ? `${source} ` : ""}${text}`,
    [hasTimes, hasSources],
  );
  const shown = useMemo(
    () => (search ? lines.filter((line) => format(line).toLowerCase().includes(search.toLowerCase())) : lines),
    [lines, search, format],
  );

  if (sources.length === 0 && lines.length === 0) {
    return (
      <Empty title="There is no log">
        {selection.isPrevious ? "No container has restarted." : "No container has started yet."}
      </Empty>
    );
  }
  const followed =
    sources.length > MAX_SOURCES
      ? `the newest ${MAX_SOURCES} of ${sources.length} containers`
      : counted(sources.length, "container");
  return (
    <>
      {problems.size > 0 && (
        <Alert
          variant="warning"
          isInline
          component="p"
          title={[...problems]
            .slice(0, 3)
            .map(([label, problem]) => `${label}: ${problem}`)
            .join("; ")}
        />
      )}
      <LogView
        lines={shown}
        format={format}
        hasTimes={hasTimes}
        hasSources={hasSources}
        highlight={search}
        isWrapped={isWrapped}
        isFollowing={isFollowing}
        onScrollBack={() => setFollowing(false)}
      />
      <div className="row spread">
        <span className="subtle">
          {search && `${formatCount(shown.length)} of `}
          {counted(lines.length, "line")} from {followed}
        </span>
        <div className="row">
          <Toggle label="Follow" value={isFollowing} onChange={setFollowing} />
          <Toggle label="Timestamps" value={hasTimes} onChange={setTimes} />
          <Toggle label="Wrap" value={isWrapped} onChange={(isOn) => setWrap(String(isOn))} />
          <Button variant="link" isInline onClick={() => download(name, shown.map((line) => `${format(line)}\n`).join(""))}>
            Download
          </Button>
        </div>
      </div>
    </>
  );
}

export default function Logs({ object, moreControls }: { object: KubeObject; moreControls?: ReactNode }): ReactElement {
  const [container, setContainer] = useParameter("container");
  const [isPrevious, setPrevious] = useSwitchParameter("previous");
  const [search, setSearch] = useParameter("search");
  const selected = useOwnPods(object);
  const pod = isKind(object, PODS) ? object : undefined;
  const pods = pod ? { data: [pod], error: undefined } : selected;
  const names = new Set((pods.data ?? []).flatMap(containersOf).map(({ name }) => name));
  const selection = { isWorkload: !pod, container, isPrevious };
  return (
    <>
      <div className="row">
        <FilterInput label="Search the log" value={search} onChange={setSearch} />
        <Choice label="Container" emptyText="All containers" options={[...names]} value={container} onChange={setContainer} />
        <Toggle label="Before the last restart" value={isPrevious} onChange={setPrevious} />
        {moreControls}
      </div>
      <WhenLoaded loaded={pods}>
        {(data) => (
          <Lines
            key={`${container} ${isPrevious}`}
            name={object.metadata.name}
            pods={data}
            selection={selection}
            search={search}
          />
        )}
      </WhenLoaded>
    </>
  );
}
