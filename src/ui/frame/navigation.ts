/** The groups of pages, and which of them a visitor is offered. */
import type { ApiRoute } from "../../domain/index.ts";
import { html, join, nothing, type Html } from "./html.ts";
import type { Visitor } from "./visitor.ts";

interface Entry {
  readonly text: string;
  /** Opens the page after `g`. */
  readonly key: string;
  /** The API's route that the page shows, if not every role may read it. */
  readonly route?: ApiRoute;
  /** A project's visitor sees nothing of the hosts. */
  readonly isForOperators?: true;
}

/** An entry's name is its address below `/ui`. */
const GROUPS = {
  "": { overview: { text: "Overview", key: "o" } },
  Workloads: {
    sandboxes: { text: "Sandboxes", key: "b" },
    templates: { text: "Templates", key: "t" },
    snapshots: { text: "Snapshots", key: "p" },
    volumes: { text: "Volumes", key: "v" },
    networks: { text: "Networks", key: "e" },
    jobs: { text: "Jobs", key: "j" },
  },
  Hosts: {
    nodes: { text: "Nodes", key: "n", isForOperators: true },
    cluster: { text: "Cluster", key: "c", isForOperators: true },
    storage: { text: "Storage", key: "s", isForOperators: true },
    compat: { text: "Compat", key: "m", isForOperators: true },
    doctor: { text: "Doctor", key: "d", isForOperators: true },
  },
  Access: {
    projects: { text: "Projects", key: "r" },
    usage: { text: "Usage", key: "u" },
    secrets: { text: "Secrets", key: "x" },
    tokens: { text: "Access tokens", key: "k", route: "GET /v1/tokens" },
    webhooks: { text: "Webhooks", key: "w", route: "GET /v1/webhooks" },
    audit: { text: "Audit trail", key: "a", route: "GET /v1/audit" },
  },
} as const satisfies Record<string, Record<string, Entry>>;

export type Section = {
  [Group in keyof typeof GROUPS]: keyof (typeof GROUPS)[Group];
}[keyof typeof GROUPS];

export const SHORTCUTS: readonly Entry[] = Object.values(GROUPS).flatMap((group) =>
  Object.values<Entry>(group),
);

/** Visitors who are not signed in see every entry, and are led to the sign-in. */
function isOffered({ route, isForOperators }: Entry, visitor: Visitor): boolean {
  const { role, project } = visitor.caller;
  if (isForOperators && project !== undefined) return false;
  return route === undefined || role === undefined || visitor.may(route);
}

const link = (name: string, { text, key }: Entry, current: string): Html =>
  html`<a
    href="/ui/${name === "overview" ? "" : name}"
    data-key="${key}"
    ${name === current ? html` aria-current="page"` : nothing}
    >${text}</a
  >`;

/** A column beside the page on wide screens. On narrow ones the header's button opens it. */
export function navigation(current: string, visitor: Visitor): Html {
  const groups = Object.entries(GROUPS).map(([title, entries]) => {
    const links = Object.entries<Entry>(entries)
      .filter(([, entry]) => isOffered(entry, visitor))
      .map(([name, entry]) => link(name, entry, current));
    if (title === "" || links.length === 0) return join(links);
    return html`<div role="group" aria-label="${title}">
      <b aria-hidden="true">${title}</b>${join(links)}
    </div>`;
  });
  return html`<nav id="menu" aria-label="Main" popover>${join(groups)}</nav>`;
}
