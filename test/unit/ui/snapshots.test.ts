/** Tests the pages and forms for snapshots of running sandboxes. */
import { describe, expect, test } from "vitest";
import { lineage } from "../../../src/domain/index.ts";
import { createUi } from "../../../src/ui/index.ts";
import { readSnapshotQuery, buildTrees } from "../../../src/ui/models/snapshots.ts";
import { realClock } from "../../../src/system/clock.ts";
import { realRandom } from "../../../src/system/random.ts";
import { aRef, withMethods } from "../../support/fake-http-service.ts";
import { aSnapshot, fakeSnapshotReads } from "../../support/fake-snapshots.ts";
import { openForm } from "../../support/ui-form.ts";
import {
  createUiApp,
  FAILED_SNAP,
  openToAll,
  pageDeps,
  silentLog,
  SNAP,
  tplId,
} from "../../support/ui-site.ts";

const HTML = { headers: { accept: "text/html" } };
const fetchPage = async (path: string) => {
  const { app } = createUiApp();
  return (await app.request(path, HTML)).text();
};
const rows = (markup: string) => markup.match(/id="snapshot-row-/g)?.length ?? 0;

describe("the list", () => {
  test.each([
    ["", 4],
    ["?name=BEFORE-upgrade", 1],
    [`?snapshot_id=${SNAP}`, 1],
    ["?sandbox_id=sb-4c1f", 3],
    ["?status=FAILED", 1],
    ["?sandbox_id=sb-4c1f&status=READY&limit=50", 2],
    ["?sandbox_id=nobody", 0],
  ])("with %j has %i rows", async (query, number) => {
    const markup = await fetchPage(`/ui/snapshots${query}`);
    expect(rows(markup)).toBe(number);
    expect(markup).not.toContain("<b>bold</b>");
  });
  test("has pages that keep the filter", async () => {
    const { app, service } = createUiApp();
    const many = Array.from({ length: 25 }, (_, at) => aSnapshot(`snap-${at}`));
    const services = withMethods(service.services, { snapshots: fakeSnapshotReads(many) });
    const ui = createUi({
      ...pageDeps({ services }),
      signIns: openToAll,
      version: "1",
      clock: realClock,
      random: realRandom,
      log: silentLog,
    });
    const first = await (await ui.request("/snapshots?status=READY", HTML)).text();
    expect(rows(first)).toBe(20);
    const next = /href="([^"]*next_token=[^"]*)"/.exec(first)?.[1]?.replaceAll("&amp;", "&");
    expect(next).toContain("status=READY");
    const second = await (await ui.request((next ?? "").replace("/ui", ""), HTML)).text();
    expect(rows(second)).toBe(5);
    expect(second).not.toContain("Next page");
    expect((await app.request("/ui/snapshots?next_token=x", HTML)).status).toBe(400);
  });
  test("ignores an invalid size and refuses an unknown status", () => {
    const read = (query: Record<string, string>) => readSnapshotQuery((name) => query[name]);
    expect(() => read({ status: "nonsense" })).toThrow("give one of PENDING, CREATING, READY");
    expect(read({ limit: "7", status: "", name: "  " })).toEqual({
      filter: { limit: 20 },
      isFiltered: false,
    });
    expect(read({ name: ` ${"x".repeat(300)}` }).filter.name).toHaveLength(256);
  });
});

describe("one snapshot", () => {
  test("shows its origin, its users, and the tree of its relatives", async () => {
    const markup = await fetchPage(`/ui/snapshots/${SNAP}`);
    expect(markup).toContain(`id="refs-${SNAP}"`);
    expect(markup).toContain('href="/ui/sandboxes/sb-4c1f"');
    const tree = /<section class="lineage"[\s\S]*?<\/section>/.exec(markup)?.[0] ?? "";
    expect(tree).toContain(`href="/ui/templates/${tplId("a")}"`);
    expect(tree).toMatch(/<b aria-current="true">before-upgrade<\/b>[\s\S]*<ul>[\s\S]*too-large/);
    expect(tree.match(/<li>/g)).toHaveLength(4);
    const orphan = await fetchPage("/ui/snapshots/snap-00000000000000000000000c");
    expect(orphan).toContain("tpl-gone, deleted");
    expect(await fetchPage(`/ui/templates/${tplId("a")}`)).toContain(`id="lineage-${tplId("a")}"`);
  });
  test("says why it failed, and redirects to the API when JSON is requested", async () => {
    expect(await fetchPage(`/ui/snapshots/${FAILED_SNAP}`)).toContain("Failed: The disk is full.");
    const { app } = createUiApp();
    const response = await app.request(`/ui/snapshots/${SNAP}`, {
      headers: { accept: "application/json" },
    });
    expect(response.headers.get("location")).toBe(`/v1/snapshots/${SNAP}`);
    expect((await app.request("/ui/snapshots/none", HTML)).status).toBe(404);
  });
  test("trees show children under their parents, even under a deleted one", () => {
    const entries = lineage([
      aSnapshot("s1", { parent_id: "gone" }),
      aSnapshot("s2", { parent_id: "s1" }),
      aSnapshot("s3", { parent_id: "gone", created_at: "2026-02-01T00:00:00.000Z" }),
    ]);
    const [root] = buildTrees(entries);
    expect(root?.entry.kind).toBe("gone");
    expect(root?.children.map(({ entry }) => entry.id)).toEqual(["s1", "s3"]);
    expect(root?.children[0]?.children[0]?.entry.id).toBe("s2");
  });
});

describe("the forms", () => {
  const done = async (path: string, fields: Record<string, string> = {}) => {
    const { app, service } = createUiApp();
    const opened = await openForm(app, path);
    expect(service.calls).toEqual([]);
    const [response] = [await opened.send(fields), await opened.send(fields)];
    expect((await opened.send({ csrf_token: "0".repeat(32) })).status).toBe(403);
    const calls = service.calls.map(({ name, argument }) => [name, argument]);
    return { location: response.headers.get("location"), calls };
  };
  test("deliver it to the selected nodes, or to all", async () => {
    const path = `/ui/snapshots/${SNAP}/deliver`;
    const page = await fetchPage(path);
    expect(page).toMatch(/name="nodes"\s+value="ALL"/);
    expect(page).toMatch(/name="nodes"\s+value="node-a"/);
    const one = await done(path, { nodes: "node-a" });
    expect(one.calls).toEqual([["deliverSnapshot", { id: SNAP, nodes: ["node-a"] }]]);
    expect(one.location).toBe(`/ui/snapshots/${SNAP}`);
    const all = await done(path, { nodes: "ALL\nnode-a" });
    expect(all.calls).toEqual([["deliverSnapshot", { id: SNAP, nodes: "ALL" }]]);
    const { app, service } = createUiApp();
    const none = await (await openForm(app, path)).send();
    expect(none.status).toBe(400);
    expect(service.calls).toEqual([]);
    expect(await fetchPage(`/ui/snapshots/${FAILED_SNAP}/deliver`)).toContain("FAILED, not READY");
  });
  test("delete it, after naming what depends on it", async () => {
    const page = await fetchPage(`/ui/snapshots/${SNAP}/delete`);
    expect(page).toContain("2 snapshots made after it stay");
    const found = await done(`/ui/snapshots/${SNAP}/delete`);
    expect(found.calls).toEqual([["deleteSnapshot", { id: SNAP }]]);
    expect(found.location).toBe("/ui/snapshots");
  });
  test("have no button for an impossible action", async () => {
    const { app, service } = createUiApp();
    service.refs.push(aRef({ snapshot_id: SNAP, sandbox_id: "sb-9" }));
    const used = await (await app.request(`/ui/snapshots/${SNAP}/delete`, HTML)).text();
    expect(used).toContain("in use by 1 sandbox: active runtime ref of sb-9.");
    expect(used).not.toContain('method="post"');
    const gone = await fetchPage("/ui/snapshots/snap-00000000000000000000000c/rollback");
    expect(gone).toContain("Its sandbox was deleted");
    expect(await fetchPage(`/ui/snapshots/${FAILED_SNAP}/rollback`)).toContain("FAILED, not READY");
  });
  test.each(["PAUSED", "STOPPED"])("offer no rollback of a %s sandbox", async (status) => {
    const { app, service } = createUiApp();
    const path = `/ui/snapshots/${SNAP}`;
    const read = async (address: string) => (await app.request(address, HTML)).text();
    expect(await read(path)).toContain(`href="${path}/rollback"`);
    Object.assign(service.sandboxes[0]!, { status });
    expect(await read(path)).not.toContain(`href="${path}/rollback"`);
    expect(await read(`${path}/rollback`)).toContain(`is ${status}, not RUNNING`);
  });
  test("warn of a name that another snapshot has", async () => {
    const path = "/ui/sandboxes/sb-4c1f/snapshot?display_name=";
    expect(await fetchPage(`${path}before-upgrade`)).toContain("another snapshot has the name");
    expect(await fetchPage(`${path}new`)).not.toContain("another snapshot has the name");
  });
});
