/** What a style element needs to pass the content security policy. The server puts a new one into each page. */
export function styleNonce(): string {
  return document.querySelector<HTMLMetaElement>("meta[property=csp-nonce]")?.nonce ?? "";
}
