/** Tests bundles on the page: import, export and their errors. */
import { describe, expect, test } from "vitest";
import { AppError } from "../../../src/domain/index.ts";
import { exportPlan, holderLink, toImportRequest } from "../../../src/ui/models/bundles.ts";
import { createUiApp, SNAP, tplId } from "../../support/ui-site.ts";

const HTML = { headers: { accept: "text/html" } };

describe("import", () => {
  async function send(fields: Record<string, string> = {}, file?: string, failWith?: unknown) {
    const { app, service } = createUiApp();
    const page = await app.request("/ui/import", HTML);
    const cookie = page.headers.get("set-cookie")?.split(";")[0] ?? "";
    const markup = await page.text();
    const value = (name: string) =>
      new RegExp(`name="${name}"\\s+value="([^"]+)"`).exec(markup)?.[1] ?? "";
    service.failWith = failWith;
    const body = new FormData();
    const all = {
      csrf_token: value("csrf_token"),
      idempotency_key: value("idempotency_key"),
      ...fields,
    };
    for (const [name, text] of Object.entries(all)) body.append(name, text);
    if (file !== undefined) body.append("file", new File([file], "x.bundle"));
    const response = await app.request("/ui/import", {
      method: "POST",
      headers: { cookie, origin: "http://localhost" },
      body,
    });
    return { answer: response, calls: service.calls, text: await response.text() };
  }

  test("streams the file and redirects to its job", async () => {
    const fields = { display_name: "web", trust: " k1,\n k2 ", new_id: "on", template_id: "" };
    const { answer: response, calls } = await send(fields, "x".repeat(10_000));
    expect(response.headers.get("location")).toBe("/ui/jobs/job-1?notice=bundle-accepted");
    expect(calls.map(({ argument }) => argument)).toEqual([
      { display_name: "web", trust: ["k1", "k2"], new_id: true, bytes: 10_000 },
    ]);
  });

  test.each([
    ["bundle_untrusted", 403, "is signed by KEY", "The signer is not trusted."],
    ["bundle_invalid", 422, "the file is truncated", "The file is damaged, or not a bundle."],
    ["template_already_exists", 409, "is here already", "under another id"],
  ] as const)("shows %s with its status and message", async (code, status, message, expected) => {
    const fields = { trust: "k1", display_name: '"quoted"' };
    const { answer: response, text } = await send(fields, "x", new AppError(code, message));
    expect(response.status).toBe(status);
    expect(text.toLowerCase()).toContain(message.toLowerCase());
    expect(text).toContain(expected);
    expect(text).toContain('value="&quot;quoted&quot;"');
  });

  test("sends nothing without a file, with an invalid id, or from another session", async () => {
    const none = await send();
    expect([none.answer.status, none.calls]).toEqual([422, []]);
    expect(none.text).toContain("Choose a bundle file.");
    const wrong = await send({ template_id: "../x" }, "x");
    expect([wrong.answer.status, wrong.calls]).toEqual([422, []]);
    const wrongToken = await send({ csrf_token: "0".repeat(32) }, "x");
    expect([wrongToken.answer.status, wrongToken.calls]).toEqual([403, []]);
  });

  test("requests only what was filled in", () => {
    expect(toImportRequest({ display_name: " ", nodes: "a, b" })).toEqual({
      distribution_scope: ["a", "b"],
    });
  });
});

describe("export", () => {
  const thing = { id: "t", kind: "template", name: "web", sizeBytes: 1 } as const;

  test("is offered by a node with a copy; other nodes name one", async () => {
    const { app } = createUiApp();
    const here = await (await app.request(`/ui/templates/${tplId("a")}/export`, HTML)).text();
    expect(here).toContain(`action="/ui/templates/${tplId("a")}/export/file"`);
    expect(here).toContain("environment variables, which may be secrets");
    const there = await (await app.request(`/ui/templates/${tplId("c")}/export`, HTML)).text();
    expect(there).not.toContain("export/file");
    expect(there).toContain(
      `href="https://node-b.example.org:7330/ui/templates/${tplId("c")}/export"`,
    );
    expect(there).toContain('href="/ui/nodes/node-c"');
    const failed = exportPlan({ ...thing, status: "FAILED", holders: ["a"] }, "a");
    expect(failed.blocked).toBe(
      "web is failed: only ready templates and snapshots can be exported.",
    );
    expect(exportPlan({ ...thing, status: "READY", holders: [] }, "a").blocked).toMatch(/^No node/);
    const snapshot = await app.request(`/ui/snapshots/${SNAP}/export`, HTML);
    expect(await snapshot.text()).toContain(`snapshot export ${SNAP}`);
  });

  test("links to the other node's own page only when a browser can reach it", () => {
    const at = (address: string) => holderLink("n", { address }, "/ui/x").href;
    expect(at("http://10.0.0.2:7330/")).toBe("http://10.0.0.2:7330/ui/x");
    expect(["http://127.0.0.1:7330", "http://[::1]:7330", "", "javascript:x"].map(at)).toEqual(
      Array.from({ length: 4 }, () => "/ui/nodes/n"),
    );
  });

  test("downloads the bundle, but only for visitors who are signed in", async () => {
    const path = `/ui/templates/${tplId("a")}/export/file`;
    const { app, service } = createUiApp();
    const response = await app.request(path, HTML);
    expect(response.headers.get("content-type")).toBe("application/x-tar");
    expect(response.headers.get("content-disposition")).toContain(`${tplId("a")}.bundle`);
    expect((await response.arrayBuffer()).byteLength).toBe(1_000);
    expect(service.calls.map(({ name }) => name)).toEqual(["exportBundle"]);
    const closed = createUiApp("full", { tokens: [{ name: "api", sha256: "00".repeat(32) }] });
    expect((await closed.app.request(path, HTML)).status).toBe(303);
    expect(closed.service.calls).toEqual([]);
  });
});
