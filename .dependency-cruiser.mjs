// The import check, which `npm run deps` runs. ARCHITECTURE.md says what each folder does.

/**
 * The order of the folders within each of these folders of `src`, lowest layer first. The names in
 * one string form a layer. A folder may import itself and the layers before its own, but no other
 * folder of its own layer. A new folder needs a place here before its neighbours can import it.
 */
const LAYERS = {
  domain: [
    "base",
    "cluster",
    "access",
    "node",
    "guest",
    "image",
    "records",
    "template",
    "build",
    "sandbox",
    "loss",
    "job",
    "maintenance",
    "webhook",
    "catalog",
    "transfer",
    "service",
  ],
  gossip: [
    "ports",
    "channels leaders sync",
    "members registers swarm",
    "formation libp2p",
    "discovery",
  ],
  ui: ["frame", "models", "actions", "fragments", "pages", "live", "routes"],
  client: ["api", "dockerfile folders", "sandboxes", "docker-api library mcp"],
  daemon: ["host", "control debug packets", "http", "proxy", "start"],
  "daemon/control": [
    "records",
    "deps",
    "rpc",
    "limits",
    "disk inventory jobs refs secrets usage webhooks",
    "quotas transfer",
    "access artifacts content volumes",
    "chunks replicas",
    "builds bundles sandboxes",
    "disk-use history leases networks pruning scheduler templates",
    "ownership",
    "backups bucket mounts",
    "lifecycle",
    "snapshots",
    "cluster",
  ],
  runtime: [
    "old-guests",
    "disk guest memory network",
    "agent",
    "vm",
    "nbd",
    "exec qemu rootfs",
    "drivers.ts",
  ],
  "runtime/vm": [
    "guest-limit.ts hypervisor.ts process-state.ts",
    "folders",
    "cgroups guests",
    "supervision",
    "snapshots",
    "starts",
    "operations",
    "driver.ts",
    "workers",
  ],
};

/** The packages that the domain may import, besides node:path. They do no I/O. */
const PURE_PACKAGES = ["csv-stringify", "fastest-levenshtein", "ipaddr\\.js", "shlex", "zod"];

/**
 * The files through which old data enters, and the only ones that may import `src/migrations`. All
 * other code knows only today's formats.
 */
const ENTRANCES = [
  // The data folder.
  "daemon/start/state.ts",
  "daemon/start/chunks.ts",
  "daemon/start/http.ts",
  // What docker-api has stored with containers.
  "client/docker-api/containers/client-data.ts",
  "client/docker-api/containers/containers.ts",
  // Backups, bundles and buckets.
  "daemon/control/backups/read.ts",
  "daemon/control/backups/record-lines.ts",
  "daemon/control/backups/restore-records.ts",
  "daemon/control/bundles/exports.ts",
  // Peers.
  "daemon/control/scheduler/start.ts",
  "daemon/control/volumes/cluster-needs.ts",
  // Sandboxes that arrive by a move, or from a checkpoint, a backup or the bucket.
  "daemon/control/sandboxes/hand-over.ts",
  // The requests and mounts of new sandboxes, and the conversion that waits for networks.
  "daemon/control/lifecycle/folder-volumes/container-volumes.ts",
  "daemon/control/lifecycle/folder-volumes/deferred-mounts.ts",
  "daemon/control/networks/member-access.ts",
  // The conversions of templates that need more than one record.
  "daemon/start/daemon.ts",
  "daemon/start/services.ts",
  "daemon/control/templates/job-template.ts",
  "daemon/control/templates/unchanged-builds.ts",
];

/** Matches these folders and files of `parent`. */
const toPattern = (parent, names) =>
  `^src/${parent}/(${names.join("|").replaceAll(".", "\\.")})(/|$)`;

const toLayerRules = (parent, layers) =>
  layers.flatMap((layer, index) => {
    const lower = layers.slice(0, index).flatMap((names) => names.split(" "));
    return layer.split(" ").map((name) => ({
      name: `${parent}/${name}-layer`,
      comment: `see LAYERS for the order within src/${parent}`,
      severity: "error",
      from: { path: toPattern(parent, [name]) },
      to: { path: `^src/${parent}/`, pathNot: toPattern(parent, [...lower, name]) },
    }));
  });

const only = (from, allowed, comment) => ({
  name: `${from}-imports`,
  comment,
  severity: "error",
  from: { path: `^src/${from}/` },
  to: { path: "^src/", pathNot: `^src/(${allowed.join("|")})/` },
});

export default {
  forbidden: [
    ...Object.entries(LAYERS).flatMap(([parent, layers]) => toLayerRules(parent, layers)),
    only("domain", ["domain"], "the domain imports nothing but itself"),
    only(
      "storage",
      ["storage", "domain", "formats/packs", "system"],
      "storage knows the domain, packs and system",
    ),
    only(
      "gossip",
      ["gossip", "domain", "formats/packs", "system"],
      "gossip knows the domain, packs and system",
    ),
    {
      name: "libp2p-in-one-place",
      severity: "error",
      from: { path: "^src/", pathNot: "^src/gossip/libp2p/" },
      to: { path: "node_modules/(libp2p|@libp2p|@chainsafe|@multiformats)/" },
    },
    only("system", ["system", "domain", "formats/packs"], "system knows the domain and packs"),
    only("formats", ["formats", "domain"], "formats know the domain only"),
    only(
      "client",
      ["client", "migrations", "formats", "system", "domain"],
      "clients use only the daemon's API",
    ),
    only("images", ["images", "formats", "system", "domain"], "images serve control through ports"),
    only(
      "runtime",
      ["runtime", "images", "storage", "formats", "system", "domain"],
      "guests serve control through ports",
    ),
    {
      name: "only-commands-are-clients",
      comment: "the service never calls itself through a client",
      severity: "error",
      from: { path: "^src/daemon/" },
      to: { path: "^src/(cli|client)/" },
    },
    only(
      "migrations",
      ["migrations", "storage", "formats", "system", "domain"],
      "migrations reach guests and control through ports",
    ),
    {
      name: "migrations-at-entrances",
      comment: "old data is converted where it enters; see ENTRANCES",
      severity: "error",
      from: {
        path: "^src/",
        pathNot: ["^src/migrations/", ...ENTRANCES.map((file) => `^src/${file}$`)],
      },
      to: { path: "^src/migrations/" },
    },
    only("ui", ["ui", "domain"], "ui knows the domain only"),
    only("system/work", ["system/work", "domain"], "the simulation runs the work queue"),
    {
      name: "domain-is-pure",
      severity: "error",
      from: { path: "^src/domain/" },
      to: {
        dependencyTypes: ["core", "npm"],
        pathNot: [`node_modules/(${PURE_PACKAGES.join("|")})/`, "^(node:)?path(/posix)?$"],
      },
    },
    {
      name: "across-folders-through-index",
      severity: "error",
      from: { path: "^src/", pathNot: "^src/domain/" },
      // In core.ts, the package for CSV would slow the start of every command.
      to: { path: "^src/domain/", pathNot: "^src/domain/(index|core|access/usage-csv)\\.ts$" },
    },
    {
      name: "siblings-through-index",
      severity: "error",
      from: { path: "^src/(cli|daemon|migrations|runtime)/" },
      to: {
        path: "^src/(storage|gossip|ui)/",
        pathNot: "^src/(storage|gossip|ui)/index\\.ts$",
      },
    },
    {
      name: "durable-writes-load-nothing",
      comment: "client commands and threads use them without loading LevelDB or zod",
      severity: "error",
      from: { path: "^src/system/durable\\.ts$" },
      to: { dependencyTypesNot: ["core"] },
    },
    { name: "no-circular", severity: "error", from: {}, to: { circular: true } },
    {
      name: "folders-form-no-circle",
      comment: "a folder can be read and changed without the folders that import it",
      severity: "error",
      scope: "folder",
      from: { path: "^src/" },
      to: { circular: true },
    },
    {
      name: "control-runs-anywhere",
      comment: "the simulation runs it without a host, HTTP or guests",
      severity: "error",
      from: { path: "^src/daemon/control/" },
      to: { path: "^src/(images|runtime|daemon/(start|http|packets|proxy))/" },
    },
    {
      name: "http-drives-nothing",
      comment: "the API reaches images and guests only through control",
      severity: "error",
      from: { path: "^src/daemon/http/" },
      to: { path: "^src/(images|runtime|daemon/(start|packets|proxy))/" },
    },
    {
      name: "hypervisors-through-drivers",
      comment: "vm/ and all other code reach a hypervisor only through runtime/drivers.ts",
      severity: "error",
      from: { path: "^src/", pathNot: "^src/runtime/(qemu/|drivers\\.ts$)" },
      to: { path: "^src/runtime/qemu/" },
    },
    {
      name: "drivers-in-one-list",
      comment: "no driver knows another, and the daemon starts them through runtime/drivers.ts",
      severity: "error",
      from: { path: "^src/(?:runtime/(\\w+)|daemon/start)/" },
      to: { path: "^src/runtime/(exec|rootfs)/", pathNot: "^src/runtime/$1/" },
    },
    {
      name: "old-guests-through-index",
      comment: "index.ts lists all that live code may ask about the guests of earlier releases",
      severity: "error",
      from: { path: "^src/", pathNot: "^src/runtime/old-guests/" },
      to: { path: "^src/runtime/old-guests/", pathNot: "^src/runtime/old-guests/index\\.ts$" },
    },
    {
      name: "makers-know-no-control",
      comment: "packets, the proxy and the host serve control through its ports",
      severity: "error",
      from: { path: "^src/daemon/(packets|proxy|host)/" },
      to: { path: "^src/daemon/(start|http|control)/" },
    },
  ],
  options: {
    doNotFollow: { path: "node_modules" },
    tsConfig: { fileName: "tsconfig.json" },
    tsPreCompilationDeps: true,
    enhancedResolveOptions: { exportsFields: ["exports"], conditionNames: ["import", "node"] },
  },
};
