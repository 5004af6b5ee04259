import { useState } from "react";
import { asError } from "../api/errors";

/** Something that the user has started, with its state for the button and its error for the form. */
export interface Task {
  run: (work: () => Promise<unknown>) => void;
  isRunning: boolean;
  error: Error | undefined;
}

export function useTask(): Task {
  const [isRunning, setRunning] = useState(false);
  const [error, setError] = useState<Error>();
  const run = (work: () => Promise<unknown>): void => {
    setRunning(true);
    setError(undefined);
    work()
      .catch((thrown: unknown) => setError(asError(thrown)))
      .finally(() => setRunning(false));
  };
  return { run, isRunning, error };
}
