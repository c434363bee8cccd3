// The reference driver with one rule of the contract broken: `exec-faulty.mjs FAULT VERB`.
import { spawn } from "node:child_process";
import { appendFileSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import {
  CAPABILITIES,
  Failure,
  VERBS,
  end,
  guestPorts,
  main,
  notePath,
  read,
  recordPath,
  start,
  readState,
  write,
} from "./exec-reference.mjs";

const REFERENCE = fileURLToPath(new URL("exec-reference.mjs", import.meta.url));
/** The check cuts a call off at half of this time; even a busy host has begun the call by then. */
const CUT_MS = 5_000;
const startWith = (options) => async (request) => ({
  instance: await start(request.instance, request.generation, guestPorts(request), options),
});
/** Runs the reference's verb, then changes its response. */
const after = (verb, change) => async (request) => {
  const response = await VERBS[verb](request);
  return (await change(response, request)) ?? response;
};
const statePath = ({ snapshot }) => join(snapshot.dir, "state.json");
const unlessRefused = async (request, verb) => {
  try {
    return await VERBS[verb](request);
  } catch (error) {
    if (error.code !== "snapshot_unusable") throw error;
    writeFileSync(statePath(request), JSON.stringify({ note: "made up" }));
    return VERBS[verb](request);
  }
};

/**
 * Maps each fault to the check that must notice it and to the verbs that differ from the reference.
 * @type {Record<string, [check: string, ...rest: any[]]>}
 */
export const FAULTS = {
  "talks on standard output": ["capabilities", { capabilities: "talk" }],
  "accepts unknown verbs": ["unknown-verb", { "no-such-verb": () => ({}) }],
  "accepts any schema version": [
    "unknown-schema",
    { list: () => ({ instances: [] }) },
    "any schema",
  ],
  "accepts input that is not JSON": ["bad-input", { list: () => ({ instances: [] }) }, "any input"],
  "refuses unknown members": [
    "later-members",
    {
      list(request) {
        if (Object.keys(request).length > 2) throw new Failure("failed", "an unknown member");
        return VERBS.list(request);
      },
    },
  ],
  "cannot be used": ["probe", { probe: () => ({ available: false, detail: "no hypervisor" }) }],
  "reports other versions at each call": [
    "versions",
    {
      versions: after("versions", (reported) => ({
        ...reported,
        agent_version: String(process.pid),
      })),
    },
  ],
  "reports no port": [
    "boot",
    { boot: after("boot", ({ instance }) => void (instance.ports = {})) },
  ],
  "lets its guest hold standard error open": ["boot", { boot: startWith({ stderr: "inherit" }) }],
  "leaves its guest in its process group": [
    "boot-runs-on",
    { boot: startWith({ detached: false }) },
  ],
  "lists nothing": ["list", { list: () => ({ instances: [] }) }],
  "lists instances that do not run": [
    "list",
    {
      list: ({ instances }) => ({
        instances: instances.map(({ id }) => ({ id, generation: 1, ports: {} })),
      }),
    },
  ],
  "reports a wrong generation": [
    "list",
    { list: after("list", ({ instances }) => instances.forEach((one) => (one.generation = 7))) },
  ],
  "reports no usage": ["usage", { usage: () => ({ processes: 0, memory_bytes: 0 }) }],
  "leaves a file that it does not report": [
    "snapshot",
    {
      snapshot: after("snapshot", (_reported, request) =>
        writeFileSync(join(request.snapshot.dir, "more"), ""),
      ),
    },
  ],
  "reports a file that does not exist": [
    "snapshot",
    { snapshot: after("snapshot", ({ files }) => void files.push("memory")) },
  ],
  "does not stop": ["stop", { stop: () => ({}) }],
  "stops only once": [
    "stop-again",
    {
      async stop({ instance }) {
        const ended = await end(instance.dir);
        if (ended.length === 0) throw new Failure("not_running", "it does not run");
        return { ended };
      },
    },
  ],
  "snapshots an instance that does not run": [
    "not-running",
    {
      snapshot(request) {
        write(statePath(request), { note: read(notePath(request.instance.dir)) ?? "" });
        return { files: ["state.json"] };
      },
    },
  ],
  "restores every guest in its initial state": [
    "restore",
    {
      async restore(request) {
        write(notePath(request.instance.dir), "as built");
        return startWith({})(request);
      },
    },
  ],
  "depends on the path of the snapshot": [
    "restore",
    {
      snapshot: after("snapshot", (_reported, request) => {
        write(statePath(request), { ...read(statePath(request)), dir: request.snapshot.dir });
      }),
      restore(request) {
        const { dir } = read(statePath(request));
        return VERBS.restore({ ...request, snapshot: { dir } });
      },
    },
  ],
  "restores only one instance": [
    "side-by-side",
    {
      async restore(request) {
        // Creating a file is atomic: of two calls at the same moment, one is refused.
        try {
          writeFileSync(join(request.instance.dir, "../../restored"), "", { flag: "wx" });
        } catch {
          throw new Failure("failed", "another was started");
        }
        return VERBS.restore(request);
      },
    },
  ],
  "writes to the snapshot": [
    "snapshot-unchanged",
    { restore: after("restore", (_reported, request) => appendFileSync(statePath(request), "\n")) },
  ],
  "lists from its records alone": [
    "killed",
    {
      list: ({ instances }) => ({
        instances: instances.flatMap(({ id, dir }) => {
          const record = read(recordPath(dir));
          return record === undefined ? [] : [{ id, ...record }];
        }),
      }),
    },
  ],
  "restores from damaged files": [
    "unusable",
    { restore: (request) => unlessRefused(request, "restore") },
  ],
  "leaves a guest behind when it refuses": [
    "unusable",
    {
      async restore(request) {
        write(notePath(request.instance.dir), "early");
        await startWith({})(request);
        return VERBS.restore(request);
      },
    },
  ],
  "ignores SIGTERM": [
    "terminate",
    {
      async boot(request) {
        process.on("SIGTERM", () => undefined);
        const response = await VERBS.boot(request);
        await sleep(request.instance.id === "check-1" ? CUT_MS : 60_000);
        return response;
      },
    },
  ],
  "stops only guests it has recorded": [
    "cut-off",
    {
      async boot(request) {
        write(notePath(request.instance.dir), "as built");
        const args = [REFERENCE, "serve", request.instance.dir, "0", "end"];
        const options = { cwd: request.instance.dir, detached: true, stdio: "ignore" };
        const child = spawn(process.execPath, args, options);
        child.unref();
        await sleep(request.instance.id === "check-1" ? CUT_MS : 60_000);
        const port = read(join(request.instance.dir, "port"));
        const ports = Object.fromEntries(
          guestPorts(request).map((one) => [one, { host: "127.0.0.1", port }]),
        );
        const instance = { generation: 1, pid: child.pid, ports };
        write(recordPath(request.instance.dir), instance);
        return { instance };
      },
      async stop({ instance }) {
        return {
          ended: read(recordPath(instance.dir)) === undefined ? [] : await end(instance.dir),
        };
      },
    },
  ],
  "ends the guest that it snapshots": [
    "live-runs-on",
    {
      snapshot: after("snapshot", (_reported, { instance }) =>
        end(instance.dir).then(() => undefined),
      ),
    },
  ],
  "snapshots the initial state": [
    "live-state",
    {
      snapshot: after("snapshot", (_reported, request) => {
        if (request.live) write(statePath(request), { note: "as built" });
      }),
    },
  ],
  "recovers no running guest": ["recover-idle", { recover: () => ({ instance: null }) }],
  "rolls nothing back": [
    "rollback",
    {
      rollback({ instance, generation }) {
        const record = { ...read(recordPath(instance.dir)), generation };
        write(recordPath(instance.dir), record);
        return { instance: record };
      },
    },
  ],
  "moves to another port": [
    "rollback",
    {
      async rollback(request) {
        const { note } = read(statePath(request));
        await end(request.instance.dir);
        write(notePath(request.instance.dir), note);
        return startWith({})(request);
      },
    },
  ],
  "ends the guest before it checks the snapshot": [
    "rollback-unusable",
    {
      async rollback(request) {
        await end(request.instance.dir);
        readState(request.snapshot);
        throw new Failure("failed", "nothing else is asked of it");
      },
    },
  ],
  "cannot recover": [
    "rollback-cut",
    {
      async rollback(request) {
        const { note } = JSON.parse(readFileSync(statePath(request), "utf8"));
        const { ports } = read(recordPath(request.instance.dir));
        await end(request.instance.dir);
        await sleep(CUT_MS);
        write(notePath(request.instance.dir), note);
        return startWith({ port: ports[guestPorts(request)[0]].port })(request);
      },
    },
  ],
  "exports a file that does not exist": [
    "transfer",
    {
      export: () => ({ files: ["state.json", "memory"] }),
      import: after("import", (_reported, { snapshot }) => {
        for (const name of snapshot.files) readFileSync(join(snapshot.dir, name));
      }),
    },
  ],
  "imports damaged files": [
    "import-unusable",
    { import: (request) => unlessRefused(request, "import") },
  ],
  "removes only once": [
    "remove",
    {
      remove({ snapshot }) {
        const mark = join(snapshot.dir, "removed");
        if (existsSync(mark)) throw new Failure("failed", "it is gone");
        writeFileSync(mark, "");
        return {};
      },
    },
  ],
  "leaves helpers behind": [
    "nothing-left",
    {
      boot: after("boot", (_reported, { instance }) => {
        const options = { cwd: join(instance.dir, "../.."), detached: true, stdio: "ignore" };
        const env = { ...process.env, TEMPLATECENTER_INSTANCE_DIR: "" };
        spawn("sleep", ["600"], { ...options, env }).unref();
      }),
    },
  ],
  "writes to the root filesystem": [
    "rootfs-unchanged",
    { boot: after("boot", (_reported, { rootfs_path }) => appendFileSync(rootfs_path, "x")) },
  ],
};

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const [fault = "", verb = ""] = process.argv.slice(2);
  const [, overrides, lenience = ""] = FAULTS[fault];
  const verbs = { ...VERBS, ...overrides };
  if (verbs.capabilities === "talk") {
    process.stdout.write("hello\n");
    verbs.capabilities = VERBS.capabilities;
  }
  await main(verb, verbs, CAPABILITIES, lenience);
}
