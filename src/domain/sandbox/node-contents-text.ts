/** Judges and describes a node's contents. Without their schema, so that commands load no zod. */
import type { NodeContents } from "./node-contents.ts";

/** Time for which a node tries to move everything away and leave. */
export const DEFAULT_LEAVE_TIMEOUT_S = 3_600;

type Lists = Pick<NodeContents, "sandboxes" | "volumes">;

export const hasContents = ({ sandboxes, volumes }: Lists): boolean =>
  sandboxes.length + volumes.length > 0;

/** Leaves out what survives a restart of the host. */
export const runningContents = (contents: NodeContents): NodeContents => ({
  ...contents,
  sandboxes: contents.sandboxes.filter(({ status }) => ["STARTING", "RUNNING"].includes(status)),
  volumes: [],
});

/** True only if the node says so itself, and will stay empty until its drain ends. */
export const isEmptied = (contents: NodeContents): boolean =>
  contents.responds && contents.drained && contents.pending === 0 && !hasContents(contents);

const counted = (count: number, singular: string, many: string): string[] =>
  count === 0 ? [] : [`${count} ${count === 1 ? singular : many}`];

/** `2 sandboxes and 1 volume` */
export const contentsSummary = ({ sandboxes, volumes }: Lists): string =>
  [
    ...counted(sandboxes.length, "sandbox", "sandboxes"),
    ...counted(volumes.length, "volume", "volumes"),
  ].join(" and ") || "no sandboxes and no volumes";

const inProject = (project: string | undefined): string =>
  project === undefined ? "" : ` of project ${project}`;

/** `volume data`, `sandbox sb-1 (work, PAUSED)`. Volumes come first, because they are few. */
export const contentsNames = ({ sandboxes, volumes }: Lists): string[] => [
  ...volumes.map(({ name, project }) => `volume ${name}${inProject(project)}`),
  ...sandboxes.map(({ sandbox_id, name, status, project }) => {
    const details = name === undefined ? status : `${name}, ${status}`;
    return `sandbox ${sandbox_id} (${details})${inProject(project)}`;
  }),
];
