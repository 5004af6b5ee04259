// The parts that every page has.

import { PageSection, Title } from "@patternfly/react-core";
import { type ReactElement, type ReactNode, useEffect, useId } from "react";
import { useClusterName } from "../cluster/reports";

export function useDocumentTitle(title: string): void {
  useEffect(() => {
    document.title = `${title} · Trireme`;
  }, [title]);
}

interface ViewProps {
  title: string;
  /** Above the title. */
  breadcrumb?: ReactNode;
  /** Beside the title. */
  badge?: ReactNode;
  description?: ReactNode;
  actions?: ReactNode;
  children: ReactNode;
}

export function View({ title, breadcrumb, badge, description, actions, children }: ViewProps): ReactElement {
  const cluster = useClusterName();
  useDocumentTitle(cluster ? `${title} · ${cluster}` : title);
  return (
    <PageSection className="view" isFilled hasBodyWrapper={false}>
      <div className="view-header">
        <div>
          {breadcrumb}
          <div className="row">
            <Title headingLevel="h1">{title}</Title>
            {badge}
          </div>
          {description && <p className="subtle">{description}</p>}
        </div>
        {actions && <div className="row">{actions}</div>}
      </div>
      {children}
    </PageSection>
  );
}

export function Section({ title, aside, children }: { title: string; aside?: ReactNode; children: ReactNode }): ReactElement {
  const id = useId();
  return (
    <section className="section" aria-labelledby={id}>
      <div className="row spread">
        <Title headingLevel="h2" size="lg" id={id}>
          {title}
        </Title>
        {aside}
      </div>
      {children}
    </section>
  );
}
