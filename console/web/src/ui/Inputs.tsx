// Controls for the toolbars of views.

import { Checkbox, FormSelect, FormSelectOption, SearchInput } from "@patternfly/react-core";
import { type ReactElement, useEffect, useEffectEvent, useId, useRef, useState } from "react";

const TYPING_PAUSE_MS = 200;

interface InputProps<T> {
  label: string;
  value: T;
  onChange: (value: T) => void;
}

/** Reports its text when the user pauses, so that not every letter changes the address. */
export function FilterInput({
  label,
  value,
  onChange,
  placeholder,
}: InputProps<string> & { placeholder?: string }): ReactElement {
  const [typed, setTyped] = useState(value);
  const reported = useRef(value);
  const report = useEffectEvent(onChange);

  useEffect(() => {
    if (value !== reported.current) {
      reported.current = value;
      setTyped(value);
    }
  }, [value]);

  useEffect(() => {
    const timer = setTimeout(() => {
      if (typed !== reported.current) {
        reported.current = typed;
        report(typed);
      }
    }, TYPING_PAUSE_MS);
    return () => clearTimeout(timer);
  }, [typed]);

  return (
    <SearchInput
      className="filter-input"
      aria-label={label}
      placeholder={placeholder ?? label}
      value={typed}
      onChange={(_event, text) => setTyped(text)}
      onClear={() => setTyped("")}
    />
  );
}

interface ChoiceProps extends InputProps<string> {
  options: string[];
  /** The text for the empty value. Without it, there is no such option. */
  emptyText?: string;
  /** The text for an option, if it is not the value itself. */
  describe?: (option: string) => string;
}

export function Choice({ label, value, onChange, options, emptyText, describe }: ChoiceProps): ReactElement {
  // An address may name an option that is gone.
  const shown = value === "" || options.includes(value) ? options : [...options, value];
  return (
    <FormSelect className="choice" aria-label={label} value={value} onChange={(_event, chosen) => onChange(chosen)}>
      {emptyText && <FormSelectOption value="" label={emptyText} />}
      {shown.map((option) => (
        <FormSelectOption key={option} value={option} label={describe?.(option) ?? option} />
      ))}
    </FormSelect>
  );
}

export function Toggle({ label, value, onChange }: InputProps<boolean>): ReactElement {
  return <Checkbox id={useId()} label={label} isChecked={value} onChange={(_event, isChecked) => onChange(isChecked)} />;
}
