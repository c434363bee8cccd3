/** Tests bundles on the page: import, export and their errors. */
import { describe, expect, test } from "vitest";
import { AppError } from "../../../src/domain/index.ts";
import { openForm } from "../../support/ui-form.ts";
import { createUiApp, tplId } from "../../support/ui-site.ts";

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
    expect(response.headers.get("location")).toBe("/ui/jobs/job-1");
    expect(calls.map(({ argument }) => argument)).toEqual([
      { display_name: "web", trust: ["k1", "k2"], new_id: true, bytes: 10_000 },
    ]);
  });

  test.each([
    ["bundle_untrusted", 403, "is signed by KEY", "If you trust this key"],
    ["bundle_invalid", 422, "the file is truncated", "The file is damaged or not a bundle."],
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
    expect([none.answer.status, none.calls]).toEqual([400, []]);
    expect(none.text).toContain("choose a bundle file");
    const wrong = await send({ template_id: "../x" }, "x");
    expect([wrong.answer.status, wrong.calls]).toEqual([400, []]);
    const wrongToken = await send({ csrf_token: "0".repeat(32) }, "x");
    expect([wrongToken.answer.status, wrongToken.calls]).toEqual([403, []]);
  });

  test("requests only what was filled in", async () => {
    const { calls } = await send({ display_name: " ", distribution_scope: "a, b" }, "x");
    expect(calls[0]?.argument).toEqual({ distribution_scope: ["a", "b"], bytes: 1 });
  });
});

describe("export", () => {
  const path = (digit: string) => `/ui/templates/${tplId(digit)}/export`;

  test("downloads the bundle after a warning, but only for visitors who are signed in", async () => {
    const { app, service } = createUiApp();
    const form = await openForm(app, path("a"));
    expect(form.markup).toContain("environment variables, which may be secrets");
    const response = await form.send();
    expect(response.headers.get("content-type")).toBe("application/x-tar");
    expect(response.headers.get("content-disposition")).toContain(`${tplId("a")}.bundle`);
    expect((await response.arrayBuffer()).byteLength).toBe(1_000);
    expect(service.calls.map(({ name }) => name)).toEqual(["exportBundle"]);
    const closed = createUiApp("full", { tokens: [{ name: "api", sha256: "00".repeat(32) }] });
    expect((await closed.app.request(path("a"), HTML)).status).toBe(303);
  });

  test("is offered also on a node without the files, but not during the build", async () => {
    const { app } = createUiApp();
    expect((await openForm(app, path("c"))).markup).toContain("Download bundle");
    await expect(openForm(app, path("b"))).rejects.toThrow("no form");
  });

  test("shows a refusal in its form", async () => {
    const { app, service } = createUiApp();
    const form = await openForm(app, path("a"));
    service.failWith = new AppError("artifact_source_missing", "no node has it");
    expect(await (await form.send()).text()).toMatch(/no node has it[^]*Download bundle/);
  });

  test("never ends a bundle that has broken off as if it were whole", async () => {
    const { app } = createUiApp("full", undefined, (_service, sample) => ({
      bundles: {
        async export(...call) {
          async function* body() {
            yield new Uint8Array(10);
            throw new Error("the disk has failed");
          }
          return { ...(await sample.bundles.export(...call)), body: body() };
        },
      },
    }));
    const response = await (await openForm(app, path("a"))).send();
    await expect(response.arrayBuffer()).rejects.toThrow("the disk has failed");
  });
});
