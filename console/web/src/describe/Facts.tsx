// Terms with their values, and a generic view of any part of an object.

import { isValidElement, type ReactElement, type ReactNode } from "react";
import { formatDate } from "../lib/format";
import { isObject } from "../lib/json";
import { Age } from "../ui/Age";
import "./describe.css";

/** Larger values, such as the schema of a CRD, are easier to read as YAML. */
const MAX_VALUE_CHARACTERS = 20_000;
const MAX_INLINE_CHARACTERS = 100;
const TIMESTAMP = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z$/;

/** By term. A value is an element, or any JSON from the object. Terms whose value is not set are left out. */
export type FactList = Record<string, unknown>;

function isSet(value: unknown): boolean {
  if (Array.isArray(value)) {
    return value.length > 0;
  }
  return isObject(value) ? Object.keys(value).length > 0 : value !== undefined && value !== null && value !== "";
}

function isScalar(value: unknown): boolean {
  return typeof value !== "object" || value === null;
}

function renderScalar(value: unknown): ReactNode {
  if (typeof value === "string" && TIMESTAMP.test(value) && !Number.isNaN(Date.parse(value))) {
    return <Age time={value} suffix={` (${formatDate(value)})`} isRelative />;
  }
  return String(value);
}

function renderValue(value: unknown): ReactNode {
  if (isValidElement(value)) {
    return value;
  }
  if (Array.isArray(value)) {
    if (value.every(isScalar) && value.join().length <= MAX_INLINE_CHARACTERS) {
      return value.join(", ");
    }
    // biome-ignore lint/suspicious/noArrayIndexKey: the items have no identity
    const items = value.map((item, index) => <li key={index}>{renderValue(item)}</li>);
    return <ul className={value.some((item) => !isValidElement(item) && !isScalar(item)) ? "items" : undefined}>{items}</ul>;
  }
  if (!isObject(value)) {
    return renderScalar(value);
  }
  return (
    <ul className="fields">
      {Object.entries(value)
        .filter(([, inner]) => inner !== undefined)
        .map(([key, inner]) => (
          <li key={key}>
            <span className="subtle">{key}:</span> {renderValue(inner)}
          </li>
        ))}
    </ul>
  );
}

function isTooLarge(value: unknown): boolean {
  return JSON.stringify(value, (_key, inner) => (isValidElement(inner) ? null : inner)).length > MAX_VALUE_CHARACTERS;
}

/** Shows nested JSON as an indented list. Everything in it stays text. */
export function Value({ value }: { value: unknown }): ReactNode {
  if (!isSet(value)) {
    return "–";
  }
  return isTooLarge(value) ? <span className="subtle">This is too long to show here. See the YAML.</span> : renderValue(value);
}

export function hasFacts(facts: FactList): boolean {
  return Object.values(facts).some(isSet);
}

export function Facts({ facts }: { facts: FactList }): ReactElement {
  const shown = Object.entries(facts).filter(([, value]) => isSet(value));
  return (
    <dl className="facts">
      {shown.map(([term, value]) => (
        <div key={term}>
          <dt>{term}</dt>
          <dd>
            <Value value={value} />
          </dd>
        </div>
      ))}
    </dl>
  );
}
