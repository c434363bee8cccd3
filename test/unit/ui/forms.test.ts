/** Sends forms to the page, and checks what the services get. */
import { expect, test } from "vitest";
import { toCommand, FORMATS, exactSize } from "../../../src/ui/models/inputs.ts";
import { RUN_OPTIONS, runInputs } from "../../../src/ui/models/run-form.ts";
import { createUiApp, tplId } from "../../support/ui-site.ts";

async function send(path: string, fields: Record<string, string>) {
  const { app, service } = createUiApp();
  const page = await app.request("/ui/help");
  const cookie = page.headers.get("set-cookie")?.split(";")[0] ?? "";
  const csrf_token = /name="csrf_token" value="(\w+)"/.exec(await page.text())?.[1] ?? "";
  const response = await app.request(path, {
    method: "POST",
    headers: { cookie, origin: "http://localhost" },
    body: new URLSearchParams({ csrf_token, ...fields }),
  });
  const requests = service.calls.map(({ argument }) => argument);
  return { status: response.status, text: await response.text(), requests };
}

const OPTIONS = {
  template_id: tplId("a"),
  cpus: "2",
  memory: "1Gi",
  sleep_after_s: "5m",
  volumes: "data:/data:ro\r\ncache:/cache",
  "limits.disk_bytes_per_s": "50Mi",
  "limits.disk_iops": "100",
};

test("the start form sends its options, and leaves out the blank ones", async () => {
  expect((await send("/ui/run", { ...OPTIONS, name: " " })).requests).toEqual([
    {
      template_id: tplId("a"),
      cpus: "2",
      memory: "1Gi",
      sleep_after_s: 300,
      volumes: [
        { name: "data", path: "/data", read_only: true },
        { name: "cache", path: "/cache" },
      ],
      limits: { disk_bytes_per_s: 50 * 2 ** 20, disk_iops: 100 },
    },
  ]);
});

test("the start form shows every error at its input, and starts nothing", async () => {
  const wrong = { timeout_s: "soon", env: "A", volumes: "data:/proc", "limits.disk_iops": "1" };
  const { status, text, requests } = await send("/ui/run", wrong);
  expect([status, requests]).toEqual([422, []]);
  const marked = [...text.matchAll(/id="e-([\w-]+)"/g)].map(([, name]) => name);
  expect(marked).toEqual(["template_id", "timeout_s", "env", "volumes", "limits-disk_iops"]);
});

test("a form names the equal command", () => {
  const inputs = [...runInputs([], []), ...Object.values(RUN_OPTIONS).flat()];
  const values = { template_id: "web", env: "A=b c\nD=e", public_ports: "on" };
  expect(toCommand("sandbox run", inputs, values)).toBe(
    "templatecenter sandbox run web --env 'A=b c' --env D=e --public-ports",
  );
});

test.each([0, 1, 12_345, 2 ** 20, 3 * 2 ** 39])("a limit of %d bytes survives an edit", (bytes) => {
  expect(FORMATS.bytes.read(exactSize(bytes))).toBe(bytes);
});

test("a resize sends only what was typed, and a wrong size gets the form again", async () => {
  const path = "/ui/sandboxes/sb-4c1f/resize";
  const { requests } = await send(path, { cpus: "", memory: "1Gi" });
  expect(requests).toEqual([{ id: "sb-4c1f", request: { memory: "1Gi" } }]);
  const wrong = await send(path, { memory: "much" });
  expect([wrong.status, wrong.requests]).toEqual([422, []]);
  expect(wrong.text).toContain("must be a size");
});

test("selected sandboxes move to the chosen node, also if one of them is gone", async () => {
  const fields = { ids: "sb-gone sb-4c1f", node: "node-c" };
  const { status, text, requests } = await send("/ui/selected/sandboxes/move", fields);
  expect(requests).toContainEqual({ id: "sb-4c1f", node: "node-c" });
  expect(status).toBe(409);
  expect(text).toContain('name="ids" value="sb-gone"');
});

test("a new template can be on demand", async () => {
  const fields = { source_image_ref: "debian:12", writable_layer_size: "1Gi" };
  const { requests } = await send("/ui/templates", { ...fields, on_demand: "on", copies: "3" });
  expect(requests).toMatchObject([{ on_demand: true, copies: 3 }]);
});

test("a sleeping sandbox is shown as asleep", async () => {
  const { app, service } = createUiApp();
  Object.assign(service.sandboxes[0]!, { asleep_since: "2026-01-01T00:00:00Z", sleep_after_s: 60 });
  expect(await (await app.request("/ui/sandboxes")).text()).toContain("Asleep");
  const page = await (await app.request("/ui/sandboxes/sb-4c1f")).text();
  expect(page).toContain("after 1m without use");
});
