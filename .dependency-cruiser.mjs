const only = (from, allowed, comment) => ({
  name: `${from}-imports`,
  comment,
  severity: "error",
  from: { path: `^src/${from}/` },
  to: { path: "^src/", pathNot: `^src/(${allowed.join("|")})/` },
});

/** The domain's folders. Each imports only from itself and from the folders before it. */
const DOMAIN = `base cluster access node guest image records template build sandbox maintenance
  webhook catalog transfer service`
  .split(/\s+/)
  .map((folder) => `domain/${folder}`);

export default {
  forbidden: [
    only("domain", ["domain"], "the domain imports nothing but itself"),
    ...DOMAIN.map((folder, index) =>
      only(folder, DOMAIN.slice(0, index + 1), "the domain's folders have a fixed order"),
    ),
    only("storage", ["storage", "domain", "formats/packs"], "storage knows the domain and packs"),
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
    only("system", ["system", "domain"], "system knows the domain only"),
    only("formats", ["formats", "domain"], "formats know the domain only"),
    only("client", ["client", "formats", "system", "domain"], "clients use only the daemon's API"),
    {
      name: "only-commands-are-clients",
      comment: "the service never calls itself through a client",
      severity: "error",
      from: { path: "^src/daemon/", pathNot: "^src/daemon/(cli/|main\\.ts$)" },
      to: { path: "^src/client/" },
    },
    only("ui", ["ui", "domain"], "ui knows the domain only"),
    only("daemon/work", ["daemon/work", "domain"], "control and runtime share the work queue"),
    {
      name: "domain-is-pure",
      severity: "error",
      from: { path: "^src/domain/" },
      to: { dependencyTypes: ["core", "npm"], pathNot: "node_modules/zod" },
    },
    {
      name: "across-folders-through-index",
      severity: "error",
      from: { path: "^src/(storage|gossip|ui|daemon|client|formats|system)/" },
      to: { path: "^src/domain/", pathNot: "^src/domain/(index|core)\\.ts$" },
    },
    {
      name: "siblings-through-index",
      severity: "error",
      from: { path: "^src/daemon/" },
      to: {
        path: "^src/(storage|gossip|ui)/",
        pathNot: "^src/((storage|gossip|ui)/index|storage/durable)\\.ts$",
      },
    },
    {
      name: "durable-writes-load-nothing",
      comment: "client commands and threads use them without loading LevelDB or zod",
      severity: "error",
      from: { path: "^src/storage/durable\\.ts$" },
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
      to: { path: "^src/daemon/(cli|start|http|images|packets|proxy|runtime)/" },
    },
    {
      name: "http-drives-nothing",
      comment: "the API reaches images and guests only through control",
      severity: "error",
      from: { path: "^src/daemon/http/" },
      to: { path: "^src/daemon/(cli|start|images|packets|proxy|runtime)/" },
    },
    {
      name: "hypervisors-through-drivers",
      comment: "vm/ and all other code reach a hypervisor only through runtime/drivers.ts",
      severity: "error",
      from: { path: "^src/", pathNot: "^src/daemon/runtime/(qemu/|drivers\\.ts$)" },
      to: { path: "^src/daemon/runtime/qemu/" },
    },
    {
      name: "drivers-in-one-list",
      comment: "no driver knows another, and the daemon starts them through runtime/drivers.ts",
      severity: "error",
      from: { path: "^src/daemon/(?:runtime/(\\w+)|start)/" },
      to: { path: "^src/daemon/runtime/(exec|rootfs)/", pathNot: "^src/daemon/runtime/$1/" },
    },
    {
      name: "makers-know-no-control",
      comment: "images, guests and the host serve control through its ports",
      severity: "error",
      from: { path: "^src/daemon/(images|packets|proxy|runtime|host)/" },
      to: { path: "^src/daemon/(cli|start|http|control)/" },
    },
  ],
  options: {
    doNotFollow: { path: "node_modules" },
    tsConfig: { fileName: "tsconfig.json" },
    tsPreCompilationDeps: true,
    enhancedResolveOptions: { exportsFields: ["exports"], conditionNames: ["import", "node"] },
  },
};
