/** Separates a user's labels from those that programs set for themselves. Pure. */
import type { SandboxInfo } from "../../domain/index.ts";

export type Labels = Readonly<Record<string, string>>;

const INTERNAL = /^(?:templatecenter\.|com\.docker\.compose\.|e2b\.name$)/;
const COMPOSE_PROJECT = "com.docker.compose.project";

const selectLabels = (labels: Labels, isInternal: boolean): Labels =>
  Object.fromEntries(Object.entries(labels).filter(([key]) => INTERNAL.test(key) === isInternal));

export const userLabels = (labels: Labels): Labels => selectLabels(labels, false);
export const internalLabels = (labels: Labels): Labels => selectLabels(labels, true);

/** Address of the list of templates or sandboxes with that label. */
export const labelPath = (list: "templates" | "sandboxes", key: string, value: string): string =>
  `/ui/${list}?${new URLSearchParams({ label: `${key}=${value}` }).toString()}`;

export interface ComposeMember {
  readonly project: string;
  readonly service: string | undefined;
  /** Address of the list of the compose project's containers. */
  readonly href: string;
}

/** Undefined for a sandbox that compose has not started. */
export function readCompose({ labels, project: owner }: SandboxInfo): ComposeMember | undefined {
  const project = labels[COMPOSE_PROJECT];
  if (project === undefined) return undefined;
  // Two customers may give their compose projects the same name.
  const ofOwner = owner === undefined ? "" : `&project=${encodeURIComponent(owner)}`;
  const href = labelPath("sandboxes", COMPOSE_PROJECT, project) + ofOwner;
  return { project, service: labels["com.docker.compose.service"], href };
}

/** Formats labels for editing, one per line. A label of several lines is left out, and so stays. */
export const labelLines = (labels: Labels): string =>
  Object.entries(labels)
    .map(([key, value]) => `${key}=${value}`)
    .filter((line) => !/[\r\n]/.test(line))
    .join("\n");

/**
 * Returns the labels that the visitor has changed, so that labels set by others meanwhile stay.
 * @returns null for removed labels
 */
export function labelChanges(shown: Labels, wanted: Labels): Record<string, string | null> {
  const gone = Object.keys(shown).filter((key) => !Object.hasOwn(wanted, key));
  return Object.fromEntries([
    ...Object.entries(wanted).filter(([key, value]) => shown[key] !== value),
    ...gone.map((key) => [key, null] as const),
  ]);
}
