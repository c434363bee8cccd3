/** Texts, filters and addresses of sandboxes. Pure. */
import {
  SANDBOX_STATUSES,
  endText,
  findDeadline,
  findDeletionAt,
  nextTimeoutAt,
  waitsForMemory,
} from "../../domain/index.ts";
import type { SandboxFilter, SandboxInfo, SandboxStats } from "../../domain/index.ts";
import { absoluteTime, formatSize, formatDuration, parseTime } from "../frame/format.ts";
import { MAX_COUNTED, PAGE_ROWS } from "./paging.ts";
import { timeoutVerb } from "./sandbox-timeouts.ts";
import { sentence } from "./templates.ts";

export const sandboxName = ({ name, sandbox_id }: SandboxInfo): string => name ?? sandbox_id;
export const sandboxPath = (idOrName: string, more = ""): string =>
  `/ui/sandboxes/${encodeURIComponent(idOrName)}${more}`;

export const hasEnded = ({ status }: Pick<SandboxInfo, "status">): boolean =>
  status === "STOPPED" || status === "DELETED";

/** `in 12 min`, `no timeout`, or blank for a sandbox that has ended. */
export function endsIn(box: SandboxInfo, now: number): string {
  if (hasEnded(box) || box.unreachable === true) return "";
  const end = parseTime(nextTimeoutAt(box) ?? findDeadline(box));
  if (end !== undefined) return `in ${formatDuration(Math.max(0, end - now))}`;
  if (box.status !== "PAUSED") return "no timeout";
  if (box.timeout_s === undefined) return "no timeout";
  return `${formatDuration(box.timeout_s * 1_000)} after its resume`;
}

/** Says what happens at the time of `endsIn`; blank if there is no such time. */
export function endVerb(box: SandboxInfo): string {
  const isPaused = box.status === "PAUSED";
  if (hasEnded(box) || box.unreachable === true) return "";
  if (isPaused && findDeadline(box) !== undefined) return "deleted";
  const end = isPaused ? box.timeout_s : nextTimeoutAt(box);
  return end === undefined ? "" : timeoutVerb(box);
}

/** Says when the sandbox is deleted while it does not run. */
export function deletionText(box: SandboxInfo): string | undefined {
  const end =
    box.status === "STOPPED" && box.on_timeout !== "pause" ? parseTime(box.end_at) : undefined;
  if (end !== undefined && findDeadline(box) === box.end_at)
    return `by its timeout, at ${absoluteTime(end)}`;
  if (box.delete_after_s === undefined) return undefined;
  const at = parseTime(findDeletionAt(box));
  const rule = `when paused or stopped for ${formatDuration(box.delete_after_s * 1_000)}`;
  return at === undefined ? rule : `${rule}: at ${absoluteTime(at)}`;
}

/** Summarises the sandbox's state, with the reason of its end. */
export function sandboxSentence(box: SandboxInfo): string {
  if (box.unreachable === true)
    return `Its node ${box.node_id} does not respond. The sandbox was ${box.status.toLowerCase()} when that node was last heard of.`;
  if (box.end !== undefined)
    return `${box.status === "DELETED" ? "Deleted. " : ""}${sentence(endText(box.end))}`;
  const where = `on ${box.node_id}`;
  if (box.status === "STARTING") return `Being started ${where}.`;
  if (box.status === "PAUSED") {
    const use = box.auto_resume === true ? " It resumes when somebody uses it." : "";
    const deadline = findDeadline(box);
    const until = parseTime(deadline);
    const cause =
      deadline === box.paused_until ? "Its project's limit deletes it" : "It is deleted";
    const limit = until === undefined ? "" : ` ${cause} at ${absoluteTime(until)}.`;
    return `Paused ${where}, with its memory and disk.${use}${limit}`;
  }
  if (hasEnded(box)) return `It no longer runs ${where}.`;
  const at = parseTime(box.end_at);
  const ends = [
    ...(at === undefined ? [] : [`at ${absoluteTime(at)}`]),
    ...(box.idle_timeout_s === undefined
      ? []
      : [`after ${formatDuration(box.idle_timeout_s * 1_000)} without use`]),
  ];
  const end =
    ends.length === 0 ? "It has no timeout" : `It is ${timeoutVerb(box)} ${ends.join(", or ")}`;
  if (waitsForMemory(box))
    return `Waits for memory ${where}, and continues when there is room. ${end}.`;
  if (box.asleep_since !== undefined) return `Sleeps ${where}; any use wakes it. ${end}.`;
  return `Runs ${where}. ${end}.`;
}

/** How the visitor reaches this node. */
export interface Visit {
  /** Address of the page. */
  readonly url: string;
  /** Ports then need a token, which browsers do not send. */
  readonly needsToken: boolean;
  readonly nodeId: string;
}

export interface PortLink {
  readonly port: string;
  readonly text: string;
  /** Absent if the visitor's browser can't reach it. */
  readonly href?: string;
}

const LOOPBACK = /^(?:localhost|.+\.localhost|127(?:\.\d+){3}|\[?::1\]?)$/;
/** Other ids can't be part of a host name. */
const HOST_LABEL = /^[a-z0-9-]{1,56}$/;

const IP_ADDRESS = /^(?:[\d.]+|\[.*\])$/;

/**
 * Addresses of the ports. A link never leads to a loopback address, which would be the visitor's
 * own computer. It leads through this node's gateway, by a subdomain of the name that the visitor
 * came by; beyond `localhost` that needs a wildcard in DNS.
 */
export function portLinks(box: SandboxInfo, { url, needsToken, nodeId }: Visit): PortLink[] {
  const { protocol, hostname, port: own } = new URL(url);
  const isLocal = LOOPBACK.test(hostname);
  // No certificate covers the subdomains of localhost.
  const local = protocol === "http:" ? "sandbox.localhost" : undefined;
  const domain = isLocal ? local : IP_ADDRESS.test(hostname) ? undefined : hostname;
  // Names are unique only within a project.
  const names = box.project === undefined ? [sandboxName(box), box.sandbox_id] : [box.sandbox_id];
  const label = names.find((name) => HOST_LABEL.test(name));
  // Browsers send no token.
  const isOpen = !needsToken || box.public_ports === true;
  return Object.entries(box.ports).map(([port, address]) => {
    const isAny = ["0.0.0.0", "::"].includes(address.host);
    const host = isAny && box.node_id === nodeId ? hostname : address.host;
    const direct = `${host}:${address.port}`;
    if (!LOOPBACK.test(host) && (!isAny || box.node_id === nodeId)) {
      return { port, text: direct, href: `http://${direct}/` };
    }
    if (!isOpen || domain === undefined || label === undefined) {
      return { port, text: `${direct}, only on ${box.node_id}` };
    }
    const text = `${port}-${label}.${domain}${own === "" ? "" : `:${own}`}`;
    return { port, text, href: `${protocol}//${text}/` };
  });
}

/**
 * A request that reaches the sandbox's first port through this node, from wherever the page does.
 */
export function portCommand(box: SandboxInfo, { url, needsToken }: Visit): string | undefined {
  const [port] = Object.keys(box.ports);
  if (port === undefined) return undefined;
  const token = needsToken && box.public_ports !== true ? ` -H "X-Sandbox-Token: $TOKEN"` : "";
  const target = `-H 'X-Sandbox-Id: ${box.sandbox_id}' -H 'X-Sandbox-Port: ${port}'`;
  return `curl ${target}${token} ${new URL(url).origin}/`;
}

/** `3 % of 2 CPUs`. */
export const cpuText = ({ cpu_used_pct: used, cpu_count: count }: SandboxStats): string =>
  `${used === undefined ? "–" : `${Math.round(used)} %`} of ${count} CPU${count === 1 ? "" : "s"}`;

export const memoryText = (use: SandboxStats): string =>
  use.memory_used_bytes === undefined
    ? formatSize(use.memory_total_bytes)
    : `${formatSize(use.memory_used_bytes)} of ${formatSize(use.memory_total_bytes)}`;

export interface SandboxQuery {
  readonly text: string;
  readonly status: string;
  readonly label: string;
  readonly template: string;
  readonly node: string;
  readonly project: string;
  readonly all: boolean;
  readonly filter: SandboxFilter;
  readonly isFiltered: boolean;
}

/**
 * Reads the filter from the address.
 * @param findTemplateId gives the id of a template by its name; undefined if it has no such name
 */
export function readSandboxQuery(
  query: (name: string) => string | undefined,
  findTemplateId: (template: string) => string | undefined,
): SandboxQuery {
  const word = (name: string): string => (query(name) ?? "").trim().slice(0, 4_400);
  const [label, template, next] = [word("label"), word("template"), word("next_token")];
  const [node, project] = [word("node"), word("project")];
  const status = SANDBOX_STATUSES.find((status) => status === word("status").toUpperCase()) ?? "";
  const all = word("all") !== "" || status === "DELETED";
  const text = word("text");
  const templateId = template === "" ? undefined : findTemplateId(template);
  return {
    text,
    status,
    label,
    template,
    node,
    project,
    all,
    isFiltered: [text, status, label, template, node, project].some((text) => text !== "") || all,
    filter: {
      cluster: true,
      all,
      limit: PAGE_ROWS,
      count_up_to: MAX_COUNTED,
      ...(status === "" ? {} : { statuses: [status] }),
      ...(label === "" ? {} : { labels: [label] }),
      ...(templateId === undefined ? {} : { template: templateId }),
      ...(node === "" ? {} : { node }),
      ...(project === "" ? {} : { project }),
      ...(next === "" ? {} : { next_token: next }),
    },
  };
}

/** The folder above a path; `/` has none. */
export const parentPath = (path: string): string | undefined =>
  path === "/" ? undefined : path.slice(0, path.lastIndexOf("/")) || "/";

/** Path of an entry in a folder. */
export const within = (folder: string, name: string): string =>
  `${folder === "/" ? "" : folder}/${name}`;

/** `drwxr-xr-x` as `ls` shows it. */
export function modeText(mode: number, isFolder: boolean): string {
  const bits = [6, 3, 0].map((shift) => mode >> shift);
  const letters = bits.map((bit) =>
    [bit & 4 ? "r" : "-", bit & 2 ? "w" : "-", bit & 1 ? "x" : "-"].join(""),
  );
  return `${isFolder ? "d" : "-"}${letters.join("")}`;
}

/** The text of a file's beginning, or undefined if it is not text. */
export function decodeText(bytes: Uint8Array): string | undefined {
  if (bytes.includes(0)) return undefined;
  try {
    // A character may be cut at the end.
    return new TextDecoder("utf-8", { fatal: true }).decode(bytes, { stream: true });
  } catch {
    return undefined;
  }
}
