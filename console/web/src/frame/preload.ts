// The large libraries are not needed for the first picture. They are loaded soon after it, because the master that served the
// page may be gone when the user first needs them.

const PRELOAD_AFTER_MS = 1500;

export function preloadSoon(): () => void {
  const timer = setTimeout(() => {
    void Promise.allSettled([
      import("../editor/YamlTab"),
      import("../editor/CreatePage"),
      import("../apply/ApplyPage"),
      import("../helm/ReleasePage"),
      import("../logs/Logs"),
      import("../plot/UPlotChart"),
      import("../related/RelatedTab"),
      import("../terminal/Shell"),
      document.fonts.load('1em "Console Mono"'),
    ]);
  }, PRELOAD_AFTER_MS);
  return () => clearTimeout(timer);
}
