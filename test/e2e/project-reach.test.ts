/** What the daemon reads and calls for a project. All servers are the test's own, on loopback. */
import { mkdir, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, expect, it } from "vitest";
import { TestDaemon, type Row, waitFor } from "../support/daemon.ts";
import { startFakeRegistry, type FakeRegistry } from "../support/fake-registry.ts";
import { startLayoutRegistry, type LayoutRegistry } from "../support/layout-registry.ts";
import { Customer } from "../support/projects.ts";
import { startReceiver, tinyTemplate, type Receiver } from "../support/webhook-receiver.ts";

let dir: string;
let daemon: TestDaemon;
let registry: LayoutRegistry;
/** Redirects to `registry`, or asks for a login. */
let front: FakeRegistry;
/** The node denies its port to guests. */
let denied: FakeRegistry;
let receiver: Receiver;
let operator: Customer, acme: Customer;
let image: Row;
const logins: string[] = [];

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-reach-"));
  image = await tinyTemplate(join(dir, "allowed"));
  registry = await startLayoutRegistry(join(dir, "allowed/image"));
  [front, receiver] = [await startFakeRegistry(), await startReceiver()];
  denied = await startFakeRegistry();
  front.misbehave = ({ headers }, response, path) => {
    if (path.includes("/denied/"))
      response.writeHead(307, { location: `http://${denied.host}/v2/app/manifests/demo` });
    else if (path.includes("/moved/"))
      response.writeHead(307, { location: `http://${registry.host}${path}` });
    else response.writeHead(401, { "www-authenticate": 'Basic realm="private"' });
    if (headers.authorization !== undefined) logins.push(headers.authorization);
    response.end();
    return true;
  };
  const auths = { [front.host]: { auth: btoa("operator:password") } };
  await writeFile(join(dir, "auth.json"), JSON.stringify({ auths }));
  const env = {
    REGISTRY_AUTH_FILE: join(dir, "auth.json"),
    TEMPLATECENTER_GUEST_NETWORK_DENY: denied.host,
  };
  daemon = await TestDaemon.make("rootfs", ["--p2p-listen", "/ip4/127.0.0.1/tcp/0"], { env });
  await daemon.start();
  operator = await Customer.operator(daemon);
  expect((await daemon.cli(["project", "create", "acme"])).code).toBe(0);
  const made = await daemon.cli(["token", "create", "--project", "acme", "--role", "write"]);
  acme = new Customer(daemon, made.stdout.trim());
});

afterAll(async () => {
  receiver.close();
  await Promise.all([daemon.remove(), registry.stop(), front.stop(), denied.stop()]);
  await rm(dir, { recursive: true, force: true });
});

const allow = (settings: Row) => operator.json("PUT", "/v1/projects/acme", settings);
const pull = (reference: unknown, caller = acme, more: Row = {}) =>
  caller.job("/v1/templates/from-image", { ...image, source_image_ref: reference, ...more });
const byName = (host: string): string => host.replace("127.0.0.1", "localhost");

beforeEach(async () => {
  await allow({ private_addresses: [], image_paths: [], registry_logins: [] });
  logins.length = denied.seen.length = receiver.requests.length = 0;
});

it("reads images only below the folders that the operator allows", async () => {
  const secret = join(dir, "allowed-not");
  await mkdir(secret);
  await writeFile(join(secret, "oci-layout"), '{"imageLayoutVersion":"1.0.0"}');
  await writeFile(join(secret, "index.json"), "PRIVATE text");
  await symlink(secret, join(dir, "allowed/link"));
  expect(await pull(image["source_image_ref"])).toMatchObject({ error_code: "image_not_allowed" });

  await daemon.cli(["project", "update", "acme", "--allow-image-path", join(dir, "allowed")]);
  expect(await pull(image["source_image_ref"])).toMatchObject({ status: "READY" });
  for (const path of ["allowed-not", "allowed/../allowed-not", "allowed/link", "missing"]) {
    const job = await pull(`oci:${dir}/${path}`);
    expect(job, path).toMatchObject({ error_code: "image_not_allowed" });
    expect(JSON.stringify(job)).not.toContain("PRIVATE");
    const inspection = { image: `oci:${dir}/${path}` };
    expect(await acme.code("POST", "/v1/images/inspect", inspection)).toBe("image_not_allowed");
  }
});

it("pulls from a loopback address only if it is allowed, also by name or redirect", async () => {
  await allow({ private_addresses: [front.host] });
  const references = [registry.host, byName(registry.host), `${front.host}/moved`];
  const before = registry.blobRequests;
  for (const start of references) {
    const job = await pull(`http://${start}/app:demo`);
    expect(job, start).toMatchObject({ error_code: "address_not_allowed" });
    expect(job["error_message"]).toContain("--allow-address");
  }
  expect(registry.blobRequests).toBe(before);

  await allow({ private_addresses: ["127.0.0.0/8", "::1"] });
  for (const start of references) {
    expect(await pull(`http://${start}/app:demo`), start).toMatchObject({ status: "READY" });
  }
});

it("uses the node's saved login only for registries that the operator allows", async () => {
  await allow({ private_addresses: [front.host] });
  await pull(`http://${front.host}/private/app:demo`);
  expect(logins).toEqual([]);
  await allow({ registry_logins: [front.host] });
  await pull(`http://${front.host}/private/app:demo`);
  expect(logins).toContain(`Basic ${btoa("operator:password")}`);
});

it("sends webhooks to a loopback address only while it is allowed", async () => {
  await allow({ private_addresses: [] });
  const create = (url: string) => acme.code("POST", "/v1/webhooks", { name: "ci", url });
  const test = () => acme.json("POST", "/v1/webhooks/ci/test");
  expect(await create(receiver.url)).toBe("address_not_allowed");
  expect(await create(byName(receiver.url))).toBe(201);
  expect(await acme.code("PUT", "/v1/webhooks/ci", { url: receiver.url })).toBe(
    "address_not_allowed",
  );
  expect((await test())["error"]).toContain("localhost has a loopback address");
  expect(receiver.requests).toEqual([]);

  await allow({ private_addresses: ["127.0.0.0/8", "::1"] });
  expect(await test()).toMatchObject({ delivered: true });
  // The connection of that delivery is still open.
  await allow({ private_addresses: [] });
  expect(await test()).toMatchObject({ delivered: false });
  expect(await operator.items("/v1/webhooks")).toMatchObject([{ name: "acme/ci" }]);
  await acme.json("DELETE", "/v1/webhooks/ci");
});

it("keeps a project's pulls and webhooks from what the node denies to guests", async () => {
  await allow({ private_addresses: ["127.0.0.0/8", "::1"] });
  const refusal = expect.stringMatching(/guest_network_deny.*--allow-address/);
  for (const start of [denied.host, byName(denied.host), `${front.host}/denied`])
    expect(await pull(`http://${start}/app:demo`), start).toMatchObject({ error_message: refusal });
  const create = (url: string) => acme.code("POST", "/v1/webhooks", { name: "ci", url });
  const test = () => acme.json("POST", "/v1/webhooks/ci/test");
  expect(await create(`http://${denied.host}/hook`)).toBe("address_not_allowed");
  expect(await create(`http://${byName(denied.host)}/hook`)).toBe(201);
  expect(await test()).toMatchObject({ error: refusal });
  expect(denied.seen).toEqual([]);

  await allow({ private_addresses: [byName(denied.host)] });
  await test();
  await pull(`http://${denied.host}/app:demo`, operator);
  expect(denied.seen.map(({ path }) => path)).toEqual(
    expect.arrayContaining(["/hook", "/v2/app/manifests/demo"]),
  );
  await acme.json("DELETE", "/v1/webhooks/ci");
});

it("applies pull_rules to a new image, and returns a converted image without a request", async () => {
  const request = { image: `http://${registry.host}/ruled:demo`, writable_layer_size: "16Mi" };
  const convert = (...allow_out: string[]) =>
    operator.json("POST", "/v1/images/template", { ...request, pull_rules: { allow_out } });
  await expect(convert("a.test")).rejects.toThrow("--allow-out 127.0.0.1");
  const { template_id, job_id } = await convert("127.0.0.1");
  const getJob = () => operator.json("GET", `/v1/jobs/${String(job_id)}`);
  await waitFor("the conversion", async () => (await getJob())["status"] === "READY");
  expect(await getJob()).toMatchObject({ pull_rules: { allow_out: ["127.0.0.1"] } });
  expect(await convert("a.test")).toMatchObject({ template_id });
});

it("gives each owner its own name and artifact for one image", async () => {
  await allow({ image_paths: [dir] });
  const named = { display_name: "app" };
  const reference = image["source_image_ref"];
  const shared = await pull(reference, operator, named);
  const findApp = async () => (await acme.json("GET", "/v1/templates/app"))["template_id"];
  await operator.json("PUT", "/v1/templates/app/sharing", { shared: true });
  expect(await findApp()).toBe(shared["template_id"]);

  const first = await pull(reference, acme, named);
  expect(first["artifact_id"]).not.toBe(shared["artifact_id"]);
  expect(await findApp()).toBe(first["template_id"]);
  await acme.json("PUT", "/v1/templates/app/sharing", { shared: true });
  const second = await pull(reference, acme, named);
  expect(await operator.json("GET", "/v1/templates/acme%2Fapp")).toMatchObject({
    template_id: second["template_id"],
    shared: true,
  });
  const own = await operator.json("GET", "/v1/templates/app");
  expect(own).toMatchObject({ template_id: shared["template_id"], display_name: "app" });

  await operator.json("PUT", "/v1/templates/app/sharing", { shared: false });
  const path = `/v1/templates/${String(shared["template_id"])}`;
  expect(await acme.code("GET", path)).toBe("template_not_found");
});

it("deletes a project only when it owns nothing, and never gives its name out again", async () => {
  await allow({ image_paths: [dir] });
  await pull(image["source_image_ref"]);
  const refusal = await daemon.cli(["project", "delete", "acme"]);
  expect(refusal.stderr).toContain("still has active tokens, templates");
  await operator.json("POST", "/v1/projects", { name: "empty" });
  await operator.json("DELETE", "/v1/projects/empty");
  expect(await operator.code("POST", "/v1/projects", { name: "empty" })).toBe("project_name_taken");
  const token = { role: "read", project: "empty" };
  expect(await operator.code("POST", "/v1/tokens", token)).toBe("project_not_found");
  const admin = { role: "admin", project: "acme" };
  expect(await operator.code("POST", "/v1/tokens", admin)).toBe("invalid_request");
});
