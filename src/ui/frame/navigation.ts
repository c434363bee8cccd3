/** The groups of pages, and which of them a visitor is offered. */
import { reaches, type Role } from "../../domain/index.ts";
import { isOfProject, type Access } from "./access.ts";
import { html, join, nothing, type Html } from "./html.ts";

interface Entry {
  readonly text: string;
  /** Opens the page after `g`. */
  readonly key: string;
  /** What an operator needs; default: nothing. */
  readonly role?: Role;
  /** What a project's visitor needs; default: the page is not offered. */
  readonly projectRole?: Role;
}

const FOR_ALL = { projectRole: "read" } as const;

/** An entry's name is its address below `/ui`. */
const GROUPS = {
  "": { overview: { text: "Overview", key: "o", ...FOR_ALL } },
  Workloads: {
    sandboxes: { text: "Sandboxes", key: "b", ...FOR_ALL },
    templates: { text: "Templates", key: "t", ...FOR_ALL },
    snapshots: { text: "Snapshots", key: "p", ...FOR_ALL },
    volumes: { text: "Volumes", key: "v", ...FOR_ALL },
    networks: { text: "Networks", key: "e", ...FOR_ALL },
    jobs: { text: "Jobs", key: "j", ...FOR_ALL },
  },
  Hosts: {
    nodes: { text: "Nodes", key: "n" },
    cluster: { text: "Cluster", key: "c" },
    storage: { text: "Storage", key: "s" },
    compat: { text: "Compat", key: "m" },
    doctor: { text: "Doctor", key: "d" },
  },
  Access: {
    projects: { text: "Projects", key: "r", ...FOR_ALL },
    usage: { text: "Usage", key: "u", ...FOR_ALL },
    secrets: { text: "Secrets", key: "x", ...FOR_ALL },
    tokens: { text: "Access tokens", key: "k", role: "admin" },
    webhooks: { text: "Webhooks", key: "w", role: "admin", projectRole: "write" },
    audit: { text: "Audit trail", key: "a", role: "admin" },
  },
} as const satisfies Record<string, Record<string, Entry>>;

export type Section = {
  [Group in keyof typeof GROUPS]: keyof (typeof GROUPS)[Group];
}[keyof typeof GROUPS];

export const SHORTCUTS: readonly Entry[] = Object.values(GROUPS).flatMap((group) =>
  Object.values<Entry>(group),
);

/** Visitors who are not signed in see every entry, and are led to the sign-in. */
function isOffered({ role, projectRole }: Entry, access: Access): boolean {
  const own = access.caller?.role;
  if (isOfProject(access)) return projectRole !== undefined && reaches(own, projectRole);
  return role === undefined || access.name === undefined || reaches(own, role);
}

const link = (name: string, { text, key }: Entry, current: string): Html =>
  html`<a
    href="/ui/${name === "overview" ? "" : name}"
    data-key="${key}"
    ${name === current ? html` aria-current="page"` : nothing}
    >${text}</a
  >`;

/** A column beside the page on wide screens. On narrow ones the header's button opens it. */
export function navigation(current: string, access: Access): Html {
  const groups = Object.entries(GROUPS).map(([title, entries]) => {
    const links = Object.entries<Entry>(entries)
      .filter(([, entry]) => isOffered(entry, access))
      .map(([name, entry]) => link(name, entry, current));
    if (title === "" || links.length === 0) return join(links);
    return html`<div role="group" aria-label="${title}">
      <b aria-hidden="true">${title}</b>${join(links)}
    </div>`;
  });
  return html`<nav id="menu" aria-label="Main" popover>${join(groups)}</nav>`;
}
