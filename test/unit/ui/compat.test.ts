/** Tests the compat pages: the text of cells, the actions of forms, and errors. */
import { describe, expect, test } from "vitest";
import {
  MEANINGS,
  cellReason,
  compatSentence,
  previewNotes,
  previewSentence,
  resnapshotSentence,
} from "../../../src/ui/models/compat.ts";
import { heatMap } from "../../../src/ui/fragments/heat-map.ts";
import { COMPAT_STATUSES, getCompatMatrix } from "../../../src/domain/index.ts";
import { compatReads, manyReplicas } from "../../support/compat-input.ts";
import { createUiApp, tplId } from "../../support/ui-site.ts";

const IDS = ["web", "fine", "legacy", "partial", "box"];
const compat = compatReads(IDS);
const row = (id: string) => compat.matrix({ template_id: id }).templates[0];
const findCell = (id: string, node: string) => row(id)!.nodes.find((one) => one.node_id === node)!;
const HTML = { headers: { accept: "text/html" } };

describe("the texts", () => {
  test("give the reason for a cell's status", () => {
    expect(cellReason(findCell("web", "node-a"))).toBe("");
    expect(cellReason(findCell("web", "node-b"))).toBe("guest image 0.9.0 → 1.0.0");
    expect(cellReason(findCell("web", "node-d"))).toBe("the node is down");
    expect(cellReason(findCell("legacy", "node-b"))).toBe("guest image ? → 1.0.0, agent ? → 1.0.0");
    expect(cellReason(findCell("partial", "node-b"))).toBe("no ready replica");
  });

  test("summarise the whole matrix", () => {
    expect(compatSentence(compat.matrix().summary)).toBe(
      "2 templates and 1 snapshot have stale replicas: 3 on 2 nodes. Their memory cannot run there.",
    );
    const calm = { stale_templates: 0, stale_replicas: 0, affected_nodes: 0 };
    expect(compatSentence({ ...calm, missing_replicas: 1, unknown_replicas: 0 })).toContain(
      "No replica is stale",
    );
    expect(Object.keys(MEANINGS)).toEqual([...COMPAT_STATUSES]);
  });

  test("say what an upgrade would change", async () => {
    const breaking = await compat.preview({ guestImage: "2.0.0" });
    expect(previewSentence(breaking)).toBe(
      "3 templates would have stale replicas: 8 on 4 nodes. 3 could start nowhere until they are made again.",
    );
    expect(previewNotes(breaking)).toEqual(["Already stale: 3 replicas.", "Unknown: 2 replicas."]);
    const kernel = await compat.preview({ kernel: "7.0" });
    expect(previewSentence(kernel)).toBe("Nothing would become stale.");
    expect(previewNotes(kernel).at(-1)).toMatch(/^A new kernel alone breaks nothing: .*\.$/);
    expect(previewNotes(await compat.preview({ guestImage: "0.9.0" }))).toContain(
      "Would match again: 3 stale replicas.",
    );
  });

  test("report the progress of resnapshots", () => {
    const counts = { pending: 2, done: 0, failed: 0 };
    const next = { template_id: "t", node_id: "n", not_before: "" };
    expect(resnapshotSentence({ state: "off", ...counts })).toContain("resnapshot_interval");
    expect(resnapshotSentence({ state: "idle", ...counts })).toContain("one at a time");
    expect(resnapshotSentence({ state: "waiting", ...counts })).toContain("other jobs");
    expect(resnapshotSentence({ state: "waiting", next, ...counts })).toBe(
      "2 stale replicas to be made again, one at a time.",
    );
    expect(resnapshotSentence({ state: "running", ...counts })).toContain("2 stale replicas");
    expect(resnapshotSentence({ state: "stopped", ...counts })).toContain("first failure");
  });
});

test("a template's page offers to adopt unknown replicas, and to redo stale replicas", async () => {
  const { app } = createUiApp();
  const read = async (digit: string) => (await app.request(`/ui/compat/${tplId(digit)}`)).text();
  const [stale, fine, unknown] = [await read("a"), await read("b"), await read("c")];
  expect(stale).toContain(`/ui/templates/${tplId("a")}/redo?nodes=node-b&amp;stale=on`);
  expect(stale).not.toContain("/adopt");
  expect(fine).not.toContain("/redo");
  expect(unknown).toContain(`/ui/compat/${tplId("c")}/adopt`);
});

describe("the matrix", () => {
  const markup = async (path: string, kind: "full" | "two" = "full") =>
    (await createUiApp(kind).app.request(path, HTML)).text();

  test("has a word in every cell, and a link to the reason for every problem", async () => {
    const page = await markup("/ui/compat");
    expect(page).toContain(`href="/ui/compat/${tplId("a")}#node-node-b"`);
    expect(page).toContain('title="guest image 0.9.0 → 1.0.0"');
    expect(page).toContain("down</span>");
    const cells = [...page.matchAll(/<td[^>]*>([\s\S]*?)<\/td>/g)].map(([, inner = ""]) =>
      inner.replace(/<[^>]*>/g, "").trim(),
    );
    expect(cells.length).toBeGreaterThan(20);
    const expected = ["OK", "Stale", "Unknown", "Missing", "not wanted here"];
    expect(cells.filter((text) => !expected.includes(text))).toEqual([]);
    expect((await markup("/ui/compat?status=MISSING")).match(/<tr id=/g)).toHaveLength(1);
  });

  test("uses letters with accessible names for many nodes, and stays small", async () => {
    const page = await markup("/ui/compat", "two");
    expect(page).toContain('aria-label="Stale"');
    expect(page).toMatch(/<\/svg>S<\/a>/);
    const { templates } = getCompatMatrix(manyReplicas(50, 30));
    expect(String(await heatMap(templates)).length).toBeLessThanOrEqual(250 * 1024);
  });

  test("redirects to the API when JSON is requested", async () => {
    const request = (path: string) =>
      createUiApp().app.request(path, { headers: { accept: "application/json" } });
    const at = async (path: string) => (await request(path)).headers.get("location");
    expect(await at("/ui/compat?status=STALE")).toBe("/v1/compat?status=STALE");
    expect(await at(`/ui/compat/${tplId("a")}`)).toBe(`/v1/compat?template_id=${tplId("a")}`);
    expect(await at("/ui/compat/preview?kernel=7")).toBe("/v1/compat/preview?kernel=7");
  });
});

describe("the forms", () => {
  async function send(path: string, change: Record<string, string> = {}) {
    const { app, service } = createUiApp();
    const page = await app.request(path, HTML);
    const cookie = page.headers.get("set-cookie")?.split(";")[0] ?? "";
    const text = await page.text();
    const value = (name: string) =>
      new RegExp(`name="${name}"\\s+value="([^"]+)"`).exec(text)?.[1] ?? "";
    const response = await app.request(path, {
      method: "POST",
      headers: {
        "content-type": "application/x-www-form-urlencoded",
        origin: "http://localhost",
        cookie,
      },
      body: new URLSearchParams({
        csrf_token: value("csrf_token"),
        idempotency_key: value("idempotency_key"),
        ...change,
      }).toString(),
    });
    const calls = service.calls.map(({ name, argument }) => [name, argument]);
    return { answer: response, calls, to: response.headers.get("location") };
  }

  test("scan, adopt and resume, each after its confirmation", async () => {
    const scan = await send("/ui/compat/rescan");
    expect(scan.calls).toEqual([["rescanCompat", { node_ids: [], all_nodes: true }]]);
    expect(scan.to).toBe("/ui/compat");
    const legacy = tplId("c");
    const adopted = await send(`/ui/compat/${legacy}/adopt`);
    expect(adopted.calls).toEqual([["adoptCompatBaseline", legacy]]);
    expect(adopted.to).toBe(`/ui/compat/${legacy}`);
    const resumed = await send("/ui/compat/resnapshot/resume");
    expect(resumed.calls).toEqual([["resumeResnapshot", undefined]]);
    expect(resumed.to).toBe("/ui/compat");
  });

  test.each(["rescan", "resnapshot/resume", `${tplId("c")}/adopt`])(
    "%s is refused without the session's token",
    async (path) => {
      const { answer: response, calls } = await send(`/ui/compat/${path}`, {
        csrf_token: "0".repeat(32),
      });
      expect(response.status).toBe(403);
      expect(calls).toEqual([]);
    },
  );

  test("an invalid preview request is shown with its problems", async () => {
    const { app } = createUiApp();
    const wrong = await app.request("/ui/compat/preview?extra=qemu", HTML);
    expect(wrong.status).toBe(400);
    expect(await wrong.text()).toContain("must be NAME=VERSION");
    const none = await app.request("/ui/compat/preview", HTML);
    expect(none.status).toBe(400);
    expect(await none.text()).toContain("name at least one version");
  });
});
