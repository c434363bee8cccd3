/** Which command sends the requests of a route. Options are found by the names of fields. */
import { isDeepStrictEqual } from "node:util";
import type { ApiRoute } from "../../domain/index.ts";

/** A request's body, or its query. */
export type Fields = Readonly<Record<string, unknown>>;

export interface RouteCommand {
  /**
   * The command's words. `{id}` is a parameter of the path, `<field>` is an argument, and `[field]`
   * is an optional argument.
   */
  readonly line: string;
  /** Fields that these words send, and that the request must therefore have. */
  readonly sends?: Fields;
  /** Values that need no option, because an absent field has the same effect. */
  readonly defaults?: Fields;
  /** False if the command would send something else for these fields. */
  readonly accepts?: (fields: Fields) => boolean;
}

const isGiven = (value: unknown): boolean => value !== undefined && !isDeepStrictEqual(value, []);

/** Two commands for the values of a switch. */
const either = (field: string, on: string, off: string): RouteCommand[] => [
  { line: on, sends: { [field]: true } },
  { line: off, sends: { [field]: false } },
];

const withMode = (line: string): RouteCommand[] => [
  { line, defaults: { mode: "full" } },
  { line: `${line} --no-memory`, sends: { mode: "filesystem" } },
];

/** The command leaves the mode to the daemon, which derives it from the other fields. */
const redo = (redo_mode: string, hasNodes: boolean, failed_only: boolean): RouteCommand => ({
  line: `tpl redo {id}${failed_only ? " --failed-only" : ""}`,
  sends: { redo_mode },
  defaults: { failed_only, distribution_scope: [] },
  accepts: (fields) =>
    isGiven(fields["distribution_scope"]) === hasNodes && (failed_only || !fields["failed_only"]),
});

const RUN_DEFAULTS = { env: {}, labels: {}, node_labels: {}, volumes: [], networks: [] };

/** The command sends a volume either in `volumes` or in `mounts`, and all in the same field. */
const hasOneVolumeField = ({ volumes, mounts }: Fields) => !(isGiven(volumes) && isGiven(mounts));

const hasValueForHosts = ({ value, hosts }: Fields) => isGiven(value) || hosts === undefined;

/** Of several commands for a route, the first that can send the request is chosen. */
export const ROUTE_COMMANDS: Readonly<
  Partial<Record<ApiRoute, string | RouteCommand | readonly RouteCommand[]>>
> = {
  "POST /v1/templates/from-image": {
    line: "tpl create-from-image",
    defaults: { labels: {}, exposed_ports: [], distribution_scope: [] },
    // The command has a default size, and probes the first port unless it is given another.
    accepts: ({ writable_layer_size, exposed_ports, container_overrides }) =>
      isGiven(writable_layer_size) &&
      (!isGiven(exposed_ports) || isGiven((container_overrides as Fields | undefined)?.["probe"])),
  },
  "POST /v1/templates/{id}/redo": [
    { line: "tpl redo {id}", defaults: { distribution_scope: [] } },
    redo("ALL", false, false),
    redo("NODES", true, false),
    redo("FAILED_ONLY", false, true),
    redo("FAILED_NODES", true, true),
  ],
  "DELETE /v1/templates/{id}": "tpl delete {id}",
  "PUT /v1/templates/{id}/alias": [
    { line: "tpl rename {id}", sends: { alias: null } },
    { line: "tpl rename {id} [alias]", defaults: { alias: "" } },
  ],
  "PUT /v1/templates/{id}/labels": "tpl label {id} <labels>",
  "PUT /v1/templates/{id}/protection": either(
    "protected",
    "tpl protect {id}",
    "tpl unprotect {id}",
  ),
  "PUT /v1/templates/{id}/sharing": either("shared", "tpl share {id}", "tpl unshare {id}"),
  "PUT /v1/templates/{id}/sleep": "tpl sleep-after {id} <sleep_after_s>",
  "PUT /v1/templates/{id}/durable": "tpl durable {id} <durable>",
  "GET /v1/templates/{id}/export": "tpl export {id} --output FILE",
  "POST /v1/import": "import FILE",
  "PUT /v1/tags/{name}": [
    { line: "tag promote {name} <template_id> --new", sends: { expected_template_id: null } },
    { line: "tag promote {name} <template_id>" },
  ],
  "POST /v1/tags/{name}/rollback": "tag rollback {name}",
  "DELETE /v1/tags/{name}": "tag delete {name}",
  "POST /v1/jobs/{id}/cancel": "job cancel {id}",

  "POST /v1/gc": {
    line: "gc",
    accepts: ({ dry_run, remove }) => dry_run !== "true" || remove === undefined,
  },
  "POST /v1/retention": "retention",
  "POST /v1/compat/rescan": [
    {
      line: "compat rescan [node_ids] --all",
      sends: { all_nodes: true },
      defaults: { node_ids: [] },
    },
    { line: "compat rescan [node_ids]", defaults: { all_nodes: false, node_ids: [] } },
  ],
  "POST /v1/templates/{id}/compat/adopt": "compat adopt {id}",
  "POST /v1/compat/resnapshot/resume": "compat resnapshot --resume",

  "POST /v1/sandboxes": {
    line: "sandbox run <template_id>",
    defaults: RUN_DEFAULTS,
    accepts: hasOneVolumeField,
  },
  "DELETE /v1/sandboxes/{id}": "sandbox delete {id}",
  "POST /v1/sandboxes/{id}/pause": withMode("sandbox pause {id}"),
  "POST /v1/sandboxes/{id}/resume": "sandbox resume {id}",
  "POST /v1/sandboxes/{id}/stop": "sandbox stop {id}",
  "POST /v1/sandboxes/{id}/start": "sandbox start {id}",
  "PUT /v1/sandboxes/{id}/timeout": "sandbox timeout {id} <timeout_s>",
  "POST /v1/sandboxes/{id}/resize": {
    line: "sandbox resize {id}",
    accepts: ({ cpus, memory }) => isGiven(cpus ?? memory),
  },
  "POST /v1/sandboxes/{id}/move": "sandbox move {id} [node]",
  "POST /v1/sandboxes/{id}/fork": { line: "sandbox fork {id}", defaults: { labels: {} } },
  "POST /v1/sandboxes/{id}/recover": "sandbox recover {id}",

  "POST /v1/sandboxes/{id}/snapshots": withMode("snapshot create {id}"),
  "POST /v1/sandboxes/{id}/rollback": "snapshot rollback {id} <snapshot_id>",
  "POST /v1/snapshots/{id}/nodes": [
    { line: "snapshot deliver {id} --all", sends: { nodes: "ALL" } },
    { line: "snapshot deliver {id}", accepts: ({ nodes }) => isGiven(nodes) },
  ],
  "PUT /v1/snapshots/{id}/copies": "snapshot copies {id} <copies>",
  "PUT /v1/snapshots/{id}/protection": either(
    "protected",
    "snapshot protect {id}",
    "snapshot unprotect {id}",
  ),
  "GET /v1/snapshots/{id}/export": "snapshot export {id} --output FILE",
  "DELETE /v1/snapshots/{id}": "snapshot delete {id}",

  "POST /v1/volumes": { line: "volume create <name>", defaults: { labels: {} } },
  "DELETE /v1/volumes/{name}": "volume delete {name}",
  "POST /v1/volumes/{name}/resize": "volume resize {name} <size_bytes>",
  "PUT /v1/volumes/{name}/copies": "volume copies {name} <copies>",
  "POST /v1/volumes/{name}/move": "volume move {name} [node]",
  "POST /v1/volumes/{name}/recover": "volume recover {name}",
  "POST /v1/volumes/{name}/snapshots": "volume snapshot create {name} [name]",
  "POST /v1/volumes/{name}/rollback": "volume snapshot rollback {name} <snapshot>",
  "DELETE /v1/volumes/{name}/snapshots/{snapshot}": "volume snapshot delete {name} {snapshot}",

  "POST /v1/networks": { line: "network create <name>", defaults: { labels: {} } },
  "DELETE /v1/networks/{name}": "network delete {name}",
  "POST /v1/networks/{name}/pause": "network pause {name}",
  "POST /v1/networks/{name}/resume": "network resume {name}",
  "POST /v1/networks/{name}/fork": "network fork {name}",

  "POST /v1/secrets": {
    line: "secret create <name>",
    defaults: { rules: [], labels: {} },
    accepts: ({ value }) => isGiven(value),
  },
  "PUT /v1/secrets/{name}": [
    { line: "secret update {name}", accepts: ({ value }) => isGiven(value) },
    // The command keeps the value only if nothing but the rules changes.
    {
      line: "secret update {name} --clear-http",
      sends: { replace_rules: true },
      defaults: { rules: [] },
      accepts: hasValueForHosts,
    },
    { line: "secret update {name} --clear-http", sends: { rules: [] }, accepts: hasValueForHosts },
    { line: "secret update {name}", accepts: ({ hosts, rules }) => isGiven(rules) && !hosts },
  ],
  "DELETE /v1/secrets/{name}": "secret delete {name}",

  "POST /v1/webhooks": "webhook create <name> <url>",
  "PUT /v1/webhooks/{name}": {
    line: "webhook update {name}",
    accepts: (fields) => Object.values(fields).some(isGiven),
  },
  "POST /v1/webhooks/{name}/test": "webhook test {name}",
  "POST /v1/webhooks/{name}/retry": "webhook retry {name}",
  "DELETE /v1/webhooks/{name}": "webhook delete {name}",

  "POST /v1/projects": "project create <name>",
  "PUT /v1/projects/{name}": "project update {name}",
  "POST /v1/projects/{name}/suspend": "project suspend {name}",
  "POST /v1/projects/{name}/resume": "project resume {name}",
  "DELETE /v1/projects/{name}": "project delete {name}",
  "POST /v1/tokens": "token create",
  "DELETE /v1/tokens/{id}": "token revoke {id}",

  "POST /v1/cluster/join-tokens": "cluster token",
  "DELETE /v1/cluster/join-tokens/{id}": "cluster revoke {id}",
  "DELETE /v1/cluster/losses": "cluster acknowledge",
  "POST /v1/nodes/{id}/drain": [
    { line: "cluster drain {id}", defaults: { drained: true } },
    { line: "cluster undrain {id}", sends: { drained: false } },
  ],
  "DELETE /v1/nodes/{id}": "cluster remove {id}",
};

export const listRouteCommands = (route: ApiRoute): readonly RouteCommand[] =>
  [ROUTE_COMMANDS[route] ?? []].flat().map((line) => (typeof line === "string" ? { line } : line));
