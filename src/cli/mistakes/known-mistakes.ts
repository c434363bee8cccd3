/** What users of docker, podman and e2b type, where the tree of commands gives no answer. */

export interface Advice {
  /** Introduces the commands, or stands alone. */
  readonly note?: string;
  /** Command lines without the program's name. */
  readonly commands: readonly string[];
}

const use = (...commands: string[]): Advice => ({ commands });
const say = (note: string, ...commands: string[]): Advice => ({ note, commands });
const DOCKER_API = "docker-api --socket FILE --detach";

/** Gives each of a key's comma-separated names an entry of its own. */
const byName = <T>(rows: Readonly<Record<string, T>>): ReadonlyMap<string, T> =>
  new Map(
    Object.entries(rows).flatMap(([names, value]) =>
      names.split(", ").map((name) => [name, value] as const),
    ),
  );

/** Other programs' names for our groups of commands. */
export const NOUNS = byName({
  "container, sbx, vm": "sandbox",
  "image, buildx, builder": "tpl",
  swarm: "cluster",
  server: "daemon",
});

/** The verbs of a row mean the same. Of a group's commands, the first in the row is suggested. */
export const SYNONYMS: readonly (readonly string[])[] = [
  ["list", "ls", "ps"],
  ["delete", "revoke", "rm", "remove", "del", "destroy"],
  ["info", "status", "inspect", "show", "get", "describe"],
  ["create", "new", "add"],
  ["update", "edit", "set"],
  ["rollback", "restore", "revert"],
  ["export", "save"],
  ["logs", "log"],
  ["redo", "rebuild"],
  ["cp", "copy"],
  ["fork", "clone"],
  ["pause", "suspend"],
  ["resume", "unpause"],
  ["move", "mv", "migrate"],
];

/** A key begins with our name of the noun, so `sandbox top` also covers `container top`. */
export const KNOWN_COMMANDS = byName({
  "status, info, system info": use("ps", "daemon status", "cluster status", "doctor"),
  "list, ls": use("ps", "images"),
  "delete, remove, destroy": use("rm SANDBOX", "rmi TEMPLATE"),
  "sandbox, sandbox ps, sandbox ls, sandbox list": use("ps"),
  "tpl, tpl ls, tpl list": use("images"),
  "spawn, sandbox spawn, sandbox new, sandbox create": use("run IMAGE", "create IMAGE"),
  "shell, sh, bash, ssh, connect, sandbox shell, sandbox ssh, sandbox connect":
    use("exec -it SANDBOX sh"),
  "top, sandbox top": use("exec SANDBOX ps", "sandbox stats"),
  "metrics, sandbox metrics": use("sandbox stats"),
  "port, sandbox port": use("sandbox info SANDBOX", "port-forward SANDBOX PORT"),
  "update, sandbox update": use("sandbox resize SANDBOX --cpus N --memory SIZE"),
  "checkpoint, sandbox checkpoint, sandbox snapshot": use("snapshot create SANDBOX"),
  "sandbox restore": use("snapshot rollback SANDBOX SNAPSHOT", "resume SANDBOX"),
  "export, sandbox export": use(
    "cp SANDBOX:/FOLDER -",
    "tpl export TEMPLATE -o FILE",
    "snapshot export SNAPSHOT -o FILE",
  ),
  "save, tpl save": use("tpl export TEMPLATE -o FILE"),
  "load, tpl load, tpl import": use("pull docker-archive:FILE", "import BUNDLE"),
  "history, tpl history": use("tpl info TEMPLATE --include-request", "tag info TAG"),
  rename: say(
    "a sandbox keeps its name, except with `docker rename`; to rename a template",
    "tpl rename TEMPLATE NAME",
  ),
  "tpl log, tpl logs": use("job list --template-id TEMPLATE", "job log JOB"),
  "snapshot run, snapshot start": use("run SNAPSHOT"),
  "tpl tag": use("tag promote TAG TEMPLATE"),
  "untag, tpl untag": use("tag delete TAG"),
  "tpl publish": use("tpl share TEMPLATE"),
  "tpl unpublish": use("tpl unshare TEMPLATE"),
  "tpl init": say("write a Dockerfile, and build its folder", "build DIR --name NAME"),
  "push, tpl push": say(
    "templates are not pushed to registries; all nodes can use them, and a file takes them elsewhere",
    "tpl export TEMPLATE -o FILE",
  ),
  search: say("registries cannot be searched, but templates can", "images --text TEXT"),
  "login, logout, auth": say(
    "nodes use the logins of `docker login` and `podman login`; a command also takes a login, or a cluster's token",
    "pull --registry-username NAME --registry-password-file FILE IMAGE",
    "ps --server URL --token-file FILE",
  ),
  context: say(
    "choose a cluster with TEMPLATECENTER_SERVER, or for one command",
    "ps --server URL --token-file FILE",
  ),
  "compose, up, down, stack, pod": say(
    "`docker compose` runs its services as sandboxes, with the DOCKER_HOST that this command prints",
    DOCKER_API,
  ),
  "diff, sandbox diff, sandbox rename, tpl bake, system service": say(
    "use docker's own command, with the DOCKER_HOST that this command prints",
    DOCKER_API,
  ),
  "events, system events": use("audit --follow", "webhook create NAME URL"),
  "df, system df": use("storage"),
  system: use("storage", "gc", "daemon status", "doctor"),
  "prune, system prune": say(
    "stopped sandboxes, unused templates and their files are deleted separately",
    "ps --filter status=stopped",
    "rm SANDBOX",
    "retention --unused-ttl 7d --dry-run",
    "gc",
  ),
  "sandbox prune": say(
    "list the stopped sandboxes, and delete them",
    "ps -q --filter status=stopped",
    "rm SANDBOX",
  ),
  "tpl prune": use("retention --unused-ttl 7d --dry-run", "gc"),
  "volume prune": say(
    "list the unused volumes, and delete them",
    "volume list -q --filter dangling=true",
    "volume delete NAME",
  ),
  "secret set": use("secret create NAME --host HOST", "secret update NAME"),
  "init, serve, daemon, daemon run": use("daemon --detach"),
  "daemon log, daemon logs": say(
    "the log is in daemon.log of the data directory after --detach, and under systemd in `journalctl -u templatecenter`",
  ),
  "cluster init, cluster create, cluster join-token, node add": use(
    "cluster token",
    "cluster join TOKEN",
  ),
  "cluster list, cluster ls, cluster nodes": use("node list"),
  "cluster rm, cluster delete": use("cluster remove NODE", "cluster leave"),
});

/** Options whose nearest name would mislead. A note is for commands with the option `beside`. */
export const KNOWN_OPTIONS = byName({
  "--cpus, --cpu-count": {
    beside: "--cpu",
    note: "use --cpu, in millicores: --cpu 2000 is 2 processors",
  },
  "--cpu": { beside: "--cpus", note: "use --cpus, in processors: --cpus 1 is 1000 millicores" },
  "-m, --mem, --memory-mb": { beside: "--memory", note: "use --memory" },
  "--net": { beside: "--network", note: "use --network" },
  "--port, --expose": { beside: "--publish", note: "to reach a port, use --publish" },
  "--cwd": { beside: "--workdir", note: "use --workdir" },
  "--gpus, --gpu, --device": { beside: "--cpus", note: "sandboxes get no devices of the host" },
  "--cap-drop": {
    beside: "--cap-add",
    note: "root has all capabilities in its VM; --user chooses another user",
  },
});
