export type Limiter = <T>(task: () => Promise<T>) => Promise<T>;

/** Runs at most that many tasks at a time. Over HTTP/1.1, a browser has only six connections for the whole page. */
export function createLimiter(maxRunning: number): Limiter {
  let running = 0;
  const waiting: (() => void)[] = [];
  return async (task) => {
    if (running < maxRunning) {
      running += 1;
    } else {
      await new Promise<void>((resolve) => waiting.push(resolve));
    }
    try {
      return await task();
    } finally {
      const next = waiting.shift();
      if (next) {
        next();
      } else {
        running -= 1;
      }
    }
  };
}
