/** An object of each kind in each state. Most belong to `acme`, so that every role sees them. */
import { join } from "node:path";
import { type Row, waitFor } from "../support/daemon.ts";
import { type ClusterSite, type Send, addMember, createAccount, sendAs } from "./cluster-site.ts";

export interface Sample {
  /** Its collection in the API, and its list on the page. */
  readonly kind: string;
  readonly state: string;
  /** Returns the id or name of an object that is in that state, or soon will be. */
  make(): Promise<string>;
  /** Tries to bring an object back into that state, where a new object would take long. */
  readonly restore?: ((key: string) => Promise<void>) | undefined;
  /** For objects without a route of their own. */
  readonly list?: (() => Promise<Row[]>) | undefined;
  /** Reports whether the object, as the API shows it, is in that state. */
  holds(row: Row): boolean | Promise<boolean>;
}

let made = 0;
/** No such name is part of another. */
export const uniqueName = (prefix: string): string => `${prefix}${++made}x`;

const has =
  (fields: Row) =>
  (row: Row): boolean =>
    Object.entries(fields).every(([name, value]) => row[name] === value);
const hasAny = (field: string) => (row: Row) => ((row[field] ?? []) as unknown[]).length > 0;
const exists = (): boolean => true;

/** Returns the object as the API shows it, or undefined if the object is gone. */
export async function readSample(site: ClusterSite, sample: Sample, key: string) {
  if (sample.list) return (await sample.list()).find((row) => Object.values(row).includes(key));
  const read = (send: Send) =>
    send("GET", `/v1/${sample.kind}/${key}${sample.kind === "sandboxes" ? "?all=true" : ""}`);
  return read(sendAs(site.a, site.customer))
    .catch(() => read(sendAs(site.a)))
    .catch(() => undefined);
}

export async function makeSample(site: ClusterSite, sample: Sample): Promise<string> {
  const key = await sample.make();
  let row: Row | undefined;
  const isReady = async () => (row = await readSample(site, sample, key)) && sample.holds(row);
  await waitFor(`${sample.kind}: ${sample.state}`, isReady, 30_000).catch((cause: unknown) => {
    throw new Error(`${key} is not ${sample.state}: ${JSON.stringify(row)}`, { cause });
  });
  return key;
}

export function listSamples(site: ClusterSite): Sample[] {
  const operate: Send = (...request) => sendAs(site.a)(...request);
  const send: Send = (...request) => sendAs(site.a, site.customer)(...request);
  const create = async (kind: string, fields: Row = {}, sender = send) => {
    const name = uniqueName(kind.slice(0, 3));
    await sender("POST", `/v1/${kind}`, { name, ...fields });
    return name;
  };
  const run = async (fields: Row = {}, sender = send) => {
    const request = { template_id: "web", name: uniqueName("box"), ...fields };
    return String((await sender("POST", "/v1/sandboxes", request))["sandbox_id"]);
  };
  /** Makes an object, and then sends a request whose path has `KEY` for the object. */
  const changed =
    (make: () => Promise<string>, request: string, body?: Row, sender = send) =>
    async () => {
      const key = await make();
      const [method = "", path = ""] = request.replace("KEY", key).split(" ");
      await sender(method, path, body);
      return key;
    };
  /** Makes an object, and a sandbox with the fields that use the object. */
  const used = (make: () => Promise<string>, toFields: (key: string) => Row) => async () => {
    const key = await make();
    await run(toFields(key));
    return key;
  };
  let origin: Promise<string> | undefined;
  const finish = async ({ job_id }: Row) => (await site.a.ended(String(job_id))).template_id;
  const commit = async (sandbox_id: string, sender: Send) => {
    const request = { sandbox_id, display_name: uniqueName("tpl"), distribution_scope: ["a"] };
    return finish(await sender("POST", "/v1/templates/commit", request));
  };
  const template = async () => commit(await (origin ??= run()), send);
  let versions: Promise<string[]> | undefined;
  const failedPull = async () => {
    const source_image_ref = `oci:${join(site.a.dataDir, "none")}:1`;
    const request = { source_image_ref, display_name: uniqueName("tpl") };
    return finish(await site.a.submit({ ...request, writable_layer_size: "64Mi" }));
  };
  const snapshot = async (sandbox?: string) => {
    const path = `/v1/sandboxes/${sandbox ?? (await (origin ??= run()))}/snapshots`;
    return String((await send("POST", path, { display_name: uniqueName("snap") }))["snapshot_id"]);
  };
  const withSnapshot = async () => {
    // The template's own command makes each stop wait for 10 s.
    const id = await run({ main: { command: ["sleep", "86400"], stop_grace_s: 0 } });
    await send("POST", `/v1/sandboxes/${id}/start`, {});
    await snapshot(id);
    return id;
  };
  const volume = () => create("volumes", { size_bytes: 16 * 2 ** 20 });
  const network = () => create("networks");
  const secret = () => create("secrets", { value: "hush", hosts: ["api.example.test"] });
  const project = () => create("projects", {}, operate);
  const inNetwork = used(network, (name) => ({ networks: [{ name }] }));
  const isRunning = has({ status: "RUNNING", asleep_since: undefined });
  const isReady = has({ status: "READY", protected: false });
  const isProtected = has({ status: "READY", protected: true });
  const hasEnded = has({ status: "STOPPED" });
  const hasMember = (status: string) => async (row: Row) => {
    const [{ sandbox_id } = {}] = row["members"] as Row[];
    if (typeof sandbox_id !== "string") return false;
    return (await send("GET", `/v1/sandboxes/${sandbox_id}`))["status"] === status;
  };
  /** A further member, which has a volume to move or to lose. */
  const node = async () => {
    const id = uniqueName("node");
    await addMember(site, id);
    await create("volumes", { size_bytes: 16 * 2 ** 20, node: id }, operate);
    return id;
  };

  const restoreTemplate = (state: string) => async (id: string) => {
    await site.a.request("PUT", `/v1/templates/${id}/protection`, {
      protected: state === "protected",
    });
    await site.a.request("PUT", `/v1/templates/${id}/sharing`, { shared: state === "shared" });
    if (state === "in use") return;
    for (const { sandbox_id } of await site.a.items(`/v1/sandboxes?cluster=true&template=${id}`))
      await operate("DELETE", `/v1/sandboxes/${String(sandbox_id)}`);
  };

  const kinds: Record<
    string,
    Record<string, [Sample["make"], Sample["holds"], Sample["list"]?]>
  > = {
    sandboxes: {
      running: [withSnapshot, isRunning],
      asleep: [() => run({ sleep_after_s: 1 }), (row) => row["asleep_since"] !== undefined],
      paused: [
        changed(withSnapshot, "POST /v1/sandboxes/KEY/pause", {}),
        has({ status: "PAUSED" }),
      ],
      stopped: [changed(withSnapshot, "POST /v1/sandboxes/KEY/stop", { grace_s: 0 }), hasEnded],
      failed: [
        changed(
          () => run({ main: { command: ["sh", "-c", "exit 3"] } }),
          "POST /v1/sandboxes/KEY/main",
        ),
        hasEnded,
      ],
      deleted: [changed(run, "DELETE /v1/sandboxes/KEY"), has({ status: "DELETED" })],
      "with a volume": [
        async () => run({ volumes: [{ name: await volume(), path: "/data" }] }),
        isRunning,
      ],
      resizable: [() => run({ cpus: 1, max_cpus: 2 }), isRunning],
      "on another node": [
        () => run({ node: "b" }, operate),
        (row) => isRunning(row) && row["node_id"] === "b",
      ],
    },
    templates: {
      ready: [template, isReady],
      "failed pull": [failedPull, has({ status: "FAILED" })],
      protected: [
        changed(template, "PUT /v1/templates/KEY/protection", { protected: true }),
        isProtected,
      ],
      shared: [
        async () => {
          const id = await commit(await run({}, operate), operate);
          await operate("PUT", `/v1/templates/${id}/sharing`, { shared: true });
          return id;
        },
        (row) => isReady(row) && row["shared"] === true,
      ],
      "in use": [used(template, (template_id) => ({ template_id })), isReady],
      tagged: [
        async () => {
          const template_id = await template();
          await send("PUT", `/v1/tags/${uniqueName("tag")}`, { template_id });
          return template_id;
        },
        isReady,
      ],
    },
    tags: {
      promoted: [
        async () => {
          const name = uniqueName("tag");
          versions ??= Array.fromAsync([template, template], (make) => make());
          for (const template_id of await versions)
            await send("PUT", `/v1/tags/${name}`, { template_id });
          return name;
        },
        exists,
      ],
    },
    snapshots: {
      ready: [snapshot, isReady],
      protected: [
        changed(snapshot, "PUT /v1/snapshots/KEY/protection", { protected: true }),
        isProtected,
      ],
      "in use": [used(snapshot, (template_id) => ({ template_id })), isReady],
    },
    volumes: {
      "with a snapshot": [
        changed(volume, "POST /v1/volumes/KEY/snapshots", { name: "first1" }),
        hasAny("snapshots"),
      ],
      "in use": [
        used(volume, (name) => ({ volumes: [{ name, path: "/data" }] })),
        hasAny("used_by"),
      ],
    },
    networks: {
      empty: [network, exists],
      "in use": [inNetwork, hasMember("RUNNING")],
      paused: [changed(inNetwork, "POST /v1/networks/KEY/pause"), hasMember("PAUSED")],
    },
    secrets: { unused: [secret, exists] },
    webhooks: {
      active: [() => create("webhooks", { url: site.receiver.url }), exists],
      failing: [
        async () => {
          const name = await create("webhooks", { url: `${site.receiver.url}/failing` });
          await changed(run, "DELETE /v1/sandboxes/KEY")();
          return name;
        },
        (row) => Number(row["failing"]) > 0,
      ],
    },
    jobs: {
      running: [
        async () => {
          const source_image_ref = `${site.silentRegistry}/${uniqueName("image")}:1`;
          const request = { source_image_ref, writable_layer_size: "64Mi" };
          return String((await send("POST", "/v1/templates/from-image", request))["job_id"]);
        },
        has({ status: "RUNNING" }),
      ],
    },
    cluster: {
      "join token": [
        async () => String((await operate("POST", "/v1/cluster/join-tokens", {}))["token_id"]),
        has({ revoked_at: undefined }),
        async () => (await site.a.get("/v1/cluster"))["tokens"] as Row[],
      ],
    },
    tokens: {
      active: [
        async () => (await createAccount(site.a, uniqueName("tok"), "read")).id,
        has({ state: "active" }),
        () => site.a.items("/v1/tokens"),
      ],
    },
    projects: {
      active: [project, has({ suspended: undefined })],
      suspended: [
        changed(project, "POST /v1/projects/KEY/suspend", {}, operate),
        (row) => row["suspended"] !== undefined,
      ],
    },
    nodes: {
      healthy: [node, (row) => row["healthy"] === true && row["drained"] !== true],
      drained: [
        changed(node, "POST /v1/nodes/KEY/drain", { drained: true }, operate),
        has({ drained: true }),
      ],
      dead: [
        async () => {
          const id = await node();
          await site.members.at(-1)?.killAll();
          return id;
        },
        (row) => row["healthy"] === false && row["drained"] !== true,
      ],
    },
  };
  return Object.entries(kinds).flatMap(([kind, states]) =>
    Object.entries(states).map(([state, [make, holds, list]]) => ({
      kind,
      state,
      make,
      holds,
      list,
      restore: kind === "templates" ? restoreTemplate(state) : undefined,
    })),
  );
}
