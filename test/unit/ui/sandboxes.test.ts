import { describe, expect, test } from "vitest";
import { parsePath, showPath } from "../../../src/ui/models/file-names.ts";
import {
  deletionText,
  endsIn,
  modeText,
  parentPath,
  portLinks,
  readSandboxQuery,
  sandboxSentence,
  decodeText,
} from "../../../src/ui/models/sandboxes.ts";
import type { NetworkRecord } from "../../../src/domain/index.ts";
import { aSandbox, aNode } from "../../support/fake-http-service.ts";
import { openForm } from "../../support/ui-form.ts";
import { createUiApp } from "../../support/ui-site.ts";

const HTML = { headers: { accept: "text/html" } };
const NOW = Date.parse("2026-01-02T03:00:00Z");

describe("addresses of ports", () => {
  const box = aSandbox({
    sandbox_id: "sb-1",
    node_id: "node-a",
    ports: { "8080": { host: "127.0.0.1", port: 40_001 } },
  });
  const visit = { url: "http://localhost:7330/ui/sandboxes", needsToken: false, nodeId: "node-a" };
  const hrefFor = (over: Partial<typeof visit>, of = box) =>
    portLinks(of, { ...visit, ...over })[0]?.href;

  test.each(["localhost", "127.0.0.1", "[::1]", "node.localhost"])(
    "lead through the node for a visitor of %s",
    (host) => {
      const url = `http://${host}:7330/ui/sandboxes`;
      expect(hrefFor({ url })).toBe("http://8080-sb-1.sandbox.localhost:7330/");
    },
  );
  test("never lead to a loopback address, which would be the visitor's own", () => {
    expect(portLinks(box, { ...visit, needsToken: true })).toEqual([
      { port: "8080", text: "127.0.0.1:40001, only on node-a" },
    ]);
    expect(hrefFor({ url: "https://localhost:7330/ui/" })).toBeUndefined();
    expect(hrefFor({}, { ...box, sandbox_id: "SB.1" })).toBeUndefined();
    expect(hrefFor({}, { ...box, sandbox_id: "SB.1", name: "web" })).toContain("8080-web.sandbox");
  });
  test("are subdomains of the page's name, and use the id where a name is a project's", () => {
    const open = { ...box, name: "web", project: "acme", public_ports: true };
    const url = "https://boxes.example.org/ui/";
    expect(hrefFor({ url, needsToken: true }, open)).toBe("https://8080-sb-1.boxes.example.org/");
  });
  test("are no links where the visitor's browser would reach another host", () => {
    expect(hrefFor({ url: "http://10.0.0.1:7330/ui/" })).toBeUndefined();
    expect(hrefFor({ needsToken: true, nodeId: "node-b" })).toBeUndefined();
    const open = { ...box, ports: { "80": { host: "0.0.0.0", port: 40_002 } } };
    expect(hrefFor({ url: "http://10.0.0.1:7330/ui/" }, open)).toBe("http://10.0.0.1:40002/");
  });
});

test("delete_after_s is shown as a rule, and with its time once that runs", () => {
  expect(deletionText(aSandbox())).toBeUndefined();
  const box = aSandbox({ delete_after_s: 600 });
  const rule = "when paused or stopped for 10 min 00 s";
  expect(deletionText(box)).toBe(rule);
  const end = { reason: "exited" as const, exit_code: 0, at: "2026-01-02T02:00:00Z" };
  expect(deletionText({ ...box, status: "STOPPED", end })).toBe(
    `${rule}: at 2026-01-02 02:10:00 UTC`,
  );
});

test("the sentence about a sandbox names its end, or the reason of it", () => {
  const box = aSandbox({ node_id: "node-a" });
  expect(sandboxSentence(box)).toBe("Runs on node-a. It has no timeout.");
  const ends = { ...box, end_at: "2026-01-02T03:10:00Z", on_timeout: "pause" as const };
  expect(sandboxSentence(ends)).toBe("Runs on node-a. It is paused at 2026-01-02 03:10:00 UTC.");
  expect(endsIn(ends, NOW)).toBe("in 10 min 00 s");
  const end = { reason: "exited" as const, exit_code: 7, at: "2026-01-02T02:00:00Z" };
  const ended = { ...box, status: "STOPPED" as const, end };
  expect(sandboxSentence(ended)).toBe("Its command ended with code 7.");
  expect(endsIn(ended, NOW)).toBe("");
});

test("the filter reads only what it knows, and finds templates by name", () => {
  const read = (query: Record<string, string>) =>
    readSandboxQuery(
      (name) => query[name],
      (name) => (name === "web" ? "tpl-1" : name),
    );
  expect(read({ status: "nonsense" })).toMatchObject({ isFiltered: false, all: false });
  expect(read({ status: "running", label: " app=web ", template: "web" }).filter).toEqual({
    cluster: true,
    all: false,
    limit: 50,
    count_up_to: 10_000,
    statuses: ["RUNNING"],
    labels: ["app=web"],
    template: "tpl-1",
  });
  expect(read({ status: "DELETED" }).filter.all).toBe(true);
});

test.each([
  ["/a b/ä😀\uFFFD%22'\"<", "/a b/ä😀\uFFFD%22'\"<"],
  ["/ a  b /c ", "/\\x20a\\x20\\x20b\\x20/c\\x20"],
  ["/a\r\n\t\x7f", "/a\\x0D\\x0A\\x09\\x7F"],
  ["/caf\uFFFD\0E9", "/caf\\xE9"],
  ["/caf\\xE9", "/caf\\\\xE9"],
  ["/\\\uFFFD\0E9", "/\\\\\\xE9"],
  ["/cafe\u0301", "/cafe\\xCC\\x81"],
  ["/\uFEFFa\u00A0\u202E", "/\\xEF\\xBB\\xBFa\\xC2\\xA0\\xE2\\x80\\xAE"],
])("the path %j is shown as %j, and read back", (path, shown) => {
  expect([showPath(path), parsePath(shown)]).toEqual([shown, path]);
});

test("paths are cleaned, and rights and texts are shown as people know them", () => {
  expect(["", "srv//a/", "/a/./b/../c", "/../.."].map(parsePath)).toEqual([
    ...["/", "/srv/a", "/a/c", "/"],
  ]);
  expect(parsePath("/tmp/report ")).toBe("/tmp/report ");
  expect(["/", "/a", "/a/b"].map(parentPath)).toEqual([undefined, "/", "/a"]);
  expect(modeText(0o640, false)).toBe("-rw-r-----");
  expect(modeText(0o5, true)).toBe("d------r-x");
  // A character that is cut at the end is no reason to hide the rest.
  expect(decodeText(Buffer.from("ää").subarray(0, 3))).toBe("ä");
  expect(decodeText(Buffer.from([0xff, 0x41]))).toBeUndefined();
  expect(decodeText(Buffer.from("a\0b"))).toBeUndefined();
});

describe("pages about a sandbox", () => {
  const textOfPage = async (path: string, app = createUiApp().app) => {
    const response = await app.request(path, HTML);
    return { status: response.status, text: await response.text(), headers: response.headers };
  };

  test("keep the policy strict, and load the terminal only where it is", async () => {
    const { app } = createUiApp();
    const one = await textOfPage("/ui/sandboxes/sb-4c1f", app);
    expect(one.text).toMatch(/assets\/terminal-\w+\.js/);
    expect(one.headers.get("content-security-policy")).not.toContain("unsafe");
    expect((await textOfPage("/ui/sandboxes", app)).text).not.toContain("assets/terminal");
  });
  test("show its container, its log's size and its networks", async () => {
    const { text } = await textOfPage("/ui/sandboxes/sb-4c1f");
    expect(text.replace(/(<[^>]+>|\s)+/g, " ")).toContain(
      "Container an init is process 1 Limits of commands 256 MiB of memory, 50% of a processor " +
        "Log size 64 MiB Domain example.test " +
        "Networks shop : 10.88.0.2, web, eth0, names from 127.0.0.11, link db to store",
    );
  });
  test("name nodes that are silent, and return 404 for an unknown sandbox", async () => {
    const unanswered = [{ node_id: "node-x", reason: "no response within 3 s" }];
    const { app } = createUiApp("full", undefined, () => ({
      sandboxes: { list: async () => ({ items: [], unanswered }) },
    }));
    const { text } = await textOfPage("/ui/sandboxes", app);
    expect(text).toContain("No response from node-x: no response within 3 s.");
    expect((await textOfPage("/ui/sandboxes/none")).status).toBe(404);
  });
  test("ask for a sign-in where tokens exist, and show nothing from inside", async () => {
    const auth = { tokens: [{ name: "api", sha256: "00".repeat(32) }] };
    const { app } = createUiApp("full", auth);
    for (const path of ["/ui/sandboxes/sb-4c1f", "/ui/sandboxes/sb-4c1f/files"]) {
      const { headers, text } = await textOfPage(path, app);
      expect([headers.get("location"), text]).toEqual([
        `/ui/sign-in?next=${encodeURIComponent(path)}`,
        "",
      ]);
    }
  });
  test("change a sandbox only with the session's token", async () => {
    const { app, service } = createUiApp();
    const form = await openForm(app, "/ui/sandboxes/sb-4c1f/pause");
    expect(form.markup).toContain("templatecenter sandbox pause sb-4c1f");
    expect((await form.send({ csrf_token: "wrong" })).status).toBe(403);
    expect((await form.send()).headers.get("location")).toBe("/ui/sandboxes/sb-4c1f");
    expect(service.calls.map(({ name }) => name)).toEqual(["pauseSandbox"]);
    const plain = { method: "POST", body: "{}", headers: { "content-type": "application/json" } };
    expect((await app.request("/ui/sandboxes/sb-4c1f/connect", plain)).status).toBe(403);
  });
});

test("the page of requests, whose route is audited, is not read again in updates", async () => {
  const { app } = createUiApp();
  const isLive = async (path: string) =>
    /<main[^>]*data-live/.test(await (await app.request(path)).text());
  expect(await isLive("/ui/sandboxes/sb-4c1f")).toBe(true);
  expect((await app.request("/ui/sandboxes/sb-4c1f/requests")).status).toBe(200);
  expect(await isLive("/ui/sandboxes/sb-4c1f/requests")).toBe(false);
});

describe("the actions on a sandbox", () => {
  test.each([
    ["RUNNING", ["snapshot", "pause", "stop", "timeout", "fork", "delete"]],
    ["PAUSED", ["resume", "timeout", "delete"]],
    ["STARTING", ["timeout", "delete"]],
    ["STOPPED", ["start", "delete"]],
    ["DELETED", []],
  ] as const)("are offered by its state: %s", async (status, names) => {
    const { app, service } = createUiApp();
    Object.assign(service.sandboxes[0]!, { status });
    const text = await (await app.request("/ui/sandboxes/sb-4c1f")).text();
    const links = text.matchAll(
      /href="[^"]*sb-4c1f\/(stop|delete|pause|resume|start|timeout|fork|snapshot)"/g,
    );
    expect([...links].map(([, name]) => name)).toEqual(names);
  });

  test.each([
    ["fork", "has volumes (d), so it allows no forks", { volumes: [{ name: "d", path: "/d" }] }],
    ["snapshot", "allows no snapshots", { volumes: [{ name: "d", path: "/d" }] }],
    ["move", "it ends with its client", { delete_when: "detached" }],
  ])("are not offered where they are impossible: %s", async (name, reason, fields) => {
    const { app, service } = createUiApp();
    const path = `/ui/sandboxes/sb-4c1f/${name}`;
    const read = async (address: string) => (await app.request(address)).text();
    expect(await read("/ui/sandboxes/sb-4c1f")).toContain(`href="${path}"`);
    Object.assign(service.sandboxes[0]!, fields);
    expect(await read("/ui/sandboxes/sb-4c1f")).not.toContain(`href="${path}"`);
    expect(await read(path)).toContain(reason);
    expect(await read(path)).not.toContain(`action="${path}"`);
  });

  test("depend on the driver of its node, and a move on other nodes", async () => {
    const node = aNode({ driver: "exec", driver_capabilities: ["fork", "move"] });
    const { app, service } = createUiApp("full", undefined, () => ({
      nodes: { list: () => [node] },
    }));
    Object.assign(service.sandboxes[0]!, { node_id: node.node_id });
    const read = async (name: string) =>
      (await app.request(`/ui/sandboxes/sb-4c1f/${name}`)).text();
    expect(await read("pause")).toContain(`driver exec of node ${node.node_id} cannot pause`);
    expect(await read("move")).toContain("there is no other node");
    for (const name of ["fork", "delete"]) expect(await read(name)).toContain('id="send"');
  });

  test("are not offered while its project is suspended", async () => {
    const suspended = { at: "2026-01-02T02:00:00Z", by: "socket" };
    const project = { name: "acme", created_at: suspended.at, created_by: "socket", suspended };
    const { app, service } = createUiApp("full", undefined, () => ({
      projects: { get: () => project },
    }));
    Object.assign(service.sandboxes[0]!, { project: "acme", status: "PAUSED" });
    const text = await (await app.request("/ui/sandboxes/sb-4c1f/resume")).text();
    expect(text).toContain("acme is suspended");
    expect(text).not.toContain('id="send"');
  });
});

test("the list of networks shows their options, and how members find names", async () => {
  const member = { sandbox_id: "sb-4c1f", created_at: "", node_id: "a", address: "10.9.0.2" };
  const network: NetworkRecord = {
    network_id: "net-1",
    name: "shop",
    subnet: "10.9.0.0/16",
    ip_range: "10.9.0.0/24",
    mtu: 1_400,
    internal: false,
    labels: {},
    members: [{ ...member, aliases: [], interface: 1 }],
    created_at: "2026-01-02T02:00:00Z",
    created_by: "socket",
  };
  const { app } = createUiApp("full", undefined, () => ({ networks: { list: () => [network] } }));
  expect(await (await app.request("/ui/networks")).text()).toMatch(
    /range 10.9.0.0\/24.*MTU 1400.*on a; eth1, names from/s,
  );
});
