// Light or dark: as the system says, unless the user has chosen.

import { createStore } from "../lib/store";

const STORAGE_KEY = "trireme.theme";

export type Theme = "light" | "dark";

const systemIsDark = matchMedia("(prefers-color-scheme: dark)");

function systemTheme(): Theme {
  return systemIsDark.matches ? "dark" : "light";
}

export const theme = createStore<Theme>("light");

function applyTheme(): void {
  const chosen = localStorage.getItem(STORAGE_KEY);
  const current = chosen === "light" || chosen === "dark" ? chosen : systemTheme();
  document.documentElement.classList.toggle("pf-v6-theme-dark", current === "dark");
  document.documentElement.style.colorScheme = current;
  theme.set(current);
}

export function followSystemTheme(): void {
  systemIsDark.addEventListener("change", applyTheme);
  applyTheme();
}

/** Choosing the system's theme means to follow the system again. */
export function chooseTheme(chosen: Theme): void {
  if (chosen === systemTheme()) {
    localStorage.removeItem(STORAGE_KEY);
  } else {
    localStorage.setItem(STORAGE_KEY, chosen);
  }
  applyTheme();
}
