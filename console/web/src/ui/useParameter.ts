import { useNavigate, useSearchParams } from "react-router";

/** A setting of a view that is part of its address. An empty value leaves the address. */
export function useParameter(name: string): [string, (value: string) => void] {
  const [parameters] = useSearchParams();
  const navigate = useNavigate();
  const set = (value: string): void => {
    // Another setting may have changed since the last render.
    const changed = new URLSearchParams(location.search);
    if (value) {
      changed.set(name, value);
    } else {
      changed.delete(name);
    }
    void navigate({ search: changed.toString() }, { replace: true });
  };
  return [parameters.get(name) ?? "", set];
}

export function useSwitchParameter(name: string): [boolean, (isOn: boolean) => void] {
  const [value, set] = useParameter(name);
  return [value === "true", (isOn) => set(isOn ? "true" : "")];
}
