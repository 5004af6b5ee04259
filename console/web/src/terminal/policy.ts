// xterm.js creates style elements and sets style attributes, and the content security policy refuses both. It has no option for a
// nonce, and ignores its `documentOverride` in these places.

import type { Terminal } from "@xterm/xterm";
import { styleNonce } from "../lib/nonce";

/** It gives true colours to its spans by the attribute. The policy allows the same through the CSS object model. */
HTMLSpanElement.prototype.setAttribute = function (this: HTMLSpanElement, name: string, value: string): void {
  if (name === "style") {
    this.style.cssText = value;
  } else {
    Element.prototype.setAttribute.call(this, name, value);
  }
};

/** It creates all its style elements while it opens. */
export function openUnderPolicy(terminal: Terminal, parent: HTMLElement): void {
  document.createElement = (tag: string): HTMLElement => {
    const element = Document.prototype.createElement.call(document, tag);
    if (tag === "style") {
      element.nonce = styleNonce();
    }
    return element;
  };
  try {
    terminal.open(parent);
  } finally {
    Reflect.deleteProperty(document, "createElement");
  }
}
