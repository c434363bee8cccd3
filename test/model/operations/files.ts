/** Operations inside a sandbox: its files in memory, on the disk and on the volume, and signals. */
import { randomBytes, randomInt } from "node:crypto";
import { isRequestError, type Api } from "../client.ts";
import { Finding } from "../finding.ts";
import {
  FILES,
  finishProcess,
  RUN_PROCESS,
  runScript,
  startProcess,
  toChecksum,
  VOLUME_PATH,
  type Place,
  readEvents,
} from "../guests.ts";
import { EMPTY, isRunning, reachesVolume } from "../model.ts";
import { changeNothing, onSandbox } from "../operation.ts";
import { refuseUnlessRunning } from "./sandboxes.ts";

const BYTES = 200_000;
const BINARY = "application/octet-stream";
const SIGKILL = 9;
const SIGWINCH = 28;

async function startWaiting(api: Api, id: string, script: string) {
  const events = startProcess(api, id, script, { stdin: true });
  const { value } = await events.next();
  return { events, params: [id, String(value?.started?.pid)] };
}

async function writeRandom(api: Api, id: string, path: string): Promise<string> {
  const script = `head -c ${BYTES} /dev/urandom | busybox tee ${path} | busybox md5sum`;
  return (await runScript(api, id, script)).split(" ")[0] ?? "";
}

type Writer = (api: Api, route: string, id: string, path: string) => Promise<string>;

/** Each writer changes the file, and returns its new checksum. */
const WRITERS: Readonly<Record<string, Writer>> = {
  [RUN_PROCESS]: (api, _route, id, path) => writeRandom(api, id, path),
  async "POST /v1/sandboxes/{id}/processes/{pid}/input"(api, route, id, path) {
    const body = randomBytes(BYTES);
    const { events, params } = await startWaiting(api, id, `cat > ${path}`);
    await api.send(route, { params, query: { end: "true" }, body, type: BINARY });
    await finishProcess(events);
    return toChecksum(body);
  },
  async "POST /v1/sandboxes/{id}/processes/attachment/input"(api, route, id, path) {
    const [content, key] = [randomBytes(BYTES), randomBytes(16).toString("hex")];
    const first = { to: "command", key, command: ["/bin/sh", "-c", `cat > ${path}`], stdin: true };
    const lines = [first, { stdin: BYTES, stdin_end: true }].map(
      (line) => `${JSON.stringify(line)}\n`,
    );
    const body = Buffer.concat([Buffer.from(lines.join("")), content]);
    await finishProcess(readEvents(await api.open(route, { params: [id], body, type: BINARY })));
    return toChecksum(content);
  },
  async "POST /v1/sandboxes/{id}/ports/{port}"(api, route, id, path) {
    // An interrupted step may have left its listener behind.
    const [body, port] = [randomBytes(BYTES), randomInt(10_000, 30_000)];
    const { events } = await startWaiting(
      api,
      id,
      `busybox nc -l -p ${port} -e busybox dd of=${path}`,
    );
    await runScript(
      api,
      id,
      `until busybox netstat -ltn | busybox grep -q :${port}; do sleep 0.1; done`,
    );
    await api.download(route, { params: [id, String(port)], body, type: BINARY });
    await finishProcess(events);
    return toChecksum(body);
  },
  async "PUT /v1/sandboxes/{id}/files"(api, route, id, path) {
    const body = randomBytes(BYTES);
    await api.send(route, { params: [id], query: { path }, body, type: BINARY });
    return toChecksum(body);
  },
  async "POST /v1/sandboxes/{id}/files/rename"(api, route, id, path) {
    const from = `${path}.new`;
    const checksum = await writeRandom(api, id, from);
    await api.send(route, { params: [id], body: { from, to: path } });
    return checksum;
  },
  async "POST /v1/sandboxes/{id}/files/mkdir"(api, route, id, path) {
    const checksum = await writeRandom(api, id, path);
    await api.send(route, { params: [id], body: { path: `${path}.folder` } });
    await runScript(api, id, `busybox rmdir ${path}.folder`);
    return checksum;
  },
  async "DELETE /v1/sandboxes/{id}/files"(api, route, id, path) {
    await runScript(api, id, `echo >> ${path}`);
    await api.send(route, { params: [id], query: { path } });
    return EMPTY;
  },
};

const defineWrite = (name: string, weight: number, routes: string[]) =>
  onSandbox<(readonly [Place, string])[]>({
    name,
    weight,
    routes,
    // A simultaneous save could have half of a file. The load of `guests.ts` writes during saves.
    isExclusive: true,
    prefers: isRunning,
    plan: ({ id, volume, isServed }, { route, model: before }) => ({
      async send(api) {
        const places: Place[] = reachesVolume(before, { volume })
          ? ["memory", "disk", "volume"]
          : ["memory", "disk"];
        const write = async (place: Place) =>
          [place, await WRITERS[route]!(api, route, id, FILES[place])] as const;
        const written = await Promise.all(places.map(write));
        await runScript(api, id, "busybox sync");
        // Linux passes only fsync on to the server of a volume.
        if (isServed && places.includes("volume"))
          await runScript(api, id, `busybox find ${VOLUME_PATH} -exec busybox sync {} +`);
        return written;
      },
      refusals: (sandbox) => refuseUnlessRunning(sandbox, route),
      apply(sandbox, model, written) {
        for (const [place, checksum] of written) {
          if (place === "volume") model.volumes[volume!]!.content = [checksum];
          else sandbox[place] = [checksum];
        }
      },
    }),
  });

export const readFile = onSandbox({
  name: "read the disk",
  weight: 6,
  routes: [],
  isExclusive: true,
  prefers: ({ status }) => status !== "PAUSED",
  plan: ({ id, key, disk }) => ({
    async send(api) {
      const request = { params: [id], query: { path: FILES.disk } };
      const found = await api
        .download("GET /v1/sandboxes/{id}/files", request)
        .then(toChecksum, (error: unknown) => {
          if (isRequestError(error, "file_not_found")) return EMPTY;
          throw error;
        });
      if (disk.includes(found)) return;
      throw new Finding("content of the disk", `${key} has ${found}, expected ${disk.join()}`);
    },
    refusals: ({ status }) => [status === "PAUSED" && "wrong_status"],
    apply: changeNothing,
  }),
});

const CONTENT = "/e2b/volumecontent/{name}";
const FOLDER_ROUTES = [`POST ${CONTENT}/dir`, `PATCH ${CONTENT}/path`, `DELETE ${CONTENT}/path`];

const writeVolume = onSandbox<string>({
  name: "write by E2B's API to the volume of",
  weight: 3,
  routes: [`PUT ${CONTENT}/file`],
  alsoSends: FOLDER_ROUTES,
  caller: "owner",
  isExclusive: true,
  accepts: (sandbox) => isRunning(sandbox) && sandbox.volume !== undefined && !sandbox.isServed,
  plan: ({ id, volume }, { model, route }) => ({
    async send(api) {
      const [params, body] = [[model.volumes[volume!]!.name], randomBytes(BYTES)];
      for (const other of FOLDER_ROUTES)
        await api.send(other, { params, query: { path: "/folder" } });
      await api.send(route, {
        params,
        query: { path: FILES.volume.replace(/.*\//, ""), force: "true" },
        body,
        type: BINARY,
      });
      await runScript(api, id, "busybox sync");
      return toChecksum(body);
    },
    apply: (_sandbox, now, checksum) => (now.volumes[volume!]!.content = [checksum]),
  }),
});

const killProcess = onSandbox({
  name: "kill a process",
  weight: 2,
  routes: ["PUT /v1/sandboxes/{id}/processes/{pid}", "DELETE /v1/sandboxes/{id}/processes/{pid}"],
  isExclusive: true,
  prefers: isRunning,
  plan: ({ id }, { route }) => ({
    async send(api) {
      const { events, params } = await startWaiting(api, id, "exec cat");
      await api.send(route, {
        params,
        ...(route.startsWith("PUT") && { body: { signal: SIGKILL } }),
      });
      await finishProcess(events, SIGKILL);
    },
    refusals: (sandbox) => refuseUnlessRunning(sandbox, route),
    apply: changeNothing,
  }),
});

const signalSandbox = onSandbox({
  name: "send a signal that the main command ignores",
  weight: 2,
  routes: ["POST /v1/sandboxes/{id}/signal"],
  isExclusive: true,
  prefers: isRunning,
  plan: (_sandbox, { route }) => ({
    body: { signal: SIGWINCH },
    refusals: (sandbox) => refuseUnlessRunning(sandbox, route),
    apply: changeNothing,
  }),
});

const startMain = onSandbox({
  name: "start a main command that is not pending",
  weight: 1,
  routes: ["POST /v1/sandboxes/{id}/main"],
  isExclusive: true,
  accepts: isRunning,
  plan: () => ({ refusals: () => ["wrong_status"], apply: changeNothing }),
});

const renameSandbox = onSandbox({
  name: "rename a sandbox, and give it its name back",
  weight: 2,
  routes: ["PUT /v1/sandboxes/{id}/settings"],
  isExclusive: true,
  accepts: isRunning,
  plan: ({ id }, { route }) => ({
    async send(api) {
      const params = [id];
      const { name } = await api.send(route, { params, body: {} });
      if (name === undefined) return;
      await api.send(route, { params, body: { name: `Renamed_${id}` } });
      await api.send(route, { params, body: { name } });
    },
    refusals: () => [],
    apply: changeNothing,
  }),
});

const routes = Object.keys(WRITERS);

export const FILE_OPERATIONS = [
  defineWrite("write files", 50, routes.slice(0, -1)),
  defineWrite("remove files", 2, routes.slice(-1)),
  readFile,
  killProcess,
  writeVolume,
  signalSandbox,
  startMain,
  renameSandbox,
];
