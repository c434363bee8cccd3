/** Sends forms to the page, and checks what the services get. */
import { exactSize } from "../../../src/domain/index.ts";
import { expect, test } from "vitest";
import { splitCommand } from "../../../src/ui/models/command-words.ts";
import { FORMATS } from "../../../src/ui/models/inputs.ts";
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
  memory: "512",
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
      memory: "512Mi",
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
  const wrong = { timeout_s: "soon", env: "A", volumes: "data:/d:x", "limits.disk_iops": "a" };
  const { status, text, requests } = await send("/ui/run", wrong);
  expect([status, requests]).toEqual([400, []]);
  const marked = [...text.matchAll(/id="e-([\w-]+)"/g)].map(([, name]) => name);
  expect(marked).toEqual(["template_id", "timeout_s", "env", "volumes", "limits-disk_iops"]);
});

test.each([
  [{ template_id: tplId("a"), memory: "512" }, `sandbox run ${tplId("a")} --memory 512Mi`],
  [{}, "run -d -i -P IMAGE_OR_TEMPLATE"],
  [{ template_id: "debian:13", "main.command": "ls -l" }, "run -d -P debian:13 ls -l"],
  [
    { template_id: tplId("a"), "main.command": "ls", volumes: "data:/data:share" },
    `run -d --volume data:/data:share ${tplId("a")} ls`,
  ],
])("the start form with %j is the same as %s", async (fields, command) => {
  expect((await send("/ui/preview/run", fields)).text).toContain(`>templatecenter ${command}<`);
});

test("the start form sends HTTP rules and a private network", async () => {
  const { requests } = await send("/ui/run", {
    template_id: tplId("a"),
    networks: "shop",
    "egress.secrets": "KEY",
    "egress.rules": "allow GET api.example.com\ndeny *",
  });
  expect(requests).toEqual([
    {
      template_id: tplId("a"),
      networks: [{ name: "shop" }],
      egress: {
        secrets: [{ name: "KEY" }],
        rules: [{ action: "allow", methods: ["GET"], host: "api.example.com" }, { action: "deny" }],
      },
    },
  ]);
});

test("the start form refuses a mistyped rule, and a command that needs a shell", async () => {
  const wrong = { "main.command": "make && make test", "egress.rules": "deny x.test\ndeny POST" };
  const { status, text, requests } = await send("/ui/run", { template_id: tplId("a"), ...wrong });
  expect([status, requests]).toEqual([400, []]);
  expect(text).toMatch(/id="e-main-command">has &amp;, which needs a shell/);
  expect(text).toMatch(/id="e-egress-rules">rule 2 /);
});

test.each([
  [`  a  b\tc `, ["a", "b", "c"]],
  [`a '' "" b`, ["a", "", "", "b"]],
  [`--x='a "b" $c'"d 'e'"`, [`--x=a "b" $cd 'e'`]],
  [String.raw`a\ b "\"\$\n" \*`, ["a b", String.raw`"$\n`, "*"]],
])("the command %s has the words that a shell would give it", (text, words) => {
  expect(splitCommand(text)).toEqual(words);
});

test.each(["a 'b", 'a "b', "a \\", "a | b", 'echo "$HOME"', "ls *"])(
  "the command %s is refused",
  (text) => {
    expect(() => splitCommand(text)).toThrow(/is not closed|needs a shell/);
  },
);

test.each([
  ["memoryQuota", 512],
  ["diskQuota", 512 * 2 ** 20],
  ["volumeSize", 512 * 2 ** 30],
  ["bytesPerSecond", 512],
  ["seconds", 512],
] as const)("a bare 512 as %s has the unit of its option", (format, value) => {
  expect(FORMATS[format].read("512")).toBe(value);
});

test.each([0, 1, 12_345, 2 ** 20, 3 * 2 ** 39])("a limit of %d bytes survives an edit", (bytes) => {
  expect(FORMATS.diskQuota.read(exactSize(bytes))).toBe(bytes);
});

test("a resize sends only what was typed, and a wrong size gets the form again", async () => {
  const path = "/ui/sandboxes/sb-4c1f/resize";
  const { requests } = await send(path, { cpus: "", memory: "1Gi" });
  expect(requests).toEqual([{ id: "sb-4c1f", request: { memory: "1024Mi" } }]);
  const wrong = await send(path, { memory: "much" });
  expect([wrong.status, wrong.requests]).toEqual([400, []]);
  expect(wrong.text).toContain("must be MiB, or a size");
});

test("selected sandboxes move to the chosen node, also if one of them is gone", async () => {
  const fields = { id: "sb-gone sb-4c1f", node: "node-c" };
  const { status, text, requests } = await send("/ui/selected/sandboxes/move", fields);
  expect(requests).toContainEqual({ id: "sb-4c1f", node: "node-c" });
  expect(status).toBe(409);
  expect(text).toMatch(/name="id"\s+value="sb-gone"/);
});

test("a new template can be on demand", async () => {
  const fields = { source_image_ref: "debian:12", writable_layer_size: "1Gi" };
  const { requests } = await send("/ui/templates/new", { ...fields, on_demand: "on", copies: "3" });
  expect(requests).toMatchObject([{ on_demand: true, copies: 3 }]);
});

test("a sleeping sandbox is shown as asleep", async () => {
  const { app, service } = createUiApp();
  Object.assign(service.sandboxes[0]!, { asleep_since: "2026-01-01T00:00:00Z", sleep_after_s: 60 });
  expect(await (await app.request("/ui/sandboxes")).text()).toContain("Asleep");
  const page = await (await app.request("/ui/sandboxes/sb-4c1f")).text();
  expect(page).toContain("after 1m without use");
});
