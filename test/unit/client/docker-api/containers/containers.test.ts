import { createHmac } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import type { Client } from "../../../../../src/client/api/client.ts";
import type { CliIo } from "../../../../../src/client/api/io.ts";
import {
  isBindVolume,
  toBind,
  toBindVolumeFields,
} from "../../../../../src/client/docker-api/containers/bind-volumes.ts";
import {
  checkClientDataSize,
  clientDataSchema,
  formatClientData,
  parseClientData,
} from "../../../../../src/client/docker-api/containers/client-data.ts";
import { listContainers } from "../../../../../src/client/docker-api/routes/container-list.ts";
import {
  inheritMounts,
  Containers,
  OWNER,
} from "../../../../../src/client/docker-api/containers/containers.ts";
import { listMounts } from "../../../../../src/client/docker-api/options/container-mounts.ts";
import { toDockerError } from "../../../../../src/client/docker-api/protocol/errors.ts";
import { Signatures } from "../../../../../src/client/docker-api/containers/signatures.ts";
import {
  AppError,
  type SandboxInfo,
  completeOwner,
  summarizeSandbox,
  toSandboxInfo,
} from "../../../../../src/domain/index.ts";
import { realClock } from "../../../../support/real-clock.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-docker-unit-"));
afterAll(() => rmSync(dir, { recursive: true }));
const io = { env: { XDG_STATE_HOME: dir }, clock: realClock } as unknown as CliIo;
const signatures = new Signatures(io, "/a.sock", "laptop");

const DATA = { config: { Image: "box" }, entrypointLength: 0, ports: [], binds: [], shares: [] };
const toSandbox = (name: string, fields: Partial<SandboxInfo> = {}): SandboxInfo =>
  completeOwner<SandboxInfo>({
    sandbox_id: name,
    name,
    owner: OWNER,
    template_id: "t",
    node_id: "b",
    status: "RUNNING",
    ports: {},
    labels: {},
    timings: {},
    created_at: "2026-01-01T00:00:00Z",
    ...fields,
  });

describe("the mounts of a container", () => {
  it("get a new name for each anonymous volume", () => {
    const VolumeOptions = { NoCopy: true, Labels: { a: "b" } };
    const mounts = listMounts({
      Binds: ["/a"],
      Mounts: [{ Type: "volume", Source: "", Target: "/b/", VolumeOptions }],
    });
    expect(mounts.map(({ name }) => name).join()).toMatch(/^([0-9a-f]{64}),(?!\1)[0-9a-f]{64}$/);
    expect(mounts).toMatchObject([
      { path: "/a", anonymous: true },
      { path: "/b", anonymous: true, nocopy: true, create: { labels: { a: "b" } } },
    ]);
  });

  it("replace those of --volumes-from, which are not filled again", () => {
    const mounts = ["a", "b", "c"].map((name) => ({ name, path: `/${name}`, fill: true }));
    const other = { sandbox: toSandbox("other", { mounts }), stored: { env: [] }, binds: [] };
    expect(
      listMounts({ Binds: ["own:/a"], Tmpfs: { "/c": "" } }, inheritMounts(other, "ro")),
    ).toMatchObject([{ name: "own" }, { name: "b", read_only: true, nocopy: true }]);
    expect(() => inheritMounts(other, "fast")).toThrow("invalid mode");
  });

  it.each(["data", "data:relative", ":/a", "./here:/a", "data:/a:ro:z"])("refuse %s", (text) => {
    expect(() => listMounts({ Binds: [text] })).toThrow("invalid volume specification");
  });
});

describe("signatures", () => {
  const sandbox = toSandbox("web");
  const used = {
    ports: [{ port: 80, host: "127.0.0.1", local: 8_080 }],
    binds: [{ source: "/src", path: "/work", is_file: false, read_only: false }],
    shares: [{ name: "data", path: "/data", read_only: false }],
  };
  const unsigned = { ...clientDataSchema.parse({ ...DATA, ...used }), sandbox };
  const signature = signatures.signContainer(unsigned);
  const container = { ...unsigned, signature, origin: signatures.origin };

  it("equal those of 0.3.0", () => {
    const key = readFileSync(join(dir, "templatecenter/docker-api.key"));
    const parts = ["laptop", "/a.sock", "web", sandbox.created_at, ...Object.values(used)];
    expect(signature).toBe(createHmac("sha256", key).update(JSON.stringify(parts)).digest("hex"));
  });

  it.each([
    ["/b.sock", "laptop"],
    ["/a.sock", "renamed"],
  ])("name the expected socket to %s on %s", (socket, host) => {
    const moved = new Signatures(io, socket, host);
    expect(() => moved.assertServable(container)).toThrow("--socket /a.sock on laptop");
    expect(() => moved.assertServable({ ...container, origin: undefined })).toThrow("creation");
    expect(() => moved.assertServable({ ...container, ports: [], binds: [] })).not.toThrow();
  });

  it("cover the folder that a volume stands for", () => {
    const options = { device: "/kept", o: "bind,ro", type: "none" };
    const volume = { name: "host", ...toBindVolumeFields(signatures, "host", options) };
    const mount = { name: "host", path: "/data" };
    expect(toBind(signatures, volume, mount)).toMatchObject({ name: "/kept", read_only: true });
    for (const client_data of [volume.client_data.replace("/kept", "/other"), "{", undefined]) {
      expect(isBindVolume({ ...volume, client_data })).toBe(true);
      expect(() => toBind(signatures, { ...volume, client_data }, mount)).toThrow("another user");
    }
  });
});

describe("the stored data of a container", () => {
  const toKeys = (first: number, count: number, protocol: string, step = 1) =>
    Array.from({ length: count }, (_, at) => `${first + at * step}/${protocol}`);
  const toData = (keys: string[]) =>
    clientDataSchema.parse({
      ...DATA,
      config: { Image: "box", ExposedPorts: Object.fromEntries(keys.map((key) => [key, {}])) },
    });
  const single = ["80", "0/udp", "081/tcp", "90-99/tcp", "65536/udp", ...toKeys(100, 9, "tcp")];
  const data = toData([...single, ...toKeys(1, 65_535, "udp"), ...toKeys(200, 10, "tcp")]);

  it("has long runs of exposed ports in a field of their own", () => {
    const text = formatClientData(data);
    expect(JSON.parse(text)).toEqual({
      ...toData(single),
      exposedRuns: ["1-65535/udp", "200-209/tcp"],
    });
    expect(parseClientData(text)).toEqual(data);
  });

  it("is read as 0.3.0 has stored it", () => {
    const old = toData([...single, ...toKeys(200, 100, "tcp")]);
    expect(parseClientData(JSON.stringify(old))).toEqual(old);
  });

  it("gets back the bindings that 0.5.0 has stored beside the configuration", () => {
    const portBindings = { "80/tcp": [{ HostIp: "", HostPort: "8000-8010" }] };
    const read = parseClientData(JSON.stringify({ ...toData([]), portBindings }));
    expect(read.config.HostConfig.PortBindings).toEqual(portBindings);
    expect(JSON.parse(formatClientData(read))).toEqual(read);
  });

  it("is invalid with more ports than exist", () => {
    const exposedRuns = Array.from({ length: 4_000 }, () => "1-65535/tcp");
    expect(() => parseClientData(JSON.stringify({ ...DATA, exposedRuns }))).toThrow("invalid");
  });

  it("is refused if it would not fit with its signature", () => {
    const check = (keys: string[]) => () => checkClientDataSize(toData(keys), signatures.origin);
    expect(check(toKeys(1, 6_000, "tcp", 2))).toThrow("0 published and 6000 exposed ports");
    const key = "x".repeat(65_536 - formatClientData(toData([""])).length);
    expect(check([key])).toThrow("the limit is 65536");
    expect(check([key.slice(200)])).not.toThrow();
  });
});

describe("the list of containers", () => {
  async function list(items: SandboxInfo[], filters: object) {
    const fetched: string[] = [];
    const config = { env: [], client_data: JSON.stringify(DATA) };
    const call = async (
      route: string,
      { params, query }: { params: { id: string; node: string }; query: { ids: string } },
    ) => {
      if (route === "GET /v1/sandboxes") return { items };
      if (route === "GET /v1/volumes/{name}") return { name: "data" };
      if (route === "GET /v1/nodes/{node}/sandbox-configs") {
        if (params.node === "older") throw new AppError("not_found");
        const ids = query.ids.split(",");
        if (ids.includes("failing")) throw new AppError("peer_unreachable");
        fetched.push(query.ids);
        const found = ids.filter((id) => id !== "moved");
        return {
          items: found.map((id) => ({ sandbox_id: id, ...(id !== "foreign" && { config }) })),
        };
      }
      fetched.push(params.id);
      if (params.id === "failing") throw new AppError("peer_unreachable");
      return config;
    };
    const client = { call } as unknown as Client;
    const rows = await listContainers(
      { io, client, containers: new Containers(client, undefined, signatures) },
      {
        text: (name) => (name === "filters" ? JSON.stringify(filters) : ""),
        flag: (name: string) => name === "all",
      },
    );
    return { fetched, rows: rows.map(({ Names, State }) => `${Names.join()} ${State}`) };
  }
  const toLost = (characters: number): SandboxInfo => {
    const labels = { project: "shop", long: "x".repeat(characters) };
    return { ...toSandboxInfo(summarizeSandbox(toSandbox("lost", { labels }))), unreachable: true };
  };

  it.each([{ label: ["a=b"] }, { name: ["web"] }, { volume: ["data"] }, { status: ["running"] }])(
    "fetches nothing about containers that %j excludes",
    async (filters) => {
      const web = toSandbox("web", { labels: { a: "b" }, mounts: [{ name: "data", path: "/d" }] });
      expect(await list([web, toSandbox("db", { status: "PAUSED" })], filters)).toEqual({
        fetched: ["web"],
        rows: ["/web running"],
      });
    },
  );

  it("takes one request for each page of each node", async () => {
    const items = Array.from({ length: 2_000 }, (_, at) =>
      toSandbox(`c${at}`, { node_id: `node-${at % 2}` }),
    );
    const { fetched, rows } = await list(items, { name: ["c"] });
    expect(fetched).toHaveLength(10);
    expect(rows).toEqual(items.map(({ name }) => `/${name} running`));
  });

  it("asks separately about moved containers and those of a node that sends no list, and hides foreign ones", async () => {
    const items = [
      toSandbox("moved"),
      toSandbox("foreign"),
      toSandbox("old", { node_id: "older" }),
    ];
    expect(await list(items, {})).toEqual({
      fetched: ["moved,foreign", "moved", "old"],
      rows: ["/moved running", "/old running"],
    });
  });

  it("has the containers of a node that is down, or fails meanwhile", async () => {
    expect(await list([toLost(5_000), toSandbox("failing")], {})).toEqual({
      fetched: ["failing"],
      rows: ["/lost unknown", "/failing unknown"],
    });
  });

  it("filters those containers by their labels, and fails if the labels are unknown", async () => {
    const filters = { label: ["project=shop"] };
    expect((await list([toLost(2_000)], filters)).rows).toEqual(["/lost unknown"]);
    expect((await list([toLost(2_000)], { label: ["project=blog"] })).rows).toEqual([]);
    await expect(list([toLost(5_000)], filters)).rejects.toThrow("node b does not respond");
  });
});

it("an error names each wrong field once", () => {
  const errors = ["/a", "/b"].map((pointer) => ({ pointer, detail: "is wrong" }));
  const error = new AppError("invalid_request", "not valid: /a is wrong", { meta: { errors } });
  expect(toDockerError(error).message).toBe("invalid a: is wrong; invalid b: is wrong");
});
