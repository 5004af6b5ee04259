import { Component, type ReactNode, Suspense } from "react";
import { asError } from "../api/errors";
import { Failure, Loading } from "./States";

interface BoundaryState {
  error: Error | undefined;
}

/** Waits for code that is loaded on demand. If a part fails, the rest of the page goes on. */
export class Boundary extends Component<{ children: ReactNode }, BoundaryState> {
  override state: BoundaryState = { error: undefined };

  static getDerivedStateFromError(thrown: unknown): BoundaryState {
    return { error: new Error(`${asError(thrown).message}. Reload the page to try again.`) };
  }

  override render(): ReactNode {
    const { error } = this.state;
    return error ? <Failure error={error} /> : <Suspense fallback={<Loading />}>{this.props.children}</Suspense>;
  }
}
