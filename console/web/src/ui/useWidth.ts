import { useLayoutEffect, useState } from "react";

/** The width inside an element, in pixels. It is 0 until the element exists. */
export function useWidth(element: HTMLElement | null): number {
  const [width, setWidth] = useState(0);
  useLayoutEffect(() => {
    if (!element) {
      return;
    }
    const measure = (): void => setWidth(element.clientWidth);
    const resizes = new ResizeObserver(measure);
    resizes.observe(element);
    measure();
    return () => resizes.disconnect();
  }, [element]);
  return width;
}
