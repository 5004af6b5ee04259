// What a page shows instead of its data: loading, empty, forbidden, disconnected or failed.

import { Alert, EmptyState, EmptyStateBody, Spinner } from "@patternfly/react-core";
import { DisconnectedIcon, ExclamationCircleIcon, LockIcon, SearchIcon } from "@patternfly/react-icons";
import type { ComponentType, ReactElement, ReactNode } from "react";
import { hasCode, isForbidden, NoAnswerError } from "../api/errors";
import type { Loaded } from "../api/types";

export function Loading(): ReactElement {
  return (
    <div className="loading">
      <Spinner size="lg" aria-label="Loading" />
    </div>
  );
}

interface EmptyProps {
  title: string;
  icon?: ComponentType;
  children?: ReactNode;
}

export function Empty({ title, icon = SearchIcon, children }: EmptyProps): ReactElement {
  return (
    <EmptyState titleText={title} headingLevel="h2" icon={icon} variant="sm">
      {children && <EmptyStateBody>{children}</EmptyStateBody>}
    </EmptyState>
  );
}

export function Failure({ error }: { error: Error }): ReactElement {
  if (isForbidden(error)) {
    return (
      <Empty title="Your roles do not allow this" icon={LockIcon}>
        {error.message}
      </Empty>
    );
  }
  if (error instanceof NoAnswerError) {
    return (
      <Empty title="Disconnected" icon={DisconnectedIcon}>
        No master is responding. The console keeps trying.
      </Empty>
    );
  }
  return (
    <Empty title={hasCode(error, 404) ? "Not found" : "Failed to load this"} icon={ExclamationCircleIcon}>
      {error.message}
    </Empty>
  );
}

export function Problem({ error }: { error: Error | undefined }): ReactElement | null {
  return error ? <Alert variant="danger" isInline component="p" role="alert" title={error.message} /> : null;
}

/** Shows the data once it is there, and keeps showing it while it cannot be refreshed. */
export function WhenLoaded<T>({ loaded, children }: { loaded: Loaded<T>; children: (data: T) => ReactNode }): ReactElement {
  const { data, error } = loaded;
  if (data === undefined) {
    return error ? <Failure error={error} /> : <Loading />;
  }
  // The page has one banner for a master that does not answer.
  const isStale = error !== undefined && !(error instanceof NoAnswerError);
  return (
    <>
      {isStale && <Alert variant="warning" isInline isPlain component="p" title={`This may be out of date: ${error.message}`} />}
      {children(data)}
    </>
  );
}
